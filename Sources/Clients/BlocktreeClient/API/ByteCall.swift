// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
private import Support

/// A server whose calls can be made with messages as bytes.
package protocol ByteCallee: Sendable {
  func call(_ method: MethodDescriptor, _ call: ByteCall) async throws
}

/// The caller's side of a call of any of the four kinds.
package struct ByteCall: Sendable {
  var metadata: Metadata
  var timeout: Duration?
  /// When the endpoint will cancel the call, because its caller has set a deadline.
  var deadline: ContinuousClock.Instant?
  let received: @Sendable (Metadata) -> Void
  var next: @Sendable () async throws -> [UInt8]?
  var answered: @Sendable ([UInt8]) async throws -> Void

  /// - Parameters:
  ///   - received: takes the first metadata of the answer, and its trailers if the call succeeds.
  ///   - next: gives the requests; nil after the last one. An error cancels the call.
  ///   - answered: takes the answers.
  package init(
    metadata: Metadata = [:], timeout: Duration?, received: @Sendable @escaping (Metadata) -> Void = { _ in },
    next: @Sendable @escaping () async throws -> [UInt8]?, answered: @Sendable @escaping ([UInt8]) async throws -> Void
  ) {
    (self.metadata, self.timeout, self.received, self.next, self.answered) = (
      metadata, timeout, received, next, answered
    )
  }

  /// How long the caller waits from now; nil for no limit.
  var timeLeft: Duration? { self.timeout ?? self.deadline.map { ContinuousClock.now.duration(to: $0) } }

  /// This call, with a request that was already taken from it in front.
  func prepending(_ request: [UInt8]) -> ByteCall {
    let first: Mutex<[UInt8]?> = Mutex(request)
    var call: ByteCall = self
    call.next = { [next] in if let request = first.withLock({ $0.take() }) { request } else { try await next() } }
    return call
  }

  /// This call, with one request instead of its own.
  func sending(only request: [UInt8]) -> ByteCall {
    var call: ByteCall = self
    call.next = { nil }
    return call.prepending(request)
  }

  /// Runs `body` with this call. If the caller's own code fails, throws its first error instead of the failure that it
  /// causes, because it explains more.
  func reportingOwnErrors(_ body: (ByteCall) async throws -> Void) async throws {
    let thrown: Mutex<(any Error)?> = Mutex(nil)
    @Sendable func noting<Value>(_ work: () async throws -> Value) async throws -> Value {
      do { return try await work() } catch {
        if !(error is CancellationError) { thrown.withLock { $0 = $0 ?? error } }
        throw error
      }
    }
    var call: ByteCall = self
    call.next = { try await noting(self.next) }
    call.answered = { answer in try await noting { try await self.answered(answer) } }
    do { try await body(call) } catch { throw thrown.withLock { $0 } ?? error }
  }

  package func send(_ method: MethodDescriptor, over client: GRPCClient<some ClientTransport>, _ options: CallOptions)
    async throws
  {
    let request: StreamingClientRequest<[UInt8]> = .init(metadata: self.metadata) { writer in
      while let message = try await self.next() { try await writer.write(message) }
    }
    try await client.bidirectionalStreaming(
      request: request, descriptor: method, serializer: PlainBytes(), deserializer: PlainBytes(), options: options
    ) { response in
      let contents = try response.accepted.get()
      self.received(contents.metadata)
      for try await part in contents.bodyParts {
        switch part {
        case .message(let message): try await self.answered(message)
        case .trailingMetadata(let trailers): self.received(trailers)
        }
      }
    }
  }

  /// Sends one request, and returns the few answers instead of passing them on, so that the call can be retried.
  func exchange(
    _ request: [UInt8], _ method: MethodDescriptor, over client: GRPCClient<some ClientTransport>,
    _ options: CallOptions
  ) async throws -> [[UInt8]] {
    try await client.serverStreaming(
      request: ClientRequest(message: request, metadata: self.metadata), descriptor: method, serializer: PlainBytes(),
      deserializer: PlainBytes(), options: options
    ) { response in
      var answers: [[UInt8]] = []
      for try await message in response.messages { answers.append(message) }
      self.received(response.metadata)
      return answers
    }
  }
}

private struct PlainBytes: MessageSerializer, MessageDeserializer {
  func serialize<Bytes: GRPCContiguousBytes>(_ message: [UInt8]) -> Bytes { Bytes(message) }
  func deserialize<Bytes: GRPCContiguousBytes>(_ bytes: Bytes) -> [UInt8] { bytes.withUnsafeBytes { Array($0) } }
}
