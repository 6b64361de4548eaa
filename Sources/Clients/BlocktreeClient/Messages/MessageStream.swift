// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import NIOCore
private import Support
internal import SwiftProtobuf
internal import Transport

private import struct Synchronization.Atomic

/// The messages of a session to one process, sent over one stream.
final class MessageStream: Sendable {
  struct ServiceAddress: Hashable, Sendable {
    let scope: String
    let service: String
  }

  struct MessageRequest: Sendable {
    let payload: MessagePayload
    let origin: FastOrigin?
    /// When the message expires, even if it is sent several times. Nil for no limit, which is possible only for
    /// messages without a reply.
    let expiry: ContinuousClock.Instant?
    let patience: Duration?
    let isCall: Bool

    init(_ payload: MessagePayload, _ origin: MessageOrigin, patience: Duration?, isCall: Bool) {
      self.payload = payload
      self.origin = origin.plain
      self.expiry = patience.map { .now + $0 }
      self.patience = patience
      self.isCall = isCall
    }
  }

  private typealias Waiter = CheckedContinuation<MessagePayload?, any Error>

  private enum OutcomeRecipient {
    case waiting(Waiter)
    case posted(PostedMessage)
  }

  /// A class, because messages are moved several times before their outcome is known.
  private final class PendingMessage: Sendable {
    let sender: OutcomeRecipient
    let deadline: ContinuousClock.Instant?

    init(_ sender: OutcomeRecipient, _ operation: MessageRequest) {
      self.sender = sender
      self.deadline = operation.expiry.map { $0 + MessageStream.timeoutMargin }
    }

    func isLate(_ now: ContinuousClock.Instant) -> Bool { self.deadline.map { $0 <= now } ?? false }
  }

  /// A message without a reply.
  private struct OneWayMessage {
    let id: UInt64
    /// Nil when no sender waits for the outcome any more.
    var entry: PendingMessage?
  }

  private struct State {
    var lastID: UInt64 = 0
    var calls: [UInt64: PendingMessage] = [:]
    /// Messages without a reply, in the order of their ids, which is the order of sending. The process confirms them by
    /// a count, which skips messages that got an individual result.
    var oneWayMessages = CircularBuffer<OneWayMessage>()
    /// The services that messages refer to by number. Numbers start at 1.
    var addresses: [ServiceAddress]
    var numbers: [ServiceAddress: UInt32]
    var isOver = false

    /// Removes and returns the sender of a message. The caller gives the sender its outcome now; a later outcome is
    /// ignored.
    mutating func removeOutcomeRecipient(_ id: UInt64) -> OutcomeRecipient? {
      if let call = self.calls.removeValue(forKey: id) { return call.sender }
      guard let index = self.indexOfOneWayMessage(id) else { return nil }
      defer { self.oneWayMessages[index].entry = nil }
      return self.oneWayMessages[index].entry?.sender
    }

    /// Binary search, because very many messages can wait for a process that hangs.
    func indexOfOneWayMessage(_ id: UInt64) -> CircularBuffer<OneWayMessage>.Index? {
      var range = 0..<self.oneWayMessages.count
      while !range.isEmpty {
        let middle = range.lowerBound + range.count / 2
        let index = self.oneWayMessages.index(self.oneWayMessages.startIndex, offsetBy: middle)
        let found = self.oneWayMessages[index].id
        if found == id { return index }
        range = found < id ? middle + 1..<range.upperBound : range.lowerBound..<middle
      }
      return nil
    }
  }

  private struct Outgoing: Sendable {
    let id: UInt64
    let number: UInt32
    let operation: MessageRequest
  }

  /// Added to the process's own time limit, so that its answer arrives before the client gives up.
  private static let timeoutMargin = Duration.seconds(2)
  /// The maximum number of messages that a process accepts in one message of the stream.
  private static let messagesPerBatchMax = 256
  /// The maximum number of services in a stream.
  private static let addressedServicesMax = 1_024

  let connection: NodeConnection
  /// Needs no limit of its own, because the number of waiting senders is limited.
  private let outbox = Outbox<Outgoing>(countMax: .max, byteCountMax: .max, crowdedCountMax: messagesPerBatchMax)
  private let state: Mutex<State>
  private let posted: PostedMessageLimiter
  private let postFailed: @Sendable (PostedMessage, BlocktreeError) -> Void

  /// - Parameters:
  ///   - first: the service that gets the number 1.
  ///   - posted: notified when posted messages were received.
  ///   - postFailed: called for each posted message that was not received, or may not have been.
  init(
    _ connection: NodeConnection, first: ServiceAddress, _ posted: PostedMessageLimiter,
    postFailed: @escaping @Sendable (PostedMessage, BlocktreeError) -> Void
  ) {
    self.connection = connection
    self.posted = posted
    self.postFailed = postFailed
    self.state = Mutex(State(addresses: [first], numbers: [first: 1]))
  }

  var isOver: Bool { self.state.withLock { $0.isOver } || !self.connection.isUsable }

  /// The number that messages use for a service; nil if the stream accepts no more services.
  func findOrAssignNumber(of address: ServiceAddress) -> UInt32? {
    self.state.withLock { state in
      if let known = state.numbers[address] { return known }
      guard state.addresses.count < Self.addressedServicesMax else { return nil }
      state.addresses.append(address)
      let number = UInt32(state.addresses.count)
      state.numbers[address] = number
      return number
    }
  }

  /// Sends a message, and waits for the answer. Without a reply, returns nil when the program has received the message.
  func perform(_ operation: MessageRequest, at serviceNumber: UInt32) async throws -> MessagePayload? {
    // Remains 0 until the message is queued: before that, there is nothing to cancel.
    let id = Atomic<UInt64>(0)
    return try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { (waiter: Waiter) in
        let own = self.add(PendingMessage(.waiting(waiter), operation), operation, at: serviceNumber)
        if let own { id.store(own, ordering: .releasing) } else { waiter.resume(throwing: Self.streamEndedError) }
        if Task.isCancelled { self.abandon(id.load(ordering: .acquiring)) }
      }
    } onCancel: {
      self.abandon(id.load(ordering: .acquiring))
    }
  }

  /// Sends a message without waiting for its outcome.
  ///
  /// - Returns: the number of messages given to the stream so far; nil if the stream has ended.
  func post(_ message: PostedMessage, at serviceNumber: UInt32) -> UInt64? {
    self.add(PendingMessage(.posted(message), message.request), message.request, at: serviceNumber)
  }

  /// Assigns an id to a message, and queues it; nil if the stream has ended.
  private func add(_ entry: PendingMessage, _ operation: MessageRequest, at serviceNumber: UInt32) -> UInt64? {
    self.state.withLock { state in
      guard !state.isOver else { return nil }
      state.lastID += 1
      let id = state.lastID
      if operation.isCall {
        state.calls[id] = entry
      } else {
        state.oneWayMessages.append(OneWayMessage(id: id, entry: entry))
      }
      // Queue inside the lock, so that messages are sent in the order of their ids.
      self.outbox.putIgnoringLimits(
        Outgoing(id: id, number: serviceNumber, operation: operation), byteCount: operation.payload.bytes.count + 64)
      return id
    }
  }

  private static var streamEndedError: BlocktreeError {
    BlocktreeError(code: .unavailable, reason: .peerUnreachable, message: "the stream has ended", retry: .elsewhere)
  }

  private func abandon(_ id: UInt64) { self.finish(id, .failure(CancellationError())) }

  private func finish(_ id: UInt64, _ result: Result<MessagePayload?, any Error>) {
    if let sender = self.state.withLock({ $0.removeOutcomeRecipient(id) }) { self.deliverOutcome(sender, result) }
  }

  private func deliverOutcome(_ sender: OutcomeRecipient, _ result: Result<MessagePayload?, any Error>) {
    switch (sender, result) {
    case (.waiting(let waiter), _): waiter.resume(with: result)
    case (.posted(let message), .success): self.posted.recordOutcome(count: 1, byteCount: message.memoryByteCount)
    case (.posted(let message), .failure(let error)):
      self.postFailed(message, (try? BlocktreeError(thrown: error)) ?? .closed)
    }
  }

  // MARK: The stream

  /// Sends and receives until the stream ends.
  func run() async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await self.watchDeadlines() }
      do {
        try await self.connection.onEventLoop { try await self.exchange() }
        var error = Self.streamEndedError
        // The process may have passed on the messages that still wait.
        error.followsLostAnswer = true
        self.end(error)
      } catch {
        self.end((try? BlocktreeError(thrown: error)) ?? .closed)
      }
      self.outbox.close()
      group.cancelAll()
    }
  }

  func close() { self.end(.closed) }

  private func exchange() async throws {
    try await self.connection.makeDirectCall(Blocktree_V1_RelayService.Method.Session.descriptor) {
      StreamHandler(self, $0)
    }
  }

  /// Handles the stream's events on the client's side.
  private final class StreamHandler: StreamReceiver {
    private let stream: MessageStream
    private let port: StreamPort
    /// Number of services that the process has been told about.
    private var announcedServiceCount = 0

    init(_ stream: MessageStream, _ port: StreamPort) {
      self.stream = stream
      self.port = port
      stream.outbox.connect(to: port) { batch in
        port.write(try self.request(batch).serializedBytes())
      }
    }

    private func request(_ batch: [Outgoing]) -> FastMessageSessionRequest {
      var request = FastMessageSessionRequest()
      request.messages.reserveCapacity(batch.count)
      // Ask for the results of sends only once, with the first message.
      request.acceptsResultsOfSends = self.announcedServiceCount == 0
      let now = ContinuousClock.now
      for outgoing in batch {
        if outgoing.number > self.announcedServiceCount { self.announceNewServices(in: &request) }
        var message = FastMessageSessionRequest.Message()
        message.id = outgoing.id
        message.address = outgoing.number
        message.payload = outgoing.operation.payload.plain
        message.timeoutMs = Client.milliseconds(until: outgoing.operation.expiry, at: now)
        message.isCall = outgoing.operation.isCall
        message.origin = outgoing.operation.origin
        request.messages.append(message)
      }
      return request
    }

    private func announceNewServices(in request: inout FastMessageSessionRequest) {
      for address in self.stream.state.withLock({ $0.addresses[self.announcedServiceCount...] }) {
        self.announcedServiceCount += 1
        request.newDestinations.append(
          .with {
            $0.number = UInt32(self.announcedServiceCount)
            $0.scope = address.scope
            $0.service = address.service
          })
      }
    }

    func received(_ message: [UInt8]) {
      do { try self.stream.handle(FastMessageSessionResponse(serializedBytes: message)) } catch {
        self.port.finishReceiver(throwing: error)
      }
    }

    func peerFinishedSending() { self.port.finishReceiver() }
    func becameWritable() { self.stream.outbox.becameWritable() }
  }

  private func handle(_ response: FastMessageSessionResponse) throws {
    for result in response.results { try self.answered(result) }
    try self.accepted(Int(response.acceptedSendCount))
  }

  private func answered(_ result: FastMessageSessionResponse.Result) throws {
    guard let outcome = result.outcome else { throw BlocktreeError.malformedAnswer("result") }
    let (sender, isCall) = self.state.withLock { state -> (OutcomeRecipient?, Bool) in
      if let call = state.calls.removeValue(forKey: result.id) { return (call.sender, true) }
      // The confirmed count skips this message, whether or not its sender still waits.
      guard let index = state.indexOfOneWayMessage(result.id) else { return (nil, false) }
      return (state.oneWayMessages.remove(at: index).entry?.sender, false)
    }
    guard let sender else { return }
    switch outcome {
    case .payload(let payload): self.deliverOutcome(sender, .success(isCall ? MessagePayload(payload) : nil))
    case .failure(let failure): self.deliverOutcome(sender, .failure(BlocktreeError(failure)))
    }
  }

  /// Handles a confirmation that programs have received the first `count` messages in `oneWayMessages`.
  private func accepted(_ count: Int) throws {
    guard count > 0 else { return }
    let entries = try self.state.withLock { state throws in
      guard count <= state.oneWayMessages.count else { throw BlocktreeError.malformedAnswer("accepted") }
      defer { state.oneWayMessages.removeFirst(count) }
      return state.oneWayMessages.prefix(count).compactMap(\.entry)
    }
    var (postedCount, postedByteCount) = (0, 0)
    for entry in entries {
      switch entry.sender {
      case .waiting(let waiter): waiter.resume(returning: nil)
      case .posted(let message):
        postedCount += 1
        postedByteCount += message.memoryByteCount
      }
    }
    if postedCount > 0 { self.posted.recordOutcome(count: postedCount, byteCount: postedByteCount) }
  }

  private func end(_ error: BlocktreeError) {
    let entries = self.state.withLock { state in
      state.isOver = true
      defer { (state.calls, state.oneWayMessages) = ([:], []) }
      return Array(state.calls.values) + state.oneWayMessages.compactMap(\.entry)
    }
    self.outbox.end()
    for entry in entries { self.deliverOutcome(entry.sender, .failure(error)) }
  }

  private func watchDeadlines() async {
    while (try? await Task.sleep(for: .milliseconds(250))) != nil {
      let now = ContinuousClock.now
      let late = self.state.withLock { state in
        state.calls.filter { $0.value.isLate(now) }.map(\.key)
          + state.oneWayMessages.filter { $0.entry?.isLate(now) ?? false }.map(\.id)
      }
      for id in late { self.finish(id, .failure(BlocktreeError.deadlineExceeded)) }
    }
  }
}
