// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import GRPCProtobuf
package import SwiftProtobuf

/// An entry of a ``CallTable``: a call with one request and one answer, and its handler.
package struct UnaryCall: Sendable {
  /// The bytes of a nested request are not a message of the call's type.
  package struct MalformedRequest: Error {}

  package let requestType: any Message.Type
  package let answerType: any Message.Type
  let method: SingleRequestMethod
  private let answer: @Sendable ([UInt8], ServerContext) async throws -> [UInt8]

  package init<Request: Message, Answer: Message>(
    _ descriptor: MethodDescriptor, _ handler: @escaping @Sendable (Request, ServerContext) async throws -> Answer
  ) {
    self.requestType = Request.self
    self.answerType = Answer.self
    self.method = SingleRequestMethod(descriptor, handler)
    self.answer = { bytes, context in
      guard let request = try? Request(serializedBytes: bytes) else { throw MalformedRequest() }
      return try await handler(request, context).serializedBytes()
    }
  }

  /// Answers a request that has arrived as bytes within another call. The server has checked only that outer call, so
  /// this applies the admission, the checks of fields and the ``CallerCheck`` that a direct call would have met.
  ///
  /// - Parameters:
  ///   - admit: the server's ``ServerCallHooks/admit``.
  ///   - countFields: the server's counter of fields.
  ///   - makeRequestCheck: the server's ``ServerCallHooks/makeRequestCheck``.
  package func answerNested(
    _ request: [UInt8], within outer: ServerContext, admit: (ServerContext) async throws -> Void,
    countFields: (_ message: [UInt8], _ path: String, _ limit: Int) -> Int,
    makeRequestCheck: (MethodDescriptor) -> (@Sendable ([UInt8]) -> GoogleRPCStatus?)?
  ) async throws -> [UInt8] {
    var context: ServerContext = outer
    context.descriptor = self.method.descriptor
    return try await CallPipeline.performNested(context, admit: admit) {
      try await self.answerWithinLimits(
        request, context, makeRequestCheck(context.descriptor), countFields: countFields)
    }
  }

  private func answerWithinLimits(
    _ request: [UInt8], _ context: ServerContext, _ check: ServerCallHooks.RequestCheck?,
    countFields: (_ message: [UInt8], _ path: String, _ limit: Int) -> Int
  ) async throws -> [UInt8] {
    let limit: Int = TransportLimits.maxMessageFieldCount
    let fieldCount: Int = countFields(request, "/\(context.descriptor.fullyQualifiedMethod)", limit)
    guard fieldCount <= limit else { throw RPCError(MessageRefusal.tooManyFields(limit: limit).status) }
    if let refusal = check?(request) { throw RPCError(refusal) }
    if fieldCount <= TransportLimits.maxEventLoopFieldCount { return try await self.answer(request, context) }
    return try await withThrowingTaskGroup(of: [UInt8].self) { group in
      group.addTask(executorPreference: globalConcurrentExecutor) { try await self.answer(request, context) }
      return try await group.next() ?? []
    }
  }
}
