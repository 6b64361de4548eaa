// SPDX-License-Identifier: Apache-2.0

package import Raft
package import SectorStore
package import Trust

/// An incarnation of a sector cluster. The first one starts with the cluster. Each later one starts with a recovery
/// after the majority was lost, which the root principal permits by signing a warrant.
package struct ClusterIncarnation: Hashable, Sendable {
  /// Nil for the first incarnation.
  package let warrant: RecoveryWarrant?

  package init(_ warrant: RecoveryWarrant?) { self.warrant = warrant }

  package static let first = ClusterIncarnation(nil)

  package var number: GroupIncarnation { GroupIncarnation(self.warrant?.incarnation ?? 1) }

  /// Whether this incarnation is later than the other one and so ends it.
  package func supersedes(_ other: ClusterIncarnation) -> Bool { self.warrant?.supersedes(other.warrant) ?? false }

  // MARK: In a store

  /// The fact that stores the warrant. Snapshots and backups include it.
  static let factKey = "group.incarnation"

  /// The incarnation that a store belongs to.
  ///
  /// - Throws: `damaged` if the root principal has not signed the warrant for this generation.
  package init(of store: SectorStore, root: RootCertificate) throws(StoreError) {
    guard let bytes = try store.fact(Self.factKey) else {
      self = .first
      return
    }
    try self.init(fact: bytes, root: root, generation: store.configuration.generation)
  }

  init(fact bytes: [UInt8], root: RootCertificate, generation: UInt64) throws(StoreError) {
    guard let warrant = try? RecoveryWarrant(verifying: bytes, root: root), warrant.generation == generation
    else { throw .damaged(.fact(Self.factKey)) }
    self.init(warrant)
  }

  static func fact(_ warrant: RecoveryWarrant) -> Change.Fact { .init(key: self.factKey, value: warrant.bytes) }
}
