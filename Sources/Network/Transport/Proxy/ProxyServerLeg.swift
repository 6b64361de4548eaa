// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import NIOCore

/// One attempt to pass a call on towards an exposed server. Only this type decides that a call has not begun.
final class ProxyServerLeg: ProxyLeg, @unchecked Sendable {
  static let broken: CallStatus = CallStatus(RPCError(ProxyError.broken))
  private static let processLost: CallStatus = CallStatus(
    Status(
      code: .unavailable, message: "The connection to the node has ended. The server may have handled the call."))
  private static let undecodable: CallStatus = CallStatus(
    Status(code: .resourceExhausted, message: "The server's status or metadata are malformed."))
  private static let otherCallUndecodable: CallStatus = CallStatus(
    Status(
      code: .unavailable,
      message: "The connection to the server has ended, because the status or metadata of another call were "
        + "malformed. The server may have handled this call."))

  let eventLoop: any EventLoop
  private let route: ProxyRoute
  private let caller: ProxyCallerLeg
  private let budget: ReceiveBudget?
  private let callerWindowByteCountMax: Int
  private var hasPostedHead: Bool = false

  /// Lazy, because only the event loop of this leg may make its stream.
  private lazy var pipe: ProxyPipe = ProxyPipe(
    HTTP2Stream(self.route.upstream.connection.value, hop: self.caller.hop), budget: self.budget)
  private var stream: HTTP2Stream { self.pipe.stream }

  init(_ route: ProxyRoute, for caller: ProxyCallerLeg, budget: ReceiveBudget?, windowByteCountMax: Int) {
    self.eventLoop = route.upstream.connection.eventLoop
    self.route = route
    self.caller = caller
    self.budget = budget
    self.callerWindowByteCountMax = windowByteCountMax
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
    case .head, .answerEnded, .reset, .notBegun: break
    }
  }

  private func begin(_ fields: OutgoingHeaders) {
    self.pipe.peer = self.caller
    self.stream.window.limitGrowth(to: self.callerWindowByteCountMax, within: self.budget)
    guard self.stream.connection.streamCount < ProxyLimits.callsPerServerMax, self.stream.sendRequest(fields) else {
      return self.finish(self.notBegun())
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
    if let refusal = stream.refusal {
      return self.finish(self.caller.hop == .exposing ? .reset(CallStatus(refusal)) : .failed(CallStatus(refusal)))
    }
    if stream.hasHead, !self.hasPostedHead {
      if stream.hasReceivedAll, bytes.isEmpty, stream.trailers == nil { return self.finish(self.endWithoutAnswer()) }
      self.hasPostedHead = true
      self.pipe.post(.head(stream.head.unparsed))
    }
    if !bytes.isEmpty { self.pipe.post(.data(bytes)) }
    if stream.hasReceivedAll { return self.finish(Self.end(stream.trailers)) }
    if let code = stream.endCode { self.finish(self.endWithoutStatus(code)) }
  }

  private func notBegun(_ error: RPCError? = nil) -> ProxyEvent {
    .notBegun(ProxyRefusal(upstream: self.route.upstream, error: error, time: .now))
  }

  /// Only the reasons of a process are proofs. It removes ours from the status of a server.
  private func endWithoutAnswer() -> ProxyEvent {
    guard self.caller.hop == .entrance, let error = CallStatus(self.stream.head)?.error,
      ProxyError.provesNotBegun(error)
    else { return Self.end(self.stream.head) }
    return self.notBegun(error)
  }

  private func endWithoutStatus(_ code: UInt32) -> ProxyEvent {
    if self.stream.isUnprocessed { return self.notBegun() }
    // A process sends a status when it has lost a server.
    if self.caller.hop == .entrance { return .failed(Self.processLost) }
    if self.caller.hop == .exposing, let id = self.stream.connection.undecodableStreamID {
      return .reset(id == self.stream.id ? Self.undecodable : Self.otherCallUndecodable)
    }
    // An exposing program resets a stream when it has lost its server.
    guard self.caller.hop == .exposing, !self.stream.connection.isClosed else { return .failed(Self.broken) }
    return .reset(CallStatus(serverResetCode: code))
  }

  private static func end(_ lastFields: ReceivedHeaders?) -> ProxyEvent {
    guard let lastFields, let end = CallStatus(lastFields) else { return .failed(self.broken) }
    return .answerEnded(lastFields.unparsed, end.status.code)
  }

  func streamBecameWritable() { self.pipe.releaseSentBytes() }
}
