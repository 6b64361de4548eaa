// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import NIOCore
internal import Trust

/// The stream on which a call is passed on towards an exposed server.
final class ProxyServerLeg: ProxyLeg, @unchecked Sendable {
  static let broken: CallStatus = CallStatus(RPCError(ProxyError.broken))

  let eventLoop: any EventLoop
  private let upstream: ProxyUpstream
  private let caller: ProxyCallerLeg
  private let budget: ReceiveBudget?
  private let callerWindowByteCountMax: Int
  private let reservation: SharedLimit.Reservation?
  private var hasPostedHead: Bool = false

  /// Lazy, because only the event loop of this leg may make its stream.
  private lazy var pipe: ProxyPipe = ProxyPipe(HTTP2Stream(self.upstream.connection.value), budget: self.budget)
  private var stream: HTTP2Stream { self.pipe.stream }

  init(
    _ upstream: ProxyUpstream, for caller: ProxyCallerLeg, budget: ReceiveBudget?, windowByteCountMax: Int,
    holding reservation: SharedLimit.Reservation?
  ) {
    self.eventLoop = upstream.connection.eventLoop
    self.upstream = upstream
    self.caller = caller
    self.budget = budget
    self.callerWindowByteCountMax = windowByteCountMax
    self.reservation = reservation
  }

  func handle(_ event: ProxyEvent) {
    if case .head(let fields) = event { return self.begin(fields) }
    guard self.pipe.peer != nil else { return }
    switch event {
    case .data(let bytes): if !self.pipe.send(bytes) { self.finish(.failed(CallStatus(.tooMuchUnreadData))) }
    case .sent(let byteCount): self.stream.openWindow(by: byteCount)
    case .requestEnded: self.stream.sendEnd()
    case .failed:
      self.pipe.peer = nil
      self.finish(event)
    case .head, .answerEnded: break
    }
  }

  private func begin(_ fields: OutgoingHeaders) {
    self.pipe.peer = self.caller
    self.stream.window.limitGrowth(to: self.callerWindowByteCountMax, within: self.budget)
    guard self.stream.connection.streamCount < ProxyLimits.callsPerServerMax, self.stream.sendRequest(fields) else {
      return self.finish(.failed(Self.broken))
    }
    self.stream.owningCall = self
  }

  private func finish(_ event: ProxyEvent) {
    self.pipe.disconnect(with: event)
    if self.stream.isOpen { self.stream.abandon() }
    self.pipe.releaseSentBytes()
  }

  func streamChanged() {
    let stream = self.stream
    let bytes = stream.takeUnparsed()
    guard self.pipe.peer != nil else { return }
    if let refusal = stream.refusal { return self.finish(.failed(CallStatus(refusal))) }
    if stream.hasHead, !self.hasPostedHead {
      if stream.hasReceivedAll, bytes.isEmpty, stream.trailers == nil { return self.finish(Self.end(stream.head)) }
      self.hasPostedHead = true
      self.pipe.post(.head(stream.head.unparsed))
    }
    if !bytes.isEmpty { self.pipe.post(.data(bytes)) }
    guard stream.hasReceivedAll || !stream.isOpen else { return }
    self.finish(Self.end(stream.hasReceivedAll ? stream.trailers : nil))
  }

  private static func end(_ lastFields: ReceivedHeaders?) -> ProxyEvent {
    guard let lastFields, let end = CallStatus(lastFields) else { return .failed(self.broken) }
    return .answerEnded(lastFields.unparsed, end.status.code)
  }

  func streamBecameWritable() { self.pipe.releaseSentBytes() }
}
