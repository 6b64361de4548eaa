// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import NIOCore
internal import Trust

/// The stream on which a call arrives that is passed on: in a process, and in an exposing program.
final class ProxyCallerLeg: ProxyLeg, @unchecked Sendable {
  let eventLoop: any EventLoop
  private let pipe: ProxyPipe
  private let router: (any ProxyRouter)?
  /// Nil in an exposing program.
  private let answerMetadata: Metadata?
  private var deadline: (time: NIODeadline, timer: Scheduled<Void>)?
  private var hasPostedEnd: Bool = false
  private var isFinished: Bool = false

  private var stream: HTTP2Stream { self.pipe.stream }

  /// Takes over a stream. Its request waits until it is forwarded.
  ///
  /// - Parameter hooks: nil in an exposing program, which leaves deadlines and error statuses to the process.
  init(_ stream: HTTP2Stream, on eventLoop: any EventLoop, budget: ReceiveBudget? = nil, hooks: ServerCallHooks? = nil)
  {
    self.eventLoop = eventLoop
    self.pipe = ProxyPipe(stream, budget: budget)
    self.router = hooks?.proxyRouter
    self.answerMetadata = hooks?.answerMetadata
    stream.owningCall = self
    self.router?.callBegan()
    guard let timeout = stream.head.timeout else { return }
    let time = eventLoop.now + TimeAmount(timeout)
    self.deadline = (time, eventLoop.scheduleTask(deadline: time) { self.fail(Self.pastDeadline) })
  }

  private static let pastDeadline: CallStatus = CallStatus(
    Status(code: .deadlineExceeded, message: "The deadline of the call has passed."))

  /// Passes the request of a caller on.
  func forward(along route: ProxyRoute) {
    let timeout = self.deadline.map { Duration($0.time - self.eventLoop.now) }
    do throws(MessageRefusal) {
      let head = try ProxyHeaders.request(self.stream.head, from: route.caller, timeout: timeout)
      self.forward(head, to: route.upstream, holding: route.reservation)
    } catch {
      self.fail(CallStatus(error))
    }
  }

  func forward(
    _ head: OutgoingHeaders, to upstream: ProxyUpstream, holding reservation: SharedLimit.Reservation? = nil
  ) {
    guard !self.isFinished, self.stream.refusal == nil else { return }
    self.pipe.peer = ProxyServerLeg(
      upstream, for: self, budget: self.pipe.budget,
      windowByteCountMax: self.stream.connection.limits.streamWindowByteCountMax, holding: reservation)
    self.pipe.post(.head(head))
    self.streamChanged()
  }

  /// Cancels the server's call, and ends the answer after the bytes that have arrived.
  func fail(_ status: CallStatus) {
    guard !self.isFinished else { return }
    self.pipe.disconnect(with: .failed(status))
    self.finish(status.status.code)
    if let answerMetadata { return self.stream.sendStatus(status, answerMetadata) }
    if self.stream.hasSentHead { self.stream.sendEnd() } else { self.stream.reset(.cancelled) }
  }

  private func finish(_ code: Status.Code) {
    self.isFinished = true
    self.pipe.peer = nil
    self.deadline.take()?.timer.cancel()
    self.router?.callEnded(code)
  }

  func handle(_ event: ProxyEvent) {
    guard !self.isFinished else { return }
    switch event {
    case .head(let fields): self.stream.sendHead(self.beginningAnswer(fields))
    case .data(let bytes): if !self.pipe.send(bytes) { self.fail(CallStatus(.tooMuchUnreadData)) }
    case .sent(let byteCount): self.stream.openWindow(by: byteCount)
    case .answerEnded(let fields, let code):
      self.finish(code)
      self.stream.sendEnd(self.stream.hasSentHead ? fields : self.beginningAnswer(fields))
    case .failed(let status):
      // Servers reset a stream at its deadline, and a busy event loop can read that before it runs the timer.
      let isLate = self.deadline.map { $0.time <= self.eventLoop.now } ?? false
      self.fail(isLate ? Self.pastDeadline : status)
    case .requestEnded: break
    }
  }

  private func beginningAnswer(_ fields: OutgoingHeaders) -> OutgoingHeaders {
    var fields = fields
    if let answerMetadata { fields.add(answerMetadata) }
    return fields
  }

  func streamChanged() {
    guard self.stream.isOpen else {
      self.fail(CallStatus(Status(code: .cancelled, message: "")))
      return self.pipe.releaseSentBytes()
    }
    if let refusal = self.stream.refusal { return self.fail(CallStatus(refusal)) }
    guard self.pipe.peer != nil || self.isFinished else { return }
    let bytes = self.stream.takeUnparsed()
    if !bytes.isEmpty { self.pipe.post(.data(bytes)) }
    guard self.stream.hasReceivedAll, !self.hasPostedEnd else { return }
    self.hasPostedEnd = true
    self.pipe.post(.requestEnded)
  }

  func streamBecameWritable() { self.pipe.releaseSentBytes() }
}
