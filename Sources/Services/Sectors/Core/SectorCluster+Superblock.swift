// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

extension SectorCluster {
  /// Creates the superblock if it does not exist: the file with inode 1, which has no name in any directory. Its file
  /// id contains the number of this generation.
  ///
  /// - Parameters:
  ///   - owner: the owner of the directory that the cluster serves.
  ///   - time: nanoseconds since 1970 UTC.
  package func createSuperblockIfMissing(
    owner: TreePath, by process: VerifiedCredential, _ signer: RecordSigner, contentID: [UInt8], time: Int64
  ) async throws {
    let file = FileID(generation: self.generation, inode: .superblock)
    guard try await self.log.possiblyStaleRecord(file) == nil else { return }
    var commit = Commit()
    commit.records = [
      try InodeRecord(
        superblockOf: self.generation, sectorSize: self.sectorSize,
        rules: AccessRules(owner: owner, group: .root, mode: Mode(truncating: 0o755)), contentID: contentID, time: time,
        signer)
    ]
    _ = try await self.perform(commit, by: process)
  }
}

extension InodeRecord {
  /// The superblock of a generation.
  package init(
    superblockOf generation: Generation, sectorSize: Int, rules: AccessRules, contentID: [UInt8], time: Int64,
    _ signer: RecordSigner
  ) throws {
    let file = FileID(generation: generation, inode: .superblock)
    self.init(
      fileID: file, version: 1,
      content: try signer.sign(
        ContentPart(fileID: file, version: 1, sectorSize: sectorSize, contentID: contentID, modified: time)),
      attributes: try signer.sign(
        AttributesPart(fileID: file, version: 1, type: .superblock, rules: rules, changed: time, created: time)),
      links: try signer.sign(LinksPart(fileID: file, version: 1, count: 1, parents: [])), credential: [])
  }
}
