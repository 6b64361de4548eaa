// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Support
internal import Transport
internal import Trust

/// Sends many messages to services over long-lived streams, one for each process.
///
/// For high throughput, make calls from many tasks: messages that wait for a stream are sent together. For messages
/// without a reply, ``post(_:_:scope:_:lifetime:)`` is faster than ``send(_:_:scope:_:lifetime:)``.
///
/// The session looks up a service once, and again after it has moved. Each message is delivered at most once: when a
/// stream breaks, its calls throw an error that says whether they may have been handled.
public final class MessageSession: Sendable {
  /// The service that receives a message.
  struct TargetService: Hashable, Sendable {
    let service: String
    let kind: FindKind
    let scope: String
  }

  private enum Work: Sendable {
    case run(MessageStream)
    /// Send a message again, because the program had no room for it, or the process no longer hosts the service.
    case resend(PostedMessage)
  }

  /// The stream that reaches a service.
  private struct ServiceStream: Sendable {
    let stream: MessageStream
    /// The number of the service in the stream.
    let number: UInt32
  }

  private struct SessionStreams {
    /// Cached streams by service.
    private(set) var serviceStreams: [TargetService: ServiceStream] = [:]
    /// The stream that was found last. Most messages go to the same service as the previous one.
    private var lastUsedStream: (destination: TargetService, place: ServiceStream)?
    /// The streams that accept new services, by connection.
    var openStreams: [ObjectIdentifier: MessageStream] = [:]
    /// All streams that have not ended, including those with the maximum number of services.
    var runningStreams: [MessageStream] = []
    var isClosed = false

    mutating func serviceStream(of destination: TargetService) -> ServiceStream? {
      if let lastUsedStream = self.lastUsedStream, lastUsedStream.destination == destination {
        return lastUsedStream.place
      }
      self.lastUsedStream = self.serviceStreams[destination].map { (destination, $0) }
      return self.lastUsedStream?.place
    }

    mutating func remember(_ place: ServiceStream, of destination: TargetService) {
      if self.serviceStreams.count >= MessageSession.cachedServicesMax, let any = self.serviceStreams.first {
        self.serviceStreams[any.key] = nil
      }
      self.serviceStreams[destination] = place
      self.lastUsedStream = nil
    }

    mutating func forget(_ stream: MessageStream) {
      self.serviceStreams = self.serviceStreams.filter { $0.value.stream !== stream }
      self.lastUsedStream = nil
    }

    mutating func forget(_ destination: TargetService, at stream: MessageStream) {
      if self.serviceStreams[destination]?.stream === stream { self.serviceStreams[destination] = nil }
      self.lastUsedStream = nil
    }
  }

  /// The maximum number of services with a cached stream.
  private static let cachedServicesMax = 1_024
  /// Each time a stream has taken this many messages, the posting task yields to the event loop.
  private static let postsBeforeYield: UInt64 = 256
  /// The pause after the first attempt to send a message again, if its program still has no room. Doubles each time.
  private static let resendBackoff: Backoff = Backoff(from: .milliseconds(2), to: .milliseconds(100))

  private let client: Client
  private let streams = Mutex(SessionStreams())
  private let posted = PostedMessageLimiter()
  /// Needs no limit of its own, because the numbers of connections and posted messages are limited.
  private let pendingWork: AsyncStream<Work>
  private let workContinuation: AsyncStream<Work>.Continuation

  init(_ client: Client) {
    self.client = client
    (self.pendingWork, self.workContinuation) = AsyncStream.makeStream(of: Work.self)
  }

  /// Calls a service; see `Client.call`.
  public func call(
    _ service: String, _ kind: FindKind = .contained, scope: String, _ payload: MessagePayload,
    patience: Duration = .seconds(10)
  ) async throws -> MessagePayload {
    let operation = MessageStream.MessageRequest(payload, self.origin, patience: patience, isCall: true)
    let answer = try await self.sendToService(TargetService(service: service, kind: kind, scope: scope), operation)
    guard let answer else { throw BlocktreeError.malformedAnswer("result") }
    return answer
  }

  /// Sends a message to a service without waiting for an answer; see `Client.send`. When this returns, the program that
  /// hosts the service has received the message.
  public func send(
    _ service: String, _ kind: FindKind = .contained, scope: String, _ payload: MessagePayload,
    lifetime: Duration? = nil
  ) async throws {
    let operation = MessageStream.MessageRequest(payload, self.origin, patience: lifetime, isCall: false)
    _ = try await self.sendToService(TargetService(service: service, kind: kind, scope: scope), operation)
  }

  /// Sends a message to a service without waiting until its program has received it. This is the fastest way to send
  /// many messages; ``flush()`` waits for all of them. Returns when the session has room for the message.
  ///
  /// Messages from one task to one program arrive in order, with one exception: a message that the program or its
  /// process had no room for is sent again, and may arrive after later ones.
  ///
  /// - Throws: the errors of `Client.send` if the session does not know yet where the service is, and cannot find it;
  ///   `CancellationError`.
  public func post(
    _ service: String, _ kind: FindKind = .contained, scope: String, _ payload: MessagePayload,
    lifetime: Duration? = nil
  ) async throws {
    let byteCount = PostedMessage.byteCount(of: payload)
    while !self.posted.add(byteCount: byteCount) { try await self.posted.waitForRoom() }
    let destination = TargetService(service: service, kind: kind, scope: scope)
    let operation = MessageStream.MessageRequest(payload, self.origin, patience: lifetime, isCall: false)
    if let place = self.serviceStream(of: destination),
      let waitingCount = place.stream.post(PostedMessage(operation, to: destination), at: place.number)
    {
      // The task may run on the connection's event loop, which needs time to send.
      if waitingCount % Self.postsBeforeYield == 0 { await Task.yield() }
      return
    }
    defer { self.posted.recordOutcome(count: 1, byteCount: byteCount) }
    _ = try await self.sendToService(destination, operation)
  }

  /// Waits until programs have received all posted messages. Sessions do this at their end.
  ///
  /// - Throws: the first error of a message since the last call, as for `Client.send`; `CancellationError`.
  public func flush() async throws { try await self.posted.flush() }

  private var origin: MessageOrigin { .outgoing(self.client.core.shared.trace) }

  func run() async {
    await withDiscardingTaskGroup { group in
      for await work in self.pendingWork {
        group.addTask {
          switch work {
          case .run(let stream): await self.run(stream)
          case .resend(let message): await self.resendUntilAccepted(message)
          }
        }
      }
    }
  }

  private func run(_ stream: MessageStream) async {
    try? await self.client.core.shared.monitor.watching(stream.connection) { await stream.run() }
    self.streams.withLock { state in
      state.openStreams = state.openStreams.filter { $0.value !== stream }
      state.runningStreams.removeAll { $0 === stream }
      state.forget(stream)
    }
  }

  func close() {
    let streams = self.streams.withLock { state in
      state.isClosed = true
      return state.runningStreams
    }
    self.workContinuation.finish()
    for stream in streams { stream.close() }
  }

  private func serviceStream(of destination: TargetService) -> ServiceStream? {
    self.streams.withLock { $0.serviceStream(of: destination) }.flatMap { $0.stream.isOver ? nil : $0 }
  }

  private func sendToService(
    _ destination: TargetService, _ operation: MessageStream.MessageRequest
  ) async throws -> MessagePayload? {
    if let place = self.serviceStream(of: destination) {
      do {
        return try await self.perform(operation, at: place)
      } catch let error as BlocktreeError where error.serviceMayHaveMoved {
        self.streams.withLock { $0.forget(destination, at: place.stream) }
      }
    }
    return try await self.client.callServiceHost(
      destination.service, destination.kind, destination.scope, timeout: self.client.sendTimeout(operation.patience),
      sharesStream: true
    ) { connection, directory, _ in
      let place = try self.serviceStream(of: destination.service, in: directory, on: connection)
      let answer = try await self.perform(operation, at: place)
      self.streams.withLock { $0.remember(place, of: destination) }
      return answer
    }
  }

  private func perform(_ operation: MessageStream.MessageRequest, at place: ServiceStream) async throws
    -> MessagePayload?
  {
    try await self.client.core.shared.monitor.watching(place.stream.connection) {
      try await place.stream.perform(operation, at: place.number)
    }
  }

  // MARK: Posted messages

  /// Handles the failure of a posted message.
  private func resendOrRecordFailure(_ message: PostedMessage, _ error: BlocktreeError) {
    guard error.serviceMayHaveMoved || error.reason == .mailboxFull else {
      return self.posted.recordOutcome(count: 1, byteCount: message.memoryByteCount, error)
    }
    self.posted.beginResending()
    if case .terminated = self.workContinuation.yield(.resend(message)) { self.endResending(message, .closed) }
  }

  /// Sends a message again until its program has room, the message expires, or the client's timeout is reached.
  private func resendUntilAccepted(_ message: PostedMessage) async {
    let start = ContinuousClock.now
    var backoff = Self.resendBackoff
    while true {
      do {
        _ = try await self.sendToService(message.destination, message.request)
        return self.endResending(message, nil)
      } catch {
        let failure = (try? BlocktreeError(thrown: error)) ?? .closed
        let isLate = self.client.timeout.map { ContinuousClock.now - start >= $0 } ?? false
        guard failure.reason == .mailboxFull, !isLate, (try? await backoff.sleep()) != nil,
          message.request.expiry.map({ $0 > .now }) ?? true
        else { return self.endResending(message, failure) }
      }
    }
  }

  private func endResending(_ message: PostedMessage, _ failure: BlocktreeError?) {
    self.posted.endResending()
    self.posted.recordOutcome(count: 1, byteCount: message.memoryByteCount, failure)
  }

  private func serviceStream(of service: String, in directory: String, on connection: NodeConnection) throws
    -> ServiceStream
  {
    let address = MessageStream.ServiceAddress(scope: directory, service: service)
    let (place, isNew) = try self.streams.withLock { state throws -> (ServiceStream, Bool) in
      guard !state.isClosed else { throw BlocktreeError.closed }
      if let known = state.openStreams[ObjectIdentifier(connection)], !known.isOver,
        let number = known.findOrAssignNumber(of: address)
      {
        return (ServiceStream(stream: known, number: number), false)
      }
      let new = MessageStream(connection, first: address, self.posted) { self.resendOrRecordFailure($0, $1) }
      state.openStreams[ObjectIdentifier(connection)] = new
      state.runningStreams.append(new)
      return (ServiceStream(stream: new, number: 1), true)
    }
    if isNew { self.workContinuation.yield(.run(place.stream)) }
    return place
  }
}

extension Client {
  /// Calls `body` with a session for messages. The session then ends. If `body` did not throw, the session first waits
  /// for posted messages.
  ///
  /// - Throws: the error of `body`, or of ``MessageSession/flush()``.
  public func withMessageSession<Result>(_ body: (MessageSession) async throws -> Result) async throws -> Result {
    let session = MessageSession(self)
    return try await withSession(run: { await session.run() }, close: { session.close() }) {
      let result = try await body(session)
      try await session.flush()
      return result
    }
  }
}

extension BlocktreeError {
  /// Whether the service may have moved to another process. A process that is stopping refuses messages without
  /// delivering them.
  fileprivate var serviceMayHaveMoved: Bool { self.reason == .noSuchService || self.reason == .notServing }
}
