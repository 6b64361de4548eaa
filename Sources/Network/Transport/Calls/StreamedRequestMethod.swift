// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
internal import GRPCProtobuf
package import SwiftProtobuf

/// Like a ``SingleRequestMethod``, but takes a stream of messages, which the service decodes itself.
package struct StreamedRequestMethod: Sendable {
  package typealias Requests<Request: Sendable> = RPCAsyncSequence<Request, any Error>

  let descriptor: MethodDescriptor
  let serve: @Sendable (_ answers: AnswerWriter, _ context: ServerContext) async throws -> Void

  /// A method with one answer.
  package init<Request: Sendable, Answer: Message>(
    _ descriptor: MethodDescriptor, decode: @escaping @Sendable ([UInt8]) throws -> Request,
    _ handler: @escaping @Sendable (Requests<Request>, ServerContext) async throws -> Answer
  ) {
    self.descriptor = descriptor
    self.serve = { answers, context in
      let requests: Requests<Request> = Requests(wrapping: RequestDecoder(access: answers.access, decode: decode))
      answers.finish(try await handler(requests, context).serializedBytes())
    }
  }

  /// A method that answers with a stream.
  package init<Request: Sendable, Answer: Message>(
    _ descriptor: MethodDescriptor, decode: @escaping @Sendable ([UInt8]) throws -> Request,
    _ handler: @escaping @Sendable (Requests<Request>, RPCWriter<Answer>, ServerContext) async throws -> Void
  ) {
    self.descriptor = descriptor
    self.serve = { answers, context in
      let requests: Requests<Request> = Requests(wrapping: RequestDecoder(access: answers.access, decode: decode))
      answers.begin()
      try await handler(requests, RPCWriter(wrapping: MessageWriter(answers: answers)), context)
      answers.finish(nil)
    }
  }

  /// A method whose handler uses the call's `directStream`.
  package init(direct descriptor: MethodDescriptor, _ handler: @escaping @Sendable (ServerContext) async throws -> Void)
  {
    self.descriptor = descriptor
    self.serve = { answers, context in
      answers.begin()
      try await handler(context)
      answers.finish(nil)
    }
  }
}

private struct RequestDecoder<Element: Sendable>: AsyncSequence, AsyncIteratorProtocol, Sendable {
  let access: ThreadSafeStream
  let decode: @Sendable ([UInt8]) throws -> Element

  func makeAsyncIterator() -> Self { self }

  mutating func next() async throws -> Element? { try await self.next(isolation: nil) }

  mutating func next(isolation actor: isolated (any Actor)?) async throws(any Error) -> Element? {
    guard let message = try await self.access.nextRequestMessage() else { return nil }
    do { return try self.decode(message) } catch { throw RPCError(MessageRefusal.malformed.status) }
  }
}
