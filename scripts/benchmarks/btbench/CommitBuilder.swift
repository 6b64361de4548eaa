// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import SwiftProtobuf
internal import Trust

/// Makes commits like a program that seals and signs its own files. Each commit creates an inode with one sector, which
/// belongs to the writer and has no name yet, in a directory that the writer may change.
struct CommitBuilder: Sendable {
  /// A commit, and the data for reading its sector later.
  struct SectorCommit: Sendable {
    let request: Blocktree_V1_CommitRequest
    let sector: SectorReference
  }

  /// Identifies a committed sector, and has the hash of its encrypted bytes.
  struct SectorReference: Sendable {
    let file: FileID
    let digest: Digest32
  }

  private let signer: RecordSigner
  private let rules: AccessRules
  private let directory: FileID
  private let sectorSize: Int
  /// The 16-byte session id for operation ids.
  private let session: [UInt8]
  private let plaintext: [UInt8]
  private var lastSequenceNumber: UInt64 = 0
  private var unusedInodes: Range<UInt64>

  init(
    _ principal: (credential: VerifiedCredential, key: SigningKey), directory: FileID, sectorSize: Int,
    session: [UInt8],
    inodes: Range<UInt64>
  ) {
    self.signer = RecordSigner(key: principal.key, chainDigest: principal.credential.chainDigest)
    self.rules = AccessRules(owner: principal.credential.path, group: .root, mode: Mode(truncating: 0o644))
    self.directory = directory
    self.sectorSize = sectorSize
    self.session = session
    self.plaintext = PseudorandomData.bytes(sectorSize)
    self.unusedInodes = inodes
  }

  /// Makes up to `count` commits; fewer if the inode numbers are used up. Each part of the records is signed once for
  /// all commits.
  mutating func makeCommits(_ count: Int) throws -> [SectorCommit] {
    let numbers = self.unusedInodes.prefix(count)
    self.unusedInodes = self.unusedInodes.dropFirst(numbers.count)
    guard !numbers.isEmpty else { return [] }
    let time = Int64(Date.now.timeIntervalSince1970 * 1e9)
    var contents: [ContentPart] = []
    var attributes: [AttributesPart] = []
    var links: [LinksPart] = []
    var runs: [SealedSectors] = []
    var operations: [OperationID] = []
    var random = SystemRandomNumberGenerator()
    for number in numbers {
      let file = FileID(generation: self.directory.generation, inode: InodeNumber(number))
      self.lastSequenceNumber += 1
      let operation = OperationID(session: self.session, sequence: self.lastSequenceNumber)
      let contentID = [random.next() as UInt64, random.next()].flatMap { word in withUnsafeBytes(of: word, Array.init) }
      let cipher = SectorCipher(key: .random(), contentID: contentID)
      let (leaves, run) = try cipher.seal(self.plaintext[...], from: 0, sectorSize: self.sectorSize)
      var content = ContentPart(
        fileID: file, version: 1, size: UInt64(self.plaintext.count), sectorSize: self.sectorSize, contentID: contentID,
        modified: time)
      content.recordLeaves = leaves
      contents.append(content)
      attributes.append(
        AttributesPart(fileID: file, version: 1, type: .file, rules: self.rules, changed: time, created: time))
      var part = LinksPart(fileID: file, version: 1, count: 0, parents: [])
      part.pending = PendingMark(directory: self.directory, operation: operation, since: time)
      links.append(part)
      runs.append(run)
      operations.append(operation)
    }
    let signed = (
      contents: try self.signer.sign(contents), attributes: try self.signer.sign(attributes),
      links: try self.signer.sign(links)
    )
    return contents.indices.map { index in
      let record = InodeRecord(
        fileID: contents[index].fileID, version: 1, content: signed.contents[index],
        attributes: signed.attributes[index], links: signed.links[index])
      let block = Blocktree_V1_Block.with { $0.bytes = Data(runs[index].ciphertext) }
      let request = Blocktree_V1_CommitRequest.with {
        $0.operation = operations[index].message
        $0.records = [record.message]
        $0.blocks = [
          .with {
            $0.fileID = record.fileID.message
            $0.blocks = [block]
          }
        ]
      }
      return SectorCommit(
        request: request, sector: SectorReference(file: record.fileID, digest: runs[index].digests[0]))
    }
  }
}
