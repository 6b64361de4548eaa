// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
internal import NIOCore

/// Makes calls over one open connection.
package final class NodeClientTransport: ClientTransport {
  package typealias Bytes = [UInt8]

  let channel: any Channel
  private let httpAuthority: String
  private let requiresLeader: Bool
  fileprivate let failedRequestStatus: Status?
  let connection: NIOLoopBound<HTTP2Connection>
  let peerStreamLimit: PeerStreamLimit
  private let deadlines: NIOLoopBound<CallDeadlines>

  /// Must be called on the event loop of the channel.
  ///
  /// - Parameters:
  ///   - authority: names the server in calls.
  ///   - followsLeader: whether only the leader of a cluster should perform the calls; see ``LeaderOnlyHeader``.
  ///   - failedRequestStatus: ends a call whose producer of requests throws; nil for the status of a lost stream.
  ///   - transferProgress: returns the progress of the connection.
  init(
    _ connection: HTTP2Connection, _ channel: any Channel, authority: String, followsLeader: Bool = false,
    failedRequestStatus: Status? = nil,
    transferProgress: @escaping () -> ConnectionProgress = { ConnectionProgress() }
  ) {
    self.channel = channel
    self.httpAuthority = authority
    self.requiresLeader = followsLeader
    self.failedRequestStatus = failedRequestStatus
    self.connection = NIOLoopBound(connection, eventLoop: channel.eventLoop)
    self.peerStreamLimit = connection.peerStreamLimit
    self.deadlines = NIOLoopBound(CallDeadlines(on: channel.eventLoop, transferProgress), eventLoop: channel.eventLoop)
  }

  package var retryThrottle: RetryThrottle? { nil }

  /// Waits until the connection has closed. Calls can be made without calling this first, because the connection is
  /// open already. Cancelling the task closes the connection at once.
  package func connect() async throws {
    await withTaskCancellationHandler {
      try? await self.channel.closeFuture.get()
    } onCancel: {
      self.channel.close(promise: nil)
    }
  }

  /// Refuses new calls. The connection closes when the running calls have ended.
  package func beginGracefulShutdown() {
    let eventLoop = self.channel.eventLoop
    let connection = self.connection
    if eventLoop.inEventLoop { connection.value.end() } else { eventLoop.execute { connection.value.end() } }
  }

  package func config(forMethod descriptor: MethodDescriptor) -> MethodConfig? { nil }

  package func withStream<Result: Sendable>(
    descriptor: MethodDescriptor, options: CallOptions,
    _ body: @concurrent (RPCStream<Inbound, Outbound>, ClientContext) async throws -> Result
  ) async throws -> Result {
    let access = try await self.makeStream()
    let (timeout, deadlines) = (CallDeadlines.timeout, self.deadlines)
    if let timeout { access.execute { deadlines.value.add($0, timeout) } }
    defer {
      access.execute { stream in
        if timeout != nil { deadlines.value.remove(stream) }
        // A call that has ended has nothing to cancel.
        if stream.isOpen { stream.reset(.cancelled) }
      }
    }
    let outbound = RequestPartWriter(access: access, method: descriptor, transport: self)
    return try await body(
      RPCStream(
        descriptor: descriptor, inbound: RPCAsyncSequence(wrapping: ResponsePartReader(access: access)),
        outbound: Outbound(wrapping: outbound)), self.context(descriptor))
  }

  func context(_ method: MethodDescriptor) -> ClientContext {
    ClientContext(
      descriptor: method, remotePeer: "\(self.channel.remoteAddress, default: "unknown")",
      localPeer: "\(self.channel.localAddress, default: "unknown")")
  }

  /// - Throws: `RPCError` when the connection takes no new calls.
  func makeStream() async throws -> ThreadSafeStream {
    let eventLoop = self.channel.eventLoop
    let connection = self.connection
    if eventLoop.inEventLoop { return try connection.value.makeStream(on: eventLoop) }
    return try await eventLoop.submit { try connection.value.makeStream(on: eventLoop) }.get()
  }

  func requestHeaders(_ method: MethodDescriptor, _ metadata: Metadata) -> OutgoingHeaders {
    var fields = OutgoingHeaders.request(method, authority: self.httpAuthority, metadata)
    if self.requiresLeader { fields.add(LeaderOnlyHeader.name, LeaderOnlyHeader.value) }
    return fields
  }
}

extension HTTP2Connection {
  fileprivate func makeStream(on eventLoop: any EventLoop) throws -> ThreadSafeStream {
    guard self.canBeginCalls else { throw CallStatus.notBegunError }
    return ThreadSafeStream(HTTP2Stream(self), on: eventLoop)
  }
}

/// Writes the request of a call made by a task.
private struct RequestPartWriter: ClosableRPCWriterProtocol {
  typealias Element = RPCRequestPart<[UInt8]>

  let access: ThreadSafeStream
  let method: MethodDescriptor
  let transport: NodeClientTransport

  func write(_ part: Element) async throws {
    try await self.access.write { stream in
      switch part {
      case .metadata(let metadata):
        guard stream.sendRequest(self.transport.requestHeaders(self.method, metadata)) else {
          throw CallStatus.notBegunError
        }
      case .message(let message):
        guard stream.canSend else { throw RPCError(code: .cancelled, message: "The node has ended the call.") }
        stream.send(message)
      }
    }
  }

  func write(contentsOf parts: some Sequence<Element>) async throws {
    for part in parts { try await self.write(part) }
  }

  func finish() async { self.access.execute { $0.sendEnd() } }

  func finish(throwing error: any Error) async {
    self.access.execute { stream in
      guard let status = self.transport.failedRequestStatus, stream.hasSentHead, stream.finalStatus == nil else {
        return stream.reset(.cancelled)
      }
      stream.cancelWithStatus(status)
    }
  }
}

/// Reads the answer to a call made by a task.
private struct ResponsePartReader: AsyncSequence, Sendable {
  typealias Element = RPCResponsePart<[UInt8]>

  let access: ThreadSafeStream

  func makeAsyncIterator() -> AsyncIterator { AsyncIterator(access: self.access) }

  struct AsyncIterator: AsyncIteratorProtocol {
    fileprivate let access: ThreadSafeStream
    private var hasHead = false
    private var isOver = false

    fileprivate init(access: ThreadSafeStream) { self.access = access }

    mutating func next() async throws -> Element? { try await self.next(isolation: nil) }

    mutating func next(isolation actor: isolated (any Actor)?) async throws(any Error) -> Element? {
      if self.isOver { return nil }
      let hasHead = self.hasHead
      let part: Element?
      do {
        part = try await self.access.read { $0.popAnswerPart(hasHead: hasHead) }
      } catch is CancellationError {
        throw RPCError(code: .cancelled, message: "The call was cancelled.")
      }
      self.hasHead = true
      if case .status? = part { self.isOver = true }
      return part
    }
  }
}

extension HTTP2Stream {
  /// Takes the next part of an answer.
  fileprivate func popAnswerPart(hasHead: Bool) -> ThreadSafeStream.ReadResult<RPCResponsePart<[UInt8]>> {
    if self.hasHead, !hasHead {
      if let end = CallStatus(self.head) { return .part(.status(end.status, end.metadata)) }
      return .part(.metadata(self.head.metadata))
    }
    if let message = self.popMessage() { return .part(.message(message)) }
    guard let end = self.finalStatus else { return .nothing(changeCount: self.waiters.changeCount) }
    return .part(.status(end.status, end.metadata))
  }

  /// The status with which the call has ended; nil while it continues. Received messages may still be waiting to be
  /// taken.
  var finalStatus: CallStatus? {
    if let localEndStatus { return CallStatus(localEndStatus) }
    if let refusal { return CallStatus(refusal) }
    if let end = CallStatus(self.trailers ?? self.head) { return end }
    return self.endCode.map { CallStatus(endCode: $0) }
  }
}
