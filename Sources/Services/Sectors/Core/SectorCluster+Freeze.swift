// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
package import Trust

/// Whether the data of a cluster may be changed.
package enum FreezeState: UInt8, Hashable, Sendable {
  /// Commits and reads are allowed.
  case open = 1
  /// Commits are refused, reads are allowed.
  case frozen = 2
  /// Like `frozen`, but permanent: the parent cluster has copied the data, or will do so. The filesystem services of
  /// the cluster's own processes no longer answer from it.
  case retired = 3
}

/// The freeze state of a cluster, and the process that froze it. Stored as a fact.
struct Freeze: Hashable, Sendable {
  var state: FreezeState
  /// The process that froze the cluster; nil while it is open.
  var process: TreePath?

  static let open = Freeze(state: .open, process: nil)

  init(state: FreezeState, process: TreePath?) {
    self.state = state
    self.process = process
  }

  static let factKey = "group.freeze"

  /// Reads the freeze state from a cluster's store.
  ///
  /// - Throws: `damaged`.
  init(of store: SectorStore) throws(StoreError) {
    guard let bytes = try store.fact(Self.factKey), let first = bytes.first else {
      self = .open
      return
    }
    let path = bytes.count > 1 ? try? TreePath(parsing: Array(bytes.dropFirst())) : nil
    guard let state = FreezeState(rawValue: first), path != nil || state == .open else {
      throw .damaged(.fact(Self.factKey))
    }
    self.init(state: state, process: path)
  }

  /// The fact that stores the state (1 byte) and the path of the process.
  var fact: Change.Fact { .init(key: Self.factKey, value: [self.state.rawValue] + (self.process?.bytes ?? [])) }

  /// The state after a process's request; nil if the change is not allowed.
  ///
  /// Only the last process that froze the cluster can know that it has copied everything, so only that process may
  /// retire it. A retired cluster never changes its state again.
  func set(_ new: FreezeState, by process: TreePath) -> Freeze? {
    switch (self.state, new) {
    case (.retired, .retired): self
    case (.retired, _), (.open, .retired): nil
    case (.frozen, .retired): self.process == process ? Freeze(state: .retired, process: process) : nil
    case (_, .frozen): Freeze(state: .frozen, process: process)
    case (_, .open): .open
    }
  }
}

extension SectorCluster {
  package var isRetired: Bool { self.freeze == .retired }

  /// Sets whether the cluster's data may be changed. Durable on return, and effective for all commits answered later:
  /// earlier commits are either durable or refused by then. Setting the same state again changes nothing.
  ///
  /// The caller must be a filesystem service above the home, see ``CallerRoles/isAncestorFilesystemService(_:)``.
  ///
  /// - Parameter process: the process that requests the change.
  /// - Throws: `invalid` with the field `state` if the present state does not allow it, see ``Freeze/set(_:by:)``.
  ///   `busy` if the cluster should retire while clients still hold locks here, because other clients could lock the
  ///   copies at the same time. These locks are no longer renewed, so a retry succeeds once their leases have ended.
  ///   The same holds for clients that cache directories, because they would not learn of changes to the copies.
  package func setFreeze(_ state: FreezeState, by process: TreePath) async throws(SectorError) {
    guard self.generation != .root else { throw .invalid(field: "generation") }
    let term = try await self.requireLeadingTerm()
    // Commits and this change enter the log under the same lock, so their order is the same everywhere.
    let pending = try self.leaderState.withLock(in: term) { clusterState throws(SectorError) in
      guard let new = clusterState.freeze.set(state, by: process) else { throw .invalid(field: "state") }
      if clusterState.freeze.state != .retired { try self.hooks.prepare(for: state, in: self.log) }
      let pending = try self.log.propose(Change(facts: [new.fact]), in: term)
      clusterState.freeze = new
      return pending
    }
    do throws(SectorError) { try await self.log.waitUntilDurable(pending) } catch {
      // The change has failed, so return to the stored state. A later term has already read it from the store.
      if let stored = try? Freeze(of: self.store) {
        self.leaderState.withLock { clusterState in if clusterState.term == term { clusterState.freeze = stored } }
      }
      throw error
    }
  }

  // MARK: Retired generations

  /// A fact that marks a generation as taken back, so that no directory is delegated to it again.
  static func retiredFact(_ generation: Generation) -> Change.Fact {
    .init(key: "generation-retired.\(generation)", value: [1])
  }

  /// Whether a commit that this member has stored has taken a generation back.
  package func hasTakenBack(_ generation: Generation) throws(SectorError) -> Bool {
    try self.log.fact(Self.retiredFact(generation).key) != nil
  }

  /// Throws if a generation was taken back, by a stored commit or one in flight.
  func requireNotRetired(_ generation: Generation) throws(SectorError) {
    let isRetired: Bool = try self.hasTakenBack(generation)
    guard !isRetired, !self.leaderState.withLock({ $0.retired.contains(generation) }) else {
      throw .generationUnknown(generation)
    }
  }
}
