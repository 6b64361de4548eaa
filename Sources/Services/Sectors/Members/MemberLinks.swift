// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import Raft
package import Replication
package import SectorStore
package import Trust

/// Connections from a member to the other members of its cluster.
///
/// As `Raft` expects, messages may be lost at any time. Urgent messages arrive in the order in which they were sent,
/// and so do the others, for as long as the connection lasts.
package protocol MemberLinks: ReplicaTransport {
  /// Sets the other members. Unchanged members keep their connections.
  func updatePeers(to peers: [MemberPeer])
}

/// Another member and its addresses.
package struct MemberPeer: Hashable, Sendable {
  package var id: MemberID
  /// The path of the process that must answer at the addresses.
  package var path: TreePath
  /// Tried in turn. Without addresses, the member is unreachable.
  package var addresses: [NetworkAddress]

  package init(id: MemberID, path: TreePath, addresses: [NetworkAddress]) {
    self.id = id
    self.path = path
    self.addresses = addresses
  }
}

/// Callbacks for events from other members. They may run on event loops, so they must not block.
package struct MemberCallbacks: Sendable {
  /// Called for each received message, from any thread. The messages of one stream arrive in order.
  ///
  /// An append has one payload for each entry: a change for a command, `.noop` for a noop, and nil for a membership,
  /// which the header contains completely.
  package var received: @Sendable (_ message: Raft.Message, _ payloads: [LogPayload?], _ from: MemberID) -> Void

  /// Called when a further part of a long message has arrived.
  package var receivedPart: @Sendable (_ from: MemberID) -> Void = { _ in }

  /// Called each time a stream to the member breaks or cannot be opened. Messages in transit may be lost.
  package var unreachable: @Sendable (MemberID) -> Void

  /// The member's process has ended: a stream to it broke, and its machine refuses new connections.
  package var processEnded: @Sendable (MemberID) -> Void

  /// Returns the end of this member's log, for the header of a new stream.
  package var lastPosition: @Sendable () -> LogPosition = { .zero }

  /// Called when a member opens a stream, with its run and the end of its log. Returns an entry that the member has
  /// acknowledged and lacks, to refuse the stream.
  package var checkStream: @Sendable (_ from: MemberID, _ run: UInt64, _ last: LogPosition) -> LogPosition? = {
    _, _, _ in nil
  }

  /// Called when a member has refused a stream, because its header showed a log without this acknowledged entry.
  package var refused: @Sendable (_ by: MemberID, _ lacking: LogPosition) -> Void = { _, _ in }

  package init(
    received: @escaping @Sendable (_ message: Raft.Message, _ payloads: [LogPayload?], _ from: MemberID) -> Void,
    unreachable: @escaping @Sendable (MemberID) -> Void, ended: @escaping @Sendable (MemberID) -> Void
  ) {
    self.received = received
    self.unreachable = unreachable
    self.processEnded = ended
  }
}

/// The identity of a process within a sector cluster.
package struct MemberIdentity: Hashable, Sendable {
  package var generation: UInt64
  /// The member id in the process's store, or the id that its new store will have; nil if the process knows neither.
  package var presentOrFutureMember: MemberID?
  /// The incarnation of the cluster to which the process's store belongs; 0 if it has no store yet.
  package var incarnation: GroupIncarnation
  /// The warrant of the incarnation, as the process claims it; empty for the first incarnation.
  package var warrant: [UInt8]
  /// The index of the last log entry on the process's disk.
  package var lastLogIndex: Raft.LogIndex
  /// Identifies the run of the process, see ``ProcessRun/id``.
  package var run: UInt64

  package init(
    generation: UInt64, member: MemberID?, incarnation: GroupIncarnation, warrant: [UInt8] = [],
    lastLogIndex: Raft.LogIndex, run: UInt64
  ) {
    self.generation = generation
    self.presentOrFutureMember = member
    self.incarnation = incarnation
    self.warrant = warrant
    self.lastLogIndex = lastLogIndex
    self.run = run
  }
}

extension MemberIdentity {
  /// The present identity of a cluster's member.
  package init(of cluster: SectorCluster, _ run: ProcessRun) {
    self.init(
      generation: cluster.generation.rawValue, member: cluster.replica.member, incarnation: cluster.incarnation.number,
      warrant: cluster.incarnation.warrant?.bytes ?? [], lastLogIndex: cluster.replica.status.persisted, run: run.id
    )
  }
}
