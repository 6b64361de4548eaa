// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Makes and checks the digests that tell a retry from another request with the same operation id.
///
/// A digest is the id of a directory, followed by ``RequestKey/digest(of:with:)`` under the key of that directory. The
/// directory is the home, or the cut-off directory that contains the change. So only a process that can read the names
/// could guess them from the digest.
struct RequestDigests: Sendable {
  let filesystem: Filesystem

  /// The digest to store with a result; empty if the operation has no request.
  ///
  /// - Parameter files: the directories and the file that the operation changes.
  func digest(of operation: IdentifiedOperation, changing files: [FileID]) async throws(FilesystemError) -> [UInt8] {
    guard let request = operation.request else { return [] }
    let (directory, key) = try await self.nearestReadcapKey(above: files)
    return OperationResults.encode(directory) + RequestKey(key).digest(of: request, with: operation.id)
  }

  /// Throws `operationReused` if a stored digest is that of another request. Accepts a result without a digest, and a
  /// digest whose key this process does not have, because retries must succeed.
  func requireMatch(_ stored: [UInt8], _ operation: IdentifiedOperation) async throws(FilesystemError) {
    // The sector service has made a digest of this size, for a commit that the client sent to it directly.
    if stored.count == Digest32.byteCount { throw .sector(.operationReused) }
    let digest: [UInt8] = Array(stored.dropFirst(OperationResults.fileByteCount))
    guard let request = operation.request,
      let directory = OperationResults.decode(stored.prefix(OperationResults.fileByteCount)),
      let key = try await self.key(for: digest, of: directory)
    else { return }
    guard key.digest(of: request, with: operation.id) == digest else { throw .sector(.operationReused) }
  }

  private func nearestReadcapKey(above files: [FileID]) async throws(FilesystemError) -> (FileID, FileKey) {
    let (home, keys): (FilesystemHome, KeysFromReadcaps) = (self.filesystem.home, self.filesystem.keysFromReadcaps)
    var pending: [FileID] = keys.hasOnlyHome ? [] : files
    var visited: Set<FileID> = [home.fileID]
    while let file = pending.popLast() {
      guard visited.insert(file).inserted, let record = try await self.filesystem.newestRecord(file) else { continue }
      if record.attributes.part.isCutOff, let key = keys[file] { return (file, key) }
      pending += record.links.part.parents
      if let mark = record.links.part.pending { pending.append(mark.directory) }
    }
    return (home.fileID, keys.homeKey(else: home.key))
  }

  private func key(for digest: [UInt8], of directory: FileID) async throws(FilesystemError) -> RequestKey? {
    if let key = self.filesystem.keysFromReadcaps[directory].map(RequestKey.init), key.hasEpoch(of: digest) {
      return key
    }
    guard let record = try await self.filesystem.newestRecord(directory) else { return nil }
    try await self.filesystem.verify(record)
    guard let newest = self.filesystem.openReadcap(of: record) else { return nil }
    let cipher = SectorCipher(key: newest, contentID: record.content.part.stableContentID)
    guard let attributes = try? ExtendedAttributes(opening: record.attributes.part.extendedAttributes, with: cipher)
    else { throw .dataLoss(directory, .record) }
    return ([RequestKey(newest)] + attributes.requestKeys).first { $0.hasEpoch(of: digest) }
  }
}
