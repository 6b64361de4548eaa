// SPDX-License-Identifier: Apache-2.0

internal import Raft
internal import Replication
internal import Sectors
internal import ServiceLifecycle
internal import Support

/// Passes messages of other members to the consensus once it runs. Earlier messages are dropped, as on any network.
final class MemberInbox: Sendable {
  private let replica = Mutex<ReplicaDriver?>(nil)
  private let refusedLeaders = Mutex<Set<MemberID>>([])
  private let revokedMembers: Mutex<Set<MemberID>> = Mutex([])

  /// The members whose credentials the parent cluster has removed, and that have not left this cluster yet.
  var revoked: Set<MemberID> {
    get { self.revokedMembers.withLock { $0 } }
    set { self.revokedMembers.withLock { $0 = newValue } }
  }

  /// Sets the members that this process neither follows nor elects from now on.
  func setRefusedLeaders(_ members: Set<MemberID>) { self.refusedLeaders.withLock { $0 = members } }

  func isRefusedAsLeader(_ member: MemberID?) -> Bool {
    member.map { member in self.refusedLeaders.withLock { $0.contains(member) } } ?? false
  }

  func connect(_ replica: ReplicaDriver) { self.replica.withLock { $0 = replica } }

  /// Ends this member's part in the consensus. Blocks.
  func stopReplica() { self.replica.withLock { $0 }?.stop() }

  var callbacks: MemberCallbacks {
    var callbacks: MemberCallbacks = MemberCallbacks(
      received: { message, payloads, sender in
        guard !message.claimsOrSeeksLeadership || !self.isRefusedAsLeader(sender) else { return }
        self.replica.withLock { $0 }?.receive(message, payloads: payloads, from: sender)
      },
      unreachable: { member in self.replica.withLock { $0 }?.reportUnreachable(member) },
      ended: { member in self.replica.withLock { $0 }?.reportProcessEnded(member) })
    callbacks.receivedPart = { sender in
      if !self.isRefusedAsLeader(sender) { self.replica.withLock { $0 }?.receivePart(from: sender) }
    }
    callbacks.lastPosition = { self.replica.withLock { $0 }?.lastPosition ?? .zero }
    callbacks.checkStream = { sender, run, last in
      self.replica.withLock { $0 }?.checkStream(from: sender, run: run, endingAt: last)
    }
    callbacks.refused = { member, position in
      if !self.isRefusedAsLeader(member) { self.replica.withLock { $0 }?.reportRefusal(forLacking: position) }
    }
    return callbacks
  }
}

/// Hands leadership over before the node stops answering calls, so that clients need not wait for an election.
struct LeadershipHandover: ServiceLifecycle.Service {
  let replica: ReplicaDriver

  /// The timeout of a handover. If no member has taken over by then, the other members hold an election.
  private static let handoverTimeout = Duration.seconds(2)

  func run() async throws {
    try? await gracefulShutdown()
    // A storage-only successor would hand leadership back at once.
    self.replica.declineTransfers()
    await Self.handOverLeadership(self.replica)
  }

  /// Makes another member lead, if this one does. Returns when that is done or has timed out.
  static func handOverLeadership(_ replica: ReplicaDriver) async {
    let status = replica.status
    guard status.leadership.role == .leader, status.membership.voters.count > 1 else { return }
    try? await withTimeout(Self.handoverTimeout + min(.nanoseconds(replica.replyAllowance), Self.handoverTimeout)) {
      _ = await replica.transferLeadership()
      // The target has been asked to take over. This member still answers calls until the target has won.
      for _ in 0..<40 where replica.status.leadership.role == .leader {
        try? await Task.sleep(for: .milliseconds(10))
      }
    }
  }
}
