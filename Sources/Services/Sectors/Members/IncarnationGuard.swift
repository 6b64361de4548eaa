// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Raft
private import Support
internal import Transport
package import Trust

/// Separates the incarnations of a cluster. Members of different incarnations refuse each other, and the member of the
/// earlier one receives the warrant that began the later one.
///
/// A later incarnation is accepted only with a warrant that the root principal signed for this generation. Then this
/// member's incarnation is over. The guard reports that once, and refuses all further messages from other members.
package final class IncarnationGuard: Sendable {
  private struct State {
    var present: ClusterIncarnation
    var isSuperseded = false
  }

  package let generation: UInt64
  private let root: RootCertificate
  private let hasStore: Bool
  private let newerIncarnationFound: @Sendable (RecoveryWarrant) -> Void
  private let state: Mutex<State>

  /// - Parameters:
  ///   - present: the incarnation of this process or, without a store, the latest known one.
  ///   - hasStore: whether this process is a member. A process without a store always adopts the latest incarnation.
  ///   - heard: called with the warrant of a later incarnation: once in a member, each time in a process without a
  ///     store. Runs on event loops and must not block.
  package init(
    generation: UInt64, present: ClusterIncarnation, root: RootCertificate, hasStore: Bool = true,
    heard: @escaping @Sendable (RecoveryWarrant) -> Void
  ) {
    self.generation = generation
    self.root = root
    self.hasStore = hasStore
    self.newerIncarnationFound = heard
    self.state = Mutex(State(present: present))
  }

  /// The incarnation that this process belongs to.
  package var present: ClusterIncarnation { self.state.withLock { $0.present } }

  /// Compares the incarnation that another process claims with the one here. Returns normally if they are the same, or
  /// if a process without a store adopts a later one.
  ///
  /// - Parameter incarnation: 0 counts as 1.
  /// - Throws: `staleIncarnation` if the other process's incarnation is over; `notServing` if the one here is;
  ///   `invalid` for a claim without a valid warrant.
  package func check(incarnation: UInt64, warrant: [UInt8]) throws(MemberError) {
    let (present, isSuperseded) = self.state.withLock { ($0.present, $0.isSuperseded) }
    guard !isSuperseded else { throw .notServing }
    let claimed: ClusterIncarnation
    if warrant.isEmpty {
      guard incarnation <= 1 else { throw .invalid(field: "warrant") }
      claimed = .first
    } else if let known = present.warrant, known.bytes == warrant {
      // Usually both have the same warrant, which was verified before.
      claimed = present
    } else {
      claimed = ClusterIncarnation(try self.verify(warrant))
    }
    guard claimed.number.rawValue == max(incarnation, 1) else { throw .invalid(field: "incarnation") }
    if claimed.supersedes(present), let warrant = claimed.warrant { return try self.end(by: warrant) }
    if present.supersedes(claimed) { throw .staleIncarnation(present) }
  }

  private func verify(_ bytes: [UInt8]) throws(MemberError) -> RecoveryWarrant {
    guard let warrant = try? RecoveryWarrant(verifying: bytes, root: self.root),
      warrant.generation == self.generation
    else { throw .invalid(field: "warrant") }
    return warrant
  }

  /// Adopts a later incarnation, or stops this member because of it.
  private func end(by warrant: RecoveryWarrant) throws(MemberError) {
    let isNews = self.state.withLock { state in
      guard !state.isSuperseded, ClusterIncarnation(warrant).supersedes(state.present) else { return false }
      if self.hasStore { state.isSuperseded = true } else { state.present = ClusterIncarnation(warrant) }
      return true
    }
    if isNews { self.newerIncarnationFound(warrant) }
    if self.hasStore { throw .notServing }
  }

  /// Looks for a later incarnation's warrant in another process's refusal.
  package func checkRefusal(_ refusal: any Error) {
    let details = StatusDetails(describing: refusal)
    guard details.reason == MemberError.staleIncarnationReason, let text = details.metadata["warrant"],
      let bytes = Data(base64Encoded: text), let warrant = try? self.verify(Array(bytes))
    else { return }
    try? self.end(by: warrant)
  }
}
