// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import Replication
internal import SectorStore
internal import Synchronization
package import Trust

// Background tasks of the leader's filesystem service. The cluster stores them, so that the next leader can continue
// them.
extension SectorCluster {
  /// Stores a task, or the fact that it has ended. Durable on a majority on return. This member must lead.
  ///
  /// - Parameters:
  ///   - id: 1 to 64 bytes.
  ///   - value: at most ``taskByteCountMax`` bytes; empty if the task has ended.
  package func setTask(_ id: String, _ value: [UInt8]) async throws(SectorError) {
    guard (1...64).contains(id.utf8.count) else { throw .invalid(field: "id") }
    guard value.count <= Self.taskByteCountMax else {
      throw .tooLarge("value", limit: Self.taskByteCountMax, found: value.count)
    }
    try await self.requireLeadingTerm()
    _ = try await self.set(Change.Fact(key: Self.taskFactPrefix + id, value: value))
  }

  /// The unfinished tasks by id, according to the entries that this member has applied.
  package func tasks() throws(SectorError) -> [String: [UInt8]] {
    let facts: [String: [UInt8]]
    do throws(StoreError) { facts = try self.store.facts(prefix: Self.taskFactPrefix) } catch {
      throw self.error(error)
    }
    var tasks: [String: [UInt8]] = [:]
    for (key, value) in facts where !value.isEmpty { tasks[String(key.dropFirst(Self.taskFactPrefix.count))] = value }
    return tasks
  }

  /// Checks that this member leads.
  ///
  /// - Throws: `notLeader`.
  package func requireLeadership() async throws(SectorError) { try await self.requireLeadingTerm() }

  /// Whether this member leads, as far as it knows.
  package var isLeading: Bool { self.replica.leader == self.replica.member }

  /// While this value stays the same, so does everything derived from the stored state and from who leads.
  package typealias StateRevision = ReplicaDriver.StateRevision

  package var stateRevision: StateRevision { self.replica.stateRevision }

  /// The owners of the home and the root directory, who may use reserved capacity. May be outdated, and is empty if
  /// unknown.
  package func ownersWithReserve() async -> Set<TreePath> {
    guard self.generation == .root else { return self.homeAndRootOwners.withLock { $0 } }
    guard let root = try? await self.possiblyStaleRecord(.rootDirectory) else { return [] }
    return [root.attributes.part.rules.owner]
  }

  private static let taskFactPrefix = "task."
  /// The most bytes of a stored task. Even the largest task, which contains two paths, needs less.
  private static let taskByteCountMax = 16 << 10
}
