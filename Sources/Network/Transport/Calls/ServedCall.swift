// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import NIOCore
internal import Trust

/// A call that this server handles, from the first fields to the status. Belongs to the event loop of the connection.
final class ServedCall: HTTP2Call {
  let stream: HTTP2Stream
  /// Nil unless this is a direct call.
  private let port: StreamPort?
  /// Tells the handler that the call has ended, or must end soon.
  private var cancellation: ServerContext.RPCCancellationHandle?
  private var isCancelled = false
  private var isDraining: Bool = false
  private var deadline: Scheduled<Void>?
  private(set) var isPastDeadline = false
  /// Notified of the end of the call, then set to nil, so that it is notified only once.
  private var observer: (any CallObserver)?
  let method: MethodDescriptor
  let abandonment: CallAbandonment = CallAbandonment()
  /// Serves a call that takes one message, once the whole request has arrived.
  private var serveCompleteRequest: (() -> Void)?
  /// Begins every answer, also a refusal of the request's bytes.
  private let answerMetadata: Metadata
  let start = ContinuousClock.now
  /// False for a handler that cannot tell a shutdown from its caller's cancellation.
  var learnsOfDraining: Bool = true
  /// Nil for a call that never waits.
  private(set) var turn: CallTurn?

  init(
    _ stream: HTTP2Stream, _ method: MethodDescriptor, port: StreamPort?, observer: (any CallObserver)?,
    answerMetadata: Metadata = [:], on eventLoop: any EventLoop
  ) {
    self.stream = stream
    self.answerMetadata = answerMetadata
    self.method = method
    self.port = port
    self.observer = observer
    observer?.callBegan()
    if let timeout = stream.head.timeout {
      self.deadline = eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(timeout)) {
        self.isPastDeadline = true
        self.abandon()
      }
    }
  }

  /// Makes the call wait while its event loop is busy, and so each message of a session.
  func takeTurns(as caller: Caller) {
    self.turn = CallTurn(principal: caller.credential?.actingPath, abandonment: self.abandonment)
    self.port?.turn = self.turn
  }

  /// Called when the handler has begun.
  func handlerBegan(_ cancellation: ServerContext.RPCCancellationHandle) {
    self.cancellation = cancellation
    if self.isCancelled { cancellation.cancel() }
  }

  /// Called when the handler has returned, with or without a status, or will never run.
  func handlerEnded() {
    self.deadline?.cancel()
    self.deadline = nil
    self.cancellation = nil
    self.observer.take()?.callEnded(self.method, .cancelled, since: self.start)
  }

  func statusSent(_ status: Status) { self.observer.take()?.callEnded(self.method, status.code, since: self.start) }

  private func abandon() {
    // A stopping server finishes the work that it has accepted, even after it has closed the connection.
    if !self.isDraining { self.abandonment.abandon() }
    self.cancel()
  }

  private func cancel() {
    self.isCancelled = true
    self.cancellation?.cancel()
  }

  func streamChanged() {
    if let refusal = self.stream.refusal, self.stream.isOpen {
      self.stream.sendStatus(CallStatus(refusal), self.answerMetadata)
    }
    if self.stream.refusal != nil || !self.stream.isOpen {
      self.abandon()
      self.port?.closed()
      // No handler will run. The closure refers to this call, and would keep it and its connection in memory.
      if self.serveCompleteRequest.take() != nil { self.handlerEnded() }
    }
    self.port?.deliver()
    guard self.serveCompleteRequest != nil, self.stream.hasReceivedAll, self.stream.canSend else { return }
    if self.stream.prepareNextMessage() { self.serveCompleteRequest.take()?() }
  }

  /// - Parameter serve: called once, when the whole request has arrived.
  func whenRequestComplete(_ serve: @escaping () -> Void) { self.serveCompleteRequest = serve }

  func streamBecameWritable() { self.port?.writabilityChanged() }

  func connectionBeganDraining() {
    self.isDraining = true
    if self.learnsOfDraining { self.cancel() }
  }
}

extension HTTP2Stream {
  /// Ends an answer.
  ///
  /// - Parameter metadata: added if the answer has not begun yet.
  func sendStatus(_ end: CallStatus, _ metadata: Metadata = [:]) {
    guard self.canSend else { return }
    var end = end
    // The handler was cancelled, and cannot tell this from a shutdown. Its status would invite a retry.
    if self.owningCall?.isPastDeadline == true, [.unavailable, .cancelled].contains(end.status.code) {
      end = CallStatus(Status(code: .deadlineExceeded, message: "The deadline of the call has passed."))
    }
    // The handler can end first, and knows only that its request broke off.
    if let refusal = self.refusal, case .failedCheck = refusal { end = CallStatus(refusal) }
    if !self.hasSentHead { end.metadata.add(contentsOf: metadata) }
    self.sendEnd(.end(end.status, end.metadata, isTrailersOnly: !self.hasSentHead))
    self.owningCall?.statusSent(end.status)
  }
}

/// The request as its handler reads it: the metadata, then the messages. It can be read once.
struct RequestPartReader: AsyncSequence, Sendable {
  typealias Element = RPCRequestPart<[UInt8]>

  let metadata: Metadata
  /// Nil for a direct call, whose messages are not read here.
  let streamUnlessDirect: ThreadSafeStream?

  func makeAsyncIterator() -> AsyncIterator { AsyncIterator(metadata: self.metadata, access: self.streamUnlessDirect) }

  struct AsyncIterator: AsyncIteratorProtocol {
    fileprivate var metadata: Metadata?
    fileprivate let access: ThreadSafeStream?

    mutating func next() async throws -> Element? { try await self.next(isolation: nil) }

    mutating func next(isolation actor: isolated (any Actor)?) async throws(any Error) -> Element? {
      if let metadata = self.metadata.take() { return .metadata(metadata) }
      return try await self.access?.nextRequestMessage().map { .message($0) }
    }
  }
}

extension ThreadSafeStream {
  /// Nil at the end of the request.
  func nextRequestMessage() async throws -> [UInt8]? {
    try await self.read { stream in
      if let message = stream.popMessage() { return .part(message) }
      if let refusal = stream.refusal { throw RPCError(refusal.status) }
      if stream.hasReceivedAll { return .end }
      guard stream.isOpen else { throw RPCError(code: .unavailable, message: "The client has ended the call.") }
      return .nothing(changeCount: stream.waiters.changeCount)
    }
  }
}

/// The answer to a call, as its handler writes it.
struct ResponsePartWriter: ClosableRPCWriterProtocol {
  typealias Element = RPCResponsePart<[UInt8]>

  let access: ThreadSafeStream
  /// Metadata that begins every answer.
  let metadata: Metadata
  let callerCheck: CallerCheck?

  private func refusal(of part: Element) -> RPCError? {
    switch part {
    case .metadata: nil
    case .message: self.callerCheck?.refusalOfAnswer()
    case .status(let status, _):
      status.code == .ok ? self.callerCheck?.refusalOfAnswer() : self.callerCheck?.refusalOfFailure()
    }
  }

  func write(_ part: Element) async throws {
    if let refusal = self.refusal(of: part) {
      self.access.execute { $0.sendStatus(CallStatus(refusal), self.metadata) }
      throw refusal
    }
    try await self.access.write { stream in
      guard stream.canSend else { throw RPCError(code: .unavailable, message: "The call has ended.") }
      switch part {
      case .metadata(var metadata):
        if !self.metadata.isEmpty { metadata.add(contentsOf: self.metadata) }
        stream.sendHead(.answer(metadata))
      case .message(let message): stream.send(message)
      case .status(let status, let metadata): stream.sendStatus(CallStatus(status, metadata), self.metadata)
      }
    }
  }

  func write(contentsOf parts: some Sequence<Element>) async throws {
    for part in parts { try await self.write(part) }
  }

  /// Ends the call with an error if the handler has written no status.
  func finish() async {
    self.access.execute { stream in
      stream.sendStatus(CallStatus(RPCError(code: .unknown, message: "The call has no status.")), self.metadata)
    }
  }

  func finish(throwing error: any Error) async { await self.finish() }
}
