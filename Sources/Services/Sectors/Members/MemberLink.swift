// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
internal import Raft
internal import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// One of the two streams to another member. Opens the stream, sends queued messages, and reopens the stream when it
/// breaks.
///
/// Each stream has its own connection. On a shared one, its messages would wait behind those of the other stream.
final class MemberLink: Sendable {
  struct Status: Sendable {
    var isOpen = false
    /// Messages dropped before they were sent.
    var droppedCount: UInt64 = 0
    /// Why the stream last broke.
    var failure: StatusDetails?
  }

  private struct State {
    var queue: MemberQueue
    /// Whether the link is pausing before its next attempt. All messages are dropped meanwhile.
    var isBackingOff = false
    var isOpen = false
    var isClosed = false
    /// Whether a task is checking if the member's process has ended.
    var isProbingForProcessEnd = false
    var connection: NodeConnection?
    /// Wakes the stream's sender; nil while the stream is closed.
    var wakeSignal: WakeSignal?
    /// Whether messages were added since the last signal.
    var hasUnsignalledMessages = false
    var failure: StatusDetails?
  }

  let peer: MemberPeer
  private let header: Blocktree_V1_DeliverHeader
  private let incarnations: IncarnationGuard
  private let run: ProcessRun
  private let dialer: Dialer
  private let callbacks: MemberCallbacks
  private let state: Mutex<State>

  init(
    _ lane: MessagePriority, to peer: MemberPeer, from member: MemberID, incarnations: IncarnationGuard,
    run: ProcessRun,
    dialer: Dialer, receiver: MemberCallbacks
  ) {
    self.peer = peer
    let incarnation = incarnations.present
    self.incarnations = incarnations
    self.run = run
    self.header = .with {
      $0.generation = incarnations.generation
      $0.incarnation = incarnation.number.rawValue
      $0.warrant = Data(incarnation.warrant?.bytes ?? [])
      $0.sender = member.rawValue
      $0.receiver = peer.id.rawValue
      $0.run = run.id
    }
    self.dialer = dialer
    self.callbacks = receiver
    self.state = Mutex(State(queue: MemberQueue(lane)))
  }

  var status: Status {
    self.state.withLock {
      Status(isOpen: $0.isOpen, droppedCount: $0.queue.totalDroppedCount, failure: $0.failure)
    }
  }

  var connection: NodeConnection? { self.state.withLock { $0.connection } }

  /// Queues a message. Does not block, and does not wake the sender: call ``flush()`` for that.
  func send(_ message: MemberMessage) {
    self.state.withLock { state in
      if state.isClosed || state.isBackingOff { return state.queue.countDroppedByLink() }
      state.queue.add(message)
      state.hasUnsignalledMessages = true
    }
  }

  func flush() {
    let wakeSignal = self.state.withLock { state in
      defer { state.hasUnsignalledMessages = false }
      return state.hasUnsignalledMessages ? state.wakeSignal : nil
    }
    wakeSignal?.scheduleWakeup()
  }

  /// Ends ``run()``, and drops the queued messages.
  func close() {
    let connection = self.state.withLock { state in
      state.isClosed = true
      state.queue.clear()
      return state.connection
    }
    connection?.close()
  }

  /// Keeps the stream open until ``close()`` or cancellation.
  func run() async {
    await withDiscardingTaskGroup { group in
      await self.keepOpen { group.addTask { await self.probeForProcessEnd() } }
      group.cancelAll()
    }
  }

  /// - Parameter broke: called when an open stream has broken.
  private func keepOpen(_ broke: () -> Void) async {
    var backoff = Backoff(from: MemberLimits.initialBackoff, to: MemberLimits.maxBackoff)
    var attempt = 0
    while self.resumeQueueingUnlessClosed() {
      let start = ContinuousClock.now
      let wasOpen = await self.connectAndRunStream(self.address(attempt))
      guard !Task.isCancelled, !self.isClosed else { break }
      self.callbacks.unreachable(self.peer.id)
      if wasOpen { broke() }
      // A stream that lasted for a while does not count as a failed attempt. A slow attempt to connect does, and the
      // next one uses another address.
      if wasOpen, start.duration(to: .now) > MemberLimits.maxBackoff {
        backoff.reset()
      } else {
        attempt += 1
      }
      guard (try? await Task.sleep(for: backoff.next() * Double.random(in: 0.5...1))) != nil else { break }
    }
    self.close()
  }

  private var isClosed: Bool { self.state.withLock { $0.isClosed } }

  private func address(_ attempt: Int) -> NetworkAddress? {
    self.peer.addresses.isEmpty ? nil : self.peer.addresses[attempt % self.peer.addresses.count]
  }

  /// While the stream is being reopened, checks whether the process at the other end has stopped. If it was the leader,
  /// the other members can then elect a new one without waiting for the election timeout. Repeats the check, because a
  /// stopping process may close its connections shortly before its listening socket.
  private func probeForProcessEnd() async {
    let isFirst = self.state.withLock { state in
      defer { state.isProbingForProcessEnd = true }
      return !state.isProbingForProcessEnd
    }
    guard isFirst else { return }
    defer { self.state.withLock { $0.isProbingForProcessEnd = false } }
    var backoff = Backoff(from: MemberLimits.initialListenerProbePause, to: MemberLimits.maxBackoff)
    let limits: ClosedRange<Duration> = MemberLimits.listenerProbeTimeouts
    var timeouts: Backoff = Backoff(from: limits.lowerBound, to: limits.upperBound)
    while !Task.isCancelled, self.state.withLock({ !$0.isOpen && !$0.isClosed }) {
      switch await self.probeMemberPorts(within: timeouts.next()) {
      case .refused: return self.callbacks.processEnded(self.peer.id)
      case .notTried: return
      case .listening, .unknown: break
      }
      guard (try? await backoff.sleep()) != nil else { return }
    }
  }

  /// Whether a process listens at one of the member's addresses.
  private func probeMemberPorts(within timeout: Duration) async -> RemotePortProbeResult {
    guard !self.peer.addresses.isEmpty else { return .notTried }
    for address in self.peer.addresses {
      let listening = await self.dialer.probeRemotePort(at: address, for: self.peer.path, within: timeout)
      if listening != .refused { return listening }
    }
    return .refused
  }

  /// Starts an attempt, unless the link is closed. From now on, messages are queued for the stream.
  private func resumeQueueingUnlessClosed() -> Bool {
    self.state.withLock { state in
      state.isBackingOff = false
      return !state.isClosed
    }
  }

  /// Opens the stream and uses it until it ends. Then drops the queued messages, before ``MemberCallbacks/unreachable``
  /// is called.
  ///
  /// - Returns: whether the stream was open.
  private func connectAndRunStream(_ address: NetworkAddress?) async -> Bool {
    let failure: StatusDetails
    do {
      guard let address else { throw ConnectionError.closed }
      let connection = try await self.dialer.dial(address, expecting: self.peer.path)
      try await self.runStream(connection)
      failure = StatusDetails(code: .unavailable, message: "The member ended the stream.")
    } catch {
      failure = StatusDetails(describing: error)
      self.incarnations.checkRefusal(failure)
      self.run.stopIfDuplicate(failure)
    }
    return self.state.withLock { state in
      defer { state.isOpen = false }
      state.isBackingOff = true
      state.connection = nil
      state.wakeSignal = nil
      state.failure = failure
      state.queue.clear()
      return state.isOpen
    }
  }

  private func runStream(_ connection: NodeConnection) async throws {
    let isWanted = self.state.withLock { state in
      if !state.isClosed { state.connection = connection }
      return !state.isClosed
    }
    defer { connection.close() }
    guard isWanted else { return }
    do {
      try await connection.makeDirectCall(Blocktree_V1_MemberService.Method.Deliver.descriptor) { port in
        MemberSender(self, port, self.presentHeader)
      }
    } catch {
      if let position = MemberError.lackingPosition(in: StatusDetails(describing: error)) {
        self.callbacks.refused(self.peer.id, position)
      }
      throw error
    }
  }

  private var presentHeader: Blocktree_V1_DeliverHeader {
    let last: LogPosition = self.callbacks.lastPosition()
    var header: Blocktree_V1_DeliverHeader = self.header
    header.lastLogTerm = last.term.rawValue
    header.lastLogIndex = last.index.rawValue
    return header
  }

  // MARK: For the sender

  /// Called when the stream accepts messages, including those queued so far.
  func opened(_ wakeSignal: WakeSignal) {
    self.state.withLock { state in
      state.isOpen = true
      state.wakeSignal = wakeSignal
    }
  }

  /// The messages to send next, possibly none; nil if the link is closed.
  func next() -> [MemberMessage]? { self.state.withLock { $0.isClosed ? nil : $0.queue.dequeueBatch() } }

  /// Reports messages that no receiver would accept. This is a bug in the sender.
  func reportUnsendable(_ errors: [MemberError]) {
    assertionFailure("\(errors)")
    self.state.withLock { state in
      state.queue.countDroppedByLink(errors.count)
      state.failure = errors.last.map { StatusDetails(describing: $0) }
    }
  }
}
