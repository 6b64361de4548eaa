// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
internal import GRPCProtobuf
package import SwiftProtobuf
internal import Synchronization
internal import Transport

extension Client {
  /// Makes any call. A call that was sent is never retried, with one exception: if the process redirects the client to
  /// another cluster, and the call has a single request and no answer yet, that request is sent there.
  ///
  /// - Parameters:
  ///   - next: gives the requests; nil after the last one.
  ///   - answered: takes the answers.
  package func call<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(
    _ method: MethodDescriptor, _: Request.Type, _: Response.Type,
    next: @Sendable @escaping () async throws -> Request?,
    answered: @Sendable @escaping (Response) async throws -> Void
  ) async throws {
    // Streams have no time limit.
    let timeout = method.type == .unary ? self.timeout : nil
    // Keep the error of the caller's own code: it explains more than the failure of the call that it causes.
    let thrown = Mutex<(any Error)?>(nil)
    let hasAnswered = Flag()
    let isOne = method.type == .unary || method.type == .serverStreaming
    let only = isOne ? try await next() : nil
    do {
      try await self.core.callFollowingRedirects(while: { isOne && !hasAnswered.isSet }) { cluster in
        try await cluster.call(
          timeout: timeout, isRepeatable: { false }, isReplayable: { isOne && !hasAnswered.isSet }
        ) { connection, options in
          let request = StreamingClientRequest<Request> { writer in
            if isOne {
              if let only { try await writer.write(only) }
              return
            }
            while let message = try await Self.storingThrownError(thrown, next) { try await writer.write(message) }
          }
          try await connection.client.bidirectionalStreaming(
            request: request, descriptor: method, serializer: ProtobufSerializer<Request>(),
            deserializer: ProtobufDeserializer<Response>(), options: options
          ) { response in
            for try await message in response.messages {
              hasAnswered.set()
              try await Self.storingThrownError(thrown) { try await answered(message) }
            }
          }
        }
      }
    } catch {
      throw thrown.withLock { $0 } ?? error
    }
  }

  static func storingThrownError<Result>(
    _ thrown: borrowing Mutex<(any Error)?>, _ body: () async throws -> Result
  ) async throws -> Result {
    do {
      return try await body()
    } catch {
      if !(error is CancellationError) { thrown.withLock { $0 = $0 ?? error } }
      throw error
    }
  }
}
