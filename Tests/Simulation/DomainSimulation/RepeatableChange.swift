// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import GRPCCore
import SwiftProtobuf
import Synchronization
import Transport

/// A request whose sender chooses the operation id. If it is applied twice, it fails or answers with another file.
enum RepeatableChange: CaseIterable, Sendable {
  case makeDirectory, write, rename, exchange, remove

  static let directory = "/retries"
  /// The files that the changes need. No two changes use the same name, so their order does not matter.
  static let initialFiles = ["old", "left", "right", "removed"].map(Self.path)

  private typealias Method = Blocktree_V1_FilesystemService.Method

  private static func path(_ name: String) -> String { "\(self.directory)/\(name)" }

  static func openSession(_ client: Client) async throws -> Blocktree_V1_FilesystemServiceOpenSessionResponse {
    try await client.send(Method.OpenSession.Input(), to: Method.OpenSession.descriptor)
  }

  /// Sends the request once.
  ///
  /// - Returns: the inode in the answer; 0 for a removal.
  func send(_ operation: Blocktree_V1_OperationId, with client: Client) async throws -> UInt64 {
    switch self {
    case .makeDirectory:
      let request = Method.MakeDirectory.Input.with { ($0.path, $0.operation) = (Self.path("directory"), operation) }
      let answer: Method.MakeDirectory.Output = try await client.send(request, to: Method.MakeDirectory.descriptor)
      return answer.info.fileID.inode
    case .write:
      var request = Method.Write.Input()
      request.header = .with { ($0.path, $0.writeMode, $0.operation) = (Self.path("written"), .replace, operation) }
      // The file's own mode must not refuse the retry.
      request.header.mode = 0o444
      request.data = .init(FileRecord.bytes(of: operation.sequence))
      let answer: Method.Write.Output = try await client.send(request, to: Method.Write.descriptor)
      return answer.info.fileID.inode
    case .rename, .exchange:
      var request = Method.Rename.Input()
      request.from = Self.path(self == .exchange ? "left" : "old")
      request.to = Self.path(self == .exchange ? "right" : "new")
      (request.exchange, request.noReplace, request.operation) = (self == .exchange, self == .exchange, operation)
      let answer: Method.Rename.Output = try await client.send(request, to: Method.Rename.descriptor)
      return answer.info.fileID.inode
    case .remove:
      let request = Method.Remove.Input.with {
        ($0.path, $0.kind, $0.operation) = (Self.path("removed"), .file, operation)
      }
      let _: Method.Remove.Output = try await client.send(request, to: Method.Remove.descriptor)
      return 0
    }
  }
}

extension Client {
  /// Makes a call with one request and one answer. It is retried only if the client chooses its operation id.
  ///
  /// - Parameter node: the path of a member that must perform the call; nil to route it.
  func send<Request: Message, Answer: Message>(
    _ request: Request, to method: MethodDescriptor, at node: String? = nil
  ) async throws -> Answer {
    let unsent = Mutex<Request?>(request)
    let received = Mutex<Answer?>(nil)
    let call = ByteCall(
      timeout: self.timeout, next: { try unsent.withLock { $0.take() }?.serializedBytes() },
      answered: { bytes in try received.withLock { $0 = try Answer(serializedBytes: bytes) } })
    if let node {
      var options: CallOptions = .defaults
      options.timeout = .seconds(5)
      do {
        let connection: NodeConnection = try await self.connection(toNode: node, within: .seconds(1))
        try await call.send(method, over: connection.forwarding.client, options)
      } catch { throw try BlocktreeError(thrown: error) }
    } else {
      try await RoutedAPI(self).call(method, call)
    }
    guard let answer = received.withLock({ $0 }) else { throw SimulationError("\(method) ended without an answer") }
    return answer
  }
}
