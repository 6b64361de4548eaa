// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import SectorStore
package import Trust

/// Finds the nodes that store a cluster in the items of its backup, without importing the backup.
package struct BackedUpMembers: Sendable {
  private let index: CredentialIndex = CredentialIndex()

  /// A site's members are in the facts with this prefix. Those of the root cluster are in records.
  package static let factPrefix: String = SectorStore.clusterMemberFactPrefix

  package init() {}

  /// Ignores items that have no readable credential.
  package func add(_ item: SnapshotItem) {
    switch item {
    case .record(let stored) where stored.flags.contains(.credential):
      if let record = try? InodeRecord(serialized: stored.bytes) { self.index.note(record, at: .zero) }
    case .fact(let key, let value):
      MemberCredentialCopies.note(Change.Fact(key: key, value: value), at: .zero, in: self.index)
    default: break
    }
  }

  package func members(in home: TreePath) -> [KnownProcess] {
    self.index.processes(in: home).map(\.process).filter { $0.hosts(.sector) }
  }
}
