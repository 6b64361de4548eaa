// SPDX-License-Identifier: Apache-2.0

package import Raft
internal import SectorStore
internal import Support

// Keeps the `AcknowledgedPositions` in a fact, and checks other members against them.
extension ReplicaDriver {
  /// Facts with this prefix reach the index soon. A starting member needs this one before it applies its log.
  package static let acknowledgedPositionsFactKey: String = SectorStore.clusterMemberFactPrefix + "acknowledged"

  /// Empty if the fact cannot be read. The leader then writes it anew.
  private var acknowledgedPositions: AcknowledgedPositions {
    let bytes: [UInt8] = (try? self.store.fact(Self.acknowledgedPositionsFactKey)) ?? []
    return AcknowledgedPositions(bytes: bytes) ?? AcknowledgedPositions()
  }

  /// Proposes the members' positions if this member leads, and they are due. Does not wait. Call it every second.
  package func recordAcknowledgedPositions() {
    guard let term = self.readyLeadingTerm else { return }
    let stored: AcknowledgedPositions = self.acknowledgedPositions
    let due: AcknowledgedPositions? = self.state.withLock { state in
      let replica: Replica = state.replica
      guard replica.hardState.term.rawValue == term else { return nil }
      return state.acknowledgementRecorder.nextRecord(for: replica, stored: stored, at: MonotonicClock.now)
    }
    guard let due else { return }
    var change: Change = Change()
    change.facts = [Change.Fact(key: Self.acknowledgedPositionsFactKey, value: due.bytes)]
    do {
      _ = try self.propose(change, term: term)
      self.flush()
    } catch {
      self.state.withLock { $0.acknowledgementRecorder.proposalFailed() }
    }
  }

  /// Checks a member that opens a stream, and whose log ends at `last`.
  ///
  /// - Returns: the position with which to refuse the stream; nil to accept it.
  package func checkStream(from member: MemberID, run: UInt64, endingAt last: LogPosition) -> LogPosition? {
    let stored: AcknowledgedPositions = self.acknowledgedPositions
    return self.state.withLock { state -> LogPosition? in
      if let position = stored.refusal(of: member, endingAt: last, in: state.replica.membership) { return position }
      state.acknowledgementRecorder.noteConnection(from: member, run: run, endingAt: last)
      return nil
    }
  }

  /// Reports that another member has refused a stream of this one with this position.
  package func reportRefusal(forLacking position: LogPosition) {
    self.stepReplica { replica, now, effects in replica.refused(forLacking: position, at: now, into: &effects) }
  }

  /// The end of this member's log.
  package var lastPosition: LogPosition { self.state.withLock { $0.replica.last } }

  /// Whether this member abstains, because another one has shown that its disk was rolled back.
  package var isRolledBack: Bool { self.state.withLock { $0.replica.isRolledBack } }
}
