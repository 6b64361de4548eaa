// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
package import Raft
package import SectorStore
private import Support
internal import SwiftProtobuf
package import Transport
package import Trust

/// The streams from this member to all other members of its cluster.
///
/// Each member gets two streams on separate connections: one for urgent messages, one for bulk data. All messages
/// queued for a stream are sent together. When a stream breaks, its queued messages are dropped, this process's
/// ``MemberCallbacks`` learn that the member is unreachable, and the stream is reopened after a short random pause, for
/// as long as the member belongs to the cluster. While a stream cannot be opened, messages are dropped at once: `Raft`
/// resends those that are still needed.
///
/// Everything runs in ``run()``, and the work of each stream on its connection's event loop. Sending wakes that event
/// loop, unless the sender already runs on it.
package final class MemberConnections: MemberLinks {
  /// The state of one of the streams.
  package struct LinkStatus: Sendable {
    package let member: MemberID
    package let priority: MessagePriority
    package let isOpen: Bool
    /// Messages dropped since the member was added.
    package let droppedCount: UInt64
    /// Why the stream last broke or could not be opened.
    package let failure: StatusDetails?
  }

  private struct LinkPair {
    let urgent: MemberLink
    let bulk: MemberLink

    var links: [MemberLink] { [self.urgent, self.bulk] }
    func link(_ lane: MessagePriority) -> MemberLink { lane == .urgent ? self.urgent : self.bulk }
  }

  private struct State {
    var pairs: [MemberID: LinkPair] = [:] { didSet { self.links = self.pairs.values.flatMap(\.links) } }
    /// The links of all pairs.
    private(set) var links: [MemberLink] = []
    var isStopped = false
  }

  private let ownMemberID: MemberID
  private let incarnations: IncarnationGuard
  private let ownRun: ProcessRun
  private let dialer: Dialer
  private let eventCallbacks: MemberCallbacks
  private let state = Mutex(State())
  /// Links for ``run()`` to open. Bounded by the number of members passed to ``updatePeers(to:)`` so far.
  private let newLinks: AsyncStream<MemberLink>
  private let newLinksContinuation: AsyncStream<MemberLink>.Continuation

  /// - Parameters:
  ///   - member: this member.
  ///   - incarnations: knows the incarnation of this cluster, and learns from other members that it is over.
  ///   - run: learns that another process runs as this member.
  ///   - dialer: should have the limits of ``MemberLimits/transport(_:)``, and one event loop.
  ///   - receiver: learns which members are unreachable. Incoming messages reach it through ``MemberServiceHandler``.
  package init(
    member: MemberID, incarnations: IncarnationGuard, run: ProcessRun, dialer: Dialer, receiver: MemberCallbacks
  ) {
    self.ownMemberID = member
    self.incarnations = incarnations
    self.ownRun = run
    self.dialer = dialer
    self.eventCallbacks = receiver
    (self.newLinks, self.newLinksContinuation) = AsyncStream.makeStream(of: MemberLink.self)
  }

  /// Keeps all streams open until cancelled, and then closes them at once. Call it once.
  package func run() async {
    await withTaskCancellationHandler {
      await withDiscardingTaskGroup { tasks in
        for await link in self.newLinks {
          tasks.addTask { await link.run() }
        }
      }
    } onCancel: {
      self.stop()
    }
    self.stop()
  }

  /// Queues a message for the next ``flush()``, without waiting. Drops it if there is no stream to that member now, or
  /// its queue is full.
  ///
  /// - Parameter payloads: one for each entry of an append, and none for other messages. A command needs its change.
  package func send(_ message: Raft.Message, payloads: [LogPayload?], to member: MemberID) {
    let pair = self.state.withLock { $0.pairs[member] }
    pair?.link(message.isUrgent ? .urgent : .bulk).send(MemberMessage(message: message, payloads: payloads))
  }

  /// Wakes the event loops of streams that have new messages.
  package func flush() {
    for link in self.state.withLock({ $0.links }) { link.flush() }
  }

  package func updatePeers(to peers: [MemberPeer]) {
    let (old, new) = self.state.withLock { state -> ([MemberLink], [MemberLink]) in
      guard !state.isStopped else { return ([], []) }
      let former = state.pairs
      var pairs: [MemberID: LinkPair] = [:]
      var new: [MemberLink] = []
      for peer in peers where peer.id != self.ownMemberID && pairs[peer.id] == nil {
        if let pair = former[peer.id], pair.urgent.peer == peer {
          pairs[peer.id] = pair
        } else {
          let pair = LinkPair(urgent: self.makeLink(.urgent, to: peer), bulk: self.makeLink(.bulk, to: peer))
          pairs[peer.id] = pair
          new += pair.links
        }
      }
      state.pairs = pairs
      let old = former.filter { id, pair in pairs[id]?.urgent !== pair.urgent }
      return (old.values.flatMap(\.links), new)
    }
    for link in old { link.close() }
    for link in new { self.newLinksContinuation.yield(link) }
  }

  /// The state of all streams, sorted by member id.
  package var status: [LinkStatus] {
    let pairs = self.state.withLock { $0.pairs }
    return pairs.sorted { $0.key < $1.key }.flatMap { member, pair in
      MessagePriority.allCases.map { lane in
        let status = pair.link(lane).status
        return LinkStatus(
          member: member, priority: lane, isOpen: status.isOpen, droppedCount: status.droppedCount,
          failure: status.failure)
      }
    }
  }

  /// Closes every open connection for which `condition` is true, and returns their number.
  @discardableResult
  package func closeConnections(where condition: (NodeConnection) -> Bool) -> Int {
    let links = self.state.withLock { $0.links }
    let doomed = links.compactMap(\.connection).filter(condition)
    for connection in doomed { connection.close() }
    return doomed.count
  }

  /// Asks a process for its member identity, over a new connection.
  ///
  /// - Parameters:
  ///   - identity: the identity of this process.
  ///   - path: the path of the process that must answer.
  ///   - addresses: tried in turn.
  /// - Throws: the error of the last attempt; `MemberError.invalid` if the answer is malformed.
  package func introduceReturningIdentity(
    _ identity: MemberIdentity, to path: TreePath, at addresses: [NetworkAddress]
  ) async throws -> MemberIdentity {
    var failure: any Error = ConnectionError.closed
    for address in addresses {
      do {
        return try await self.dialer.withConnection(to: address, expecting: path) { connection in
          try await Self.introduceReturningIdentity(identity, over: connection)
        }
      } catch {
        try Task.checkCancellation()
        failure = error
      }
    }
    throw failure
  }

  /// Asks a process for its member identity, over an existing connection.
  package static func introduceReturningIdentity(
    _ identity: MemberIdentity, over connection: NodeConnection
  ) async throws -> MemberIdentity {
    let client = Blocktree_V1_MemberService.Client(wrapping: connection.client)
    var options = CallOptions.defaults
    options.timeout = MemberLimits.identityRequestTimeout
    let request = Blocktree_V1_IntroduceRequest.with { $0.caller = .init(identity) }
    let response = try await client.introduce(request, options: options)
    guard response.hasMember else { throw MemberError.invalid(field: "member") }
    return try MemberIdentity(response.member)
  }

  private func makeLink(_ lane: MessagePriority, to peer: MemberPeer) -> MemberLink {
    MemberLink(
      lane, to: peer, from: self.ownMemberID, incarnations: self.incarnations, run: self.ownRun, dialer: self.dialer,
      receiver: self.eventCallbacks)
  }

  private func stop() {
    let links = self.state.withLock { state in
      state.isStopped = true
      defer { state.pairs = [:] }
      return state.links
    }
    self.newLinksContinuation.finish()
    for link in links { link.close() }
  }
}
