// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import NIOCore

/// The stream on which a call arrives that is passed on. It makes one attempt after the other, for as long as each has
/// provably not begun.
final class ProxyCallerLeg: ProxyLeg, @unchecked Sendable {
  private static let pastDeadline: CallStatus = CallStatus(
    Status(code: .deadlineExceeded, message: "The deadline of the call has passed."))

  let eventLoop: any EventLoop
  let hop: ProxyHop
  private let pipe: ProxyPipe
  private let source: any ProxyUpstreamSource
  private let router: (any ProxyRouter)?
  private let answerMetadata: Metadata
  private let head: OutgoingHeaders
  private let start: NIODeadline
  private let deadline: NIODeadline?
  private var deadlineTimer: Scheduled<Void>?
  private var kept: KeptRequest
  private var refusals: [ProxyRefusal] = []
  private var search: Task<Void, Never>?
  private var hasPostedEnd: Bool = false
  private var isFinished: Bool = false

  private var stream: HTTP2Stream { self.pipe.stream }

  private var timeLeft: Duration? { self.deadline.map { Duration($0 - self.eventLoop.now) } }

  /// Servers reset a stream at its deadline, and a busy event loop can read that before it runs the timer.
  private var isLate: Bool { self.deadline.map { $0 <= self.eventLoop.now } ?? false }

  /// - Parameters:
  ///   - head: the fields to send in place of the received ones.
  ///   - router: counts the call, in a process.
  init(
    _ stream: HTTP2Stream, on eventLoop: any EventLoop, as hop: ProxyHop, source: any ProxyUpstreamSource,
    head: OutgoingHeaders? = nil, budget: ReceiveBudget? = nil, router: (any ProxyRouter)? = nil,
    answerMetadata: Metadata = [:]
  ) {
    let now: NIODeadline = eventLoop.now
    self.eventLoop = eventLoop
    self.hop = hop
    self.pipe = ProxyPipe(stream, budget: budget)
    self.source = source
    self.router = router
    self.answerMetadata = answerMetadata
    self.head = head ?? stream.head.unparsed
    self.start = now
    self.deadline = stream.head.timeout.map { now + TimeAmount($0) }
    self.kept = KeptRequest(within: budget ?? stream.connection.growthBudget)
  }

  /// Takes over the stream.
  func begin() {
    self.stream.owningCall = self
    self.stream.openFullWindow()
    self.router?.callBegan()
    if let deadline, self.hop != .exposing {
      self.deadlineTimer = self.eventLoop.scheduleTask(deadline: deadline) { self.fail(Self.pastDeadline) }
    }
    self.findRoute()
  }

  // MARK: Attempts

  private func findRoute() {
    guard !self.isFinished else { return }
    if let route = self.source.knownRoute(after: self.refusals) { return self.attempt(route) }
    self.search = self.source.startSearch(on: EventLoopExecutor(self.eventLoop)) { [refusals, timeLeft] in
      do {
        let route: ProxyRoute = try await self.source.route(after: refusals, within: timeLeft)
        self.eventLoop.execute { self.attempt(route) }
      } catch {
        self.eventLoop.execute { self.giveUp(error) }
      }
    }
  }

  private func attempt(_ route: ProxyRoute) {
    self.search = nil
    guard !self.isFinished, self.stream.refusal == nil, let pieces = self.kept.pieces else { return }
    var head: OutgoingHeaders = self.head
    if let caller = route.caller {
      do { head = try ProxyHeaders.request(self.stream.head, from: caller) } catch {
        return self.fail(CallStatus(error))
      }
    }
    if let timeLeft { head.add("grpc-timeout", GRPCTimeout.text(timeLeft)) }
    self.pipe.peer = ProxyServerLeg(
      route, for: self, budget: self.pipe.budget,
      windowByteCountMax: self.stream.connection.limits.streamWindowByteCountMax)
    self.hasPostedEnd = false
    self.kept.beginAttempt()
    self.pipe.post(.head(head))
    for piece in pieces { self.pipe.post(.data(piece)) }
    self.streamChanged()
  }

  private func retry(after refusal: ProxyRefusal) {
    self.pipe.peer = nil
    self.refusals.append(refusal)
    if self.isLate { return self.fail(Self.pastDeadline) }
    guard self.kept.pieces != nil, self.refusals.count < ProxyLimits.attemptCountMax else {
      return self.giveUp(ProxyError.refused)
    }
    // Not at once: the refused attempt may still be posting its bytes, which must not reach the next one.
    self.eventLoop.execute { self.findRoute() }
  }

  // MARK: The end

  /// Ends a call that has not begun, so that the hop before this one can try elsewhere.
  private func giveUp(_ error: any Error) {
    guard !self.isFinished else { return }
    guard self.hop == .exposing else {
      let known: RPCError? = error as? RPCError ?? (error as? any RPCErrorConvertible).map { RPCError($0) }
      return self.fail(CallStatus(known ?? RPCError(code: .unavailable, message: ReadableErrorText.of(error))))
    }
    self.finish(.unavailable)
    self.stream.reset(.refusedStream)
  }

  /// Cancels the server's call, and ends the answer after the bytes that have arrived.
  private func fail(_ status: CallStatus) {
    guard !self.isFinished else { return }
    self.pipe.disconnect(with: .failed(status))
    self.finish(status.status.code)
    guard self.hop == .exposing else { return self.stream.sendStatus(status, self.answerMetadata) }
    if self.stream.hasSentHead { self.stream.sendEnd() } else { self.stream.reset(.cancelled) }
  }

  private func finish(_ code: Status.Code) {
    self.isFinished = true
    self.pipe.peer = nil
    self.kept.drop()
    self.deadlineTimer.take()?.cancel()
    self.search.take()?.cancel()
    guard let router, let target = self.stream.head.proxyTarget else { return }
    router.callEnded(code, to: target, after: Duration(self.eventLoop.now - self.start))
  }

  // MARK: Events

  func handle(_ event: ProxyEvent) {
    guard !self.isFinished else { return }
    switch event {
    case .head(let fields):
      self.kept.drop()
      self.refusals = []
      self.stream.sendHead(self.beginningAnswer(fields))
    case .data(let bytes): if !self.pipe.send(bytes) { self.fail(CallStatus(.tooMuchUnreadData)) }
    case .sent(let byteCount): self.stream.openWindow(by: self.kept.credit(forSent: byteCount))
    case .answerEnded(let fields, let code):
      self.finish(code)
      self.stream.sendEnd(self.stream.hasSentHead ? fields : self.beginningAnswer(fields))
    case .failed(let status): self.fail(self.isLate ? Self.pastDeadline : status)
    case .reset(let status):
      self.finish(status.status.code)
      self.stream.sendStatus(self.isLate ? Self.pastDeadline : status, self.answerMetadata)
    case .notBegun(let refusal): self.retry(after: refusal)
    case .requestEnded: break
    }
  }

  private func beginningAnswer(_ fields: OutgoingHeaders) -> OutgoingHeaders {
    var fields = fields
    if !self.answerMetadata.isEmpty { fields.add(self.answerMetadata) }
    return fields
  }

  func streamChanged() {
    guard self.stream.isOpen else {
      if !self.isFinished { self.fail(CallStatus(Status(code: .cancelled, message: ""))) }
      return self.pipe.releaseSentBytes()
    }
    if let refusal = self.stream.refusal { return self.fail(CallStatus(refusal)) }
    guard self.pipe.peer != nil || self.isFinished else { return }
    let bytes = self.stream.takeUnparsed()
    if !bytes.isEmpty {
      self.kept.append(bytes)
      self.pipe.post(.data(bytes))
    }
    guard self.stream.hasReceivedAll, !self.hasPostedEnd else { return }
    self.hasPostedEnd = true
    self.pipe.post(.requestEnded)
  }

  func streamBecameWritable() { self.pipe.releaseSentBytes() }
}
