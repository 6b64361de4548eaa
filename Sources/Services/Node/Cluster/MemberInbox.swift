// SPDX-License-Identifier: Apache-2.0

internal import Raft
internal import Replication
internal import Sectors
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
