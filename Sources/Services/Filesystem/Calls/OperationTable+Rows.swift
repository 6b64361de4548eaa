// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport

extension OperationTable {
  typealias Implementation<Request, Answer> = @Sendable (Request, Invocation) async throws(FilesystemError) -> Answer
  typealias SessionOperation = Blocktree_V1_FilesystemOperation.OneOf_Operation
  typealias SessionResult = Blocktree_V1_FilesystemResult.OneOf_Result

  /// An operation that sessions take.
  struct SessionRow: Sendable {
    let method: MethodDescriptor
    let matches: @Sendable (SessionOperation) -> Bool
    let run: Implementation<SessionOperation, SessionResult>
  }

  /// Adds a unary call, which is also offered as a message.
  mutating func add<Request: Message, Answer: Message>(
    _ method: MethodDescriptor, _ kind: OperationRunner.Kind,
    _ implementation: @escaping Implementation<Request, Answer>
  ) {
    let run: Implementation<Request, Answer> = self.running(implementation, as: kind)
    self.unaryCalls.append(UnaryCall(method) { request, context in try await run(request, Invocation(context)) })
  }

  /// Adds a unary call that sessions take, too.
  ///
  /// - Parameter request: returns nil for another operation.
  mutating func add<Request: Message, Answer: Message>(
    _ method: MethodDescriptor, _ kind: OperationRunner.Kind,
    _ implementation: @escaping Implementation<Request, Answer>,
    inSession request: @escaping @Sendable (SessionOperation) -> Request?,
    as result: @escaping @Sendable (Answer) -> SessionResult
  ) {
    self.add(method, kind, implementation)
    self.addToSessions(method, kind, implementation, request, as: result)
  }

  /// Adds the form that a streaming call has in a session.
  mutating func addToSessions<Request: Message, Answer>(
    _ method: MethodDescriptor, _ kind: OperationRunner.Kind,
    _ implementation: @escaping Implementation<Request, Answer>,
    _ request: @escaping @Sendable (SessionOperation) -> Request?,
    as result: @escaping @Sendable (Answer) -> SessionResult
  ) {
    let run: Implementation<Request, Answer> = self.running(implementation, as: kind)
    self.sessionOperations.append(
      SessionRow(method: method, matches: { request($0) != nil }) { operation, call async throws(FilesystemError) in
        guard let request = request(operation) else { throw .invalid(field: "operation") }
        return result(try await run(request, call))
      })
  }

  private func running<Request: Message, Answer>(
    _ implementation: @escaping Implementation<Request, Answer>, as kind: OperationRunner.Kind
  ) -> Implementation<Request, Answer> {
    let runner: OperationRunner = self.runner
    let mayNameOpenFile: Bool = kind == .change && Request.self is any OpenFileRequest.Type
    return { request, call async throws(FilesystemError) in
      let namesOpenFile: Bool = mayNameOpenFile && (request as? any OpenFileRequest)?.openFile.isEmpty == false
      return try await runner.run(namesOpenFile ? .changeOfOpenFile : kind, call) {
        call async throws(FilesystemError) in try await implementation(request, call)
      }
    }
  }
}

/// A change that names its file by a path, or by the address of an opening.
private protocol OpenFileRequest {
  /// Empty for a change by path.
  var openFile: String { get }
}

extension Blocktree_V1_TruncateRequest: OpenFileRequest {}
extension Blocktree_V1_SetAttributesRequest: OpenFileRequest {}
extension Blocktree_V1_ChangeExtendedAttributeRequest: OpenFileRequest {}

extension Blocktree_V1_WriteRequest: OpenFileRequest {
  fileprivate var openFile: String { self.header.openFile }
}
