// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
internal import GRPCProtobuf
package import SwiftProtobuf

/// A method that takes one message, and whose calls the transport serves without the gRPC runtime.
///
/// The runtime passes each call through a chain of generic streams, which takes longer than the work of most such
/// calls. A caller sees no difference: the same handler answers, and the same ``ServerCallHooks`` applies.
package struct SingleRequestMethod: Sendable {
  let descriptor: MethodDescriptor
  let serve: @Sendable (_ request: [UInt8], _ answers: AnswerWriter, _ context: ServerContext) async throws -> Void

  /// A method with one answer.
  package init<Request: Message, Answer: Message>(
    _ descriptor: MethodDescriptor, _ handler: @escaping @Sendable (Request, ServerContext) async throws -> Answer
  ) {
    self.descriptor = descriptor
    self.serve = { request, answers, context in
      let answer = try await handler(try Self.decode(request), context)
      answers.finish(try answer.serializedBytes())
    }
  }

  /// A method that answers with a stream.
  package init<Request: Message, Answer: Message>(
    _ descriptor: MethodDescriptor,
    _ handler: @escaping @Sendable (Request, RPCWriter<Answer>, ServerContext) async throws -> Void
  ) {
    self.descriptor = descriptor
    self.serve = { request, answers, context in
      let request: Request = try Self.decode(request)
      answers.begin()
      try await handler(request, RPCWriter(wrapping: MessageWriter(answers: answers)), context)
      answers.finish(nil)
    }
  }

  /// A method that answers with a stream, and whose handler serializes each message, in parts.
  package init<Request: Message>(
    serializing descriptor: MethodDescriptor,
    _ handler:
      @escaping @Sendable (
        Request, _ write: @Sendable ([ArraySlice<UInt8>]) async throws -> Void, ServerContext
      ) async throws -> Void
  ) {
    self.descriptor = descriptor
    self.serve = { request, answers, context in
      let request: Request = try Self.decode(request)
      answers.begin()
      try await handler(request, { try await answers.write($0) }, context)
      answers.finish(nil)
    }
  }

  private static func decode<Request: Message>(_ bytes: [UInt8]) throws -> Request {
    do { return try Request(serializedBytes: bytes) } catch { throw RPCError(MessageRefusal.malformed.status) }
  }
}
