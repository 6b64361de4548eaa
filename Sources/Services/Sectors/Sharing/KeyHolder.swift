// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import Inodes
internal import SectorStore
internal import SwiftProtobuf
package import Trust

/// A key pair to which readcaps in this cluster's store are sealed.
///
/// The cluster stores a fact for each holder that it has found without a valid credential, until its readcaps are gone.
package struct KeyHolder: Hashable, Sendable {
  package let principal: TreePath
  package let keyID: Digest32

  private static let factPrefix: String = "stray-key."
  private static let inodesPerRead: UInt64 = 1_024

  package init(principal: TreePath, keyID: Digest32) { (self.principal, self.keyID) = (principal, keyID) }

  package init(_ readcap: Readcap) { self.init(principal: readcap.principal, keyID: readcap.recipientKeyID) }

  package func holdsKey(of record: InodeRecord?) -> Bool {
    record?.attributes.part.readcaps.contains { ($0.principal, $0.recipientKeyID) == (self.principal, self.keyID) }
      ?? false
  }

  /// All holders, each with one of its files. Reads every record, and leaves damaged ones to scrubs.
  ///
  /// - Parameter visit: is called with each record.
  package static func all(in cluster: SectorCluster, visit: (InodeRecord) -> Void = { _ in }) async throws(SectorError)
    -> [KeyHolder: FileID]
  {
    try await cluster.log.waitUntilCurrent()
    var holders: [KeyHolder: FileID] = [:]
    // A restore skips many numbers, and a file that is replaced passes its readcaps to a higher one.
    var (first, count): (UInt64, UInt64) = (1, Self.inodesPerRead)
    while first <= cluster.status().allocatedInodeNumberCount {
      guard !Task.isCancelled else { throw .notServing }
      let numbers: ClosedRange<UInt64> = first...first + min(count - 1, .max - 1 - first)
      let inodes: [UInt64] = try await cluster.log.readFromDisk { store throws(StoreError) in
        try store.inodes(.numbered(numbers))
      }
      for start in stride(from: 0, to: inodes.count, by: Int(Self.inodesPerRead)) {
        let records: [InodeRecord] = try await cluster.log.readFromDisk { store throws(StoreError) in
          inodes[start...].prefix(Int(Self.inodesPerRead)).compactMap {
            try? UnservedStore.record(FileID(generation: cluster.generation, inode: InodeNumber($0)), in: store)
          }
        }
        for record in records {
          visit(record)
          for readcap in record.attributes.part.readcaps {
            let holder: KeyHolder = KeyHolder(readcap)
            holders[holder] = holders[holder] ?? record.fileID
          }
        }
      }
      (first, count) = (numbers.upperBound + 1, inodes.isEmpty ? min(count * 2, 1 << 40) : Self.inodesPerRead)
    }
    return holders
  }

  // MARK: Holders without a credential

  package static func strays(in cluster: SectorCluster) throws(SectorError) -> [KeyHolder: FileID] {
    try Self.stored(prefix: Self.factPrefix, in: cluster)
  }

  /// The holders in the facts that ``fact(prefix:at:)`` has made.
  static func stored(prefix: String, in cluster: SectorCluster) throws(SectorError) -> [KeyHolder: FileID] {
    var holders: [KeyHolder: FileID] = [:]
    for bytes in try cluster.log.facts(prefix: prefix).values {
      guard let message = try? Blocktree_V1_ClusterStrayKey(serializedBytes: bytes),
        let principal = try? TreePath(parsing: message.principal), let keyID = Digest32(bytes: message.keyID)
      else { continue }
      holders[KeyHolder(principal: principal, keyID: keyID)] = try? FileID(message.fileID)
    }
    return holders
  }

  /// This member must lead.
  ///
  /// - Parameter file: one of the holder's files; nil to remove the fact.
  package func noteStray(at file: FileID?, in cluster: SectorCluster) async throws(SectorError) {
    let fact: Change.Fact = self.fact(prefix: Self.factPrefix, at: file)
    if try cluster.log.fact(fact.key) ?? [] == fact.value { return }
    try await cluster.log.write([fact], in: nil)
  }

  /// - Parameter file: one of the holder's files; nil to remove the fact.
  func fact(prefix: String, at file: FileID?) -> Change.Fact {
    let key: String = prefix + "\(Digest32(sha256: self.keyID.bytes + self.principal.bytes))"
    let value: [UInt8] = (try? file.map(self.message)?.serializedBytes()) ?? []
    return Change.Fact(key: key, value: value)
  }

  package func message(at file: FileID) -> Blocktree_V1_ClusterStrayKey {
    .with { ($0.principal, $0.keyID, $0.fileID) = ("\(self.principal)", Data(self.keyID.bytes), file.message) }
  }
}
