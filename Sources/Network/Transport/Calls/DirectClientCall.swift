// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import NIOCore

/// A call that this process makes and whose messages a ``StreamReceiver`` handles. Belongs to the event loop of the
/// connection.
final class DirectClientCall: HTTP2Call {
  let port: StreamPort
  private let stream: HTTP2Stream
  /// The metadata of the answer, or the error with which the process refused the call.
  private let initialMetadata: Promise<Metadata>
  private let end: Promise<CallStatus>

  init(_ stream: HTTP2Stream, on eventLoop: any EventLoop, _ acceptance: Promise<Metadata>, _ end: Promise<CallStatus>)
  {
    self.stream = stream
    self.port = StreamPort(stream, on: eventLoop)
    self.initialMetadata = acceptance
    self.end = end
    // This closure keeps the call alive until the receiver has taken all messages: the stream may end before.
    // `finishCall` removes it.
    self.port.onDelivery = { self.endOnFailureOrDelivery() }
  }

  func streamChanged() {
    if self.stream.hasHead {
      if let end = CallStatus(self.stream.head) { return self.finishCall(end) }
      self.initialMetadata.settle(.success(self.stream.head.metadata))
    }
    self.port.deliver()
    self.endOnFailureOrDelivery()
  }

  /// Called when the interceptors have accepted the answer.
  func interceptorsAcceptedAnswer() {
    self.port.interceptorsAcceptedAnswer()
    self.endOnFailureOrDelivery()
  }

  /// Releases the receiver of a call that was never sent.
  func releaseUnsent() {
    self.port.onDelivery = nil
    self.port.closed()
  }

  func streamBecameWritable() { self.port.writabilityChanged() }

  /// Ends the call: at once after a failure, otherwise when the receiver has taken all messages.
  private func endOnFailureOrDelivery() {
    guard let end = self.stream.finalStatus else { return }
    // Deliver the messages that came before a success first.
    if end.status.code != .ok || self.stream.messages.isEmpty { self.finishCall(end) }
  }

  private func finishCall(_ end: CallStatus) {
    self.initialMetadata.settle(end.error.map { .failure($0) } ?? .success([:]))
    self.end.settle(.success(end))
    self.port.onDelivery = nil
    if end.status.code != .ok { self.port.closed() }
  }
}

extension NodeClientTransport {
  /// Makes a call whose messages are handled on the event loop of the connection. Returns when the call has succeeded.
  ///
  /// - Parameters:
  ///   - interceptors: see how the call begins, and may refuse the answer. They see no messages.
  ///   - make: makes the receiver of the messages; called on the event loop when the call begins.
  /// - Throws: the error with which the receiver finishes; `RPCError` when the process refuses or ends the call;
  ///   `CancellationError`.
  func makeDirectCall(
    _ method: MethodDescriptor, _ interceptors: [any ClientInterceptor],
    _ make: @escaping @Sendable (StreamPort) -> any StreamReceiver
  ) async throws {
    let (begun, ended) = (Promise<BegunCall>(), Promise<CallStatus>())
    async let beginning: Void = self.beginDirectCall(method, interceptors, make, begun, ended)
    do {
      let call = try await begun.value
      defer {
        call.access.execute {
          if $0.isOpen { $0.reset(.cancelled) }
          call.call.value.port.closed()
        }
      }
      do {
        try await call.direct.waitUntilFinished()
        call.access.execute { $0.sendEnd() }
      } catch is ConnectionError {
        // Ignore this error. The status of the call says why it has ended.
      }
      try await beginning
      let end = try await ended.value
      if let error = end.error { throw error }
    } catch {
      _ = try? await beginning
      throw error
    }
  }

  private struct BegunCall: Sendable {
    let access: ThreadSafeStream
    let call: NIOLoopBound<DirectClientCall>
    let direct: DirectStream
  }

  /// Returns when the process has accepted the call, and the interceptors have accepted the answer.
  private func beginDirectCall(
    _ method: MethodDescriptor, _ interceptors: [any ClientInterceptor],
    _ make: @escaping @Sendable (StreamPort) -> any StreamReceiver, _ begun: Promise<BegunCall>,
    _ ended: Promise<CallStatus>
  ) async throws {
    let eventLoop = self.channel.eventLoop
    let acceptance = Promise<Metadata>()
    do {
      let response = try await Self.intercept(
        StreamingClientRequest<[UInt8]>(metadata: [:]) { _ in }, self.context(method), by: interceptors[...]
      ) { metadata in
        let access = try await self.makeStream()
        let call = try await access.perform { stream in
          let call = DirectClientCall(stream, on: eventLoop, acceptance, ended)
          stream.owningCall = call
          call.port.holdMessagesUntilAccepted()
          call.port.setReceiver(make(call.port))
          guard stream.sendRequest(self.requestHeaders(method, metadata)) else {
            call.releaseUnsent()
            throw CallStatus.notBegunError
          }
          call.port.writabilityChanged()
          return BegunCall(
            access: access, call: NIOLoopBound(call, eventLoop: eventLoop), direct: DirectStream(call.port))
        }
        begun.settle(.success(call))
        return try await acceptance.value
      }
      _ = try response.accepted.get()
      let call = try await begun.value
      call.access.execute { _ in call.call.value.interceptorsAcceptedAnswer() }
    } catch {
      begun.settle(.failure(error))
      if let call = try? await begun.value {
        call.access.execute { _ in call.call.value.port.finishReceiver(throwing: error) }
      }
      throw error
    }
  }

  private static func intercept(
    _ request: StreamingClientRequest<[UInt8]>, _ context: ClientContext,
    by interceptors: ArraySlice<any ClientInterceptor>, _ call: @escaping @Sendable (Metadata) async throws -> Metadata
  ) async throws -> StreamingClientResponse<[UInt8]> {
    if let interceptor = interceptors.first {
      return try await interceptor.intercept(request: request, context: context) { request, context in
        try await self.intercept(request, context, by: interceptors.dropFirst(), call)
      }
    }
    do {
      let metadata = try await call(request.metadata)
      let none = AsyncThrowingStream<StreamingClientResponse<[UInt8]>.Contents.BodyPart, any Error> { $0.finish() }
      return StreamingClientResponse(metadata: metadata, bodyParts: RPCAsyncSequence(wrapping: none))
    } catch let error as RPCError {
      return StreamingClientResponse(error: error)
    }
  }
}
