// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import SectorStore
import Sectors
import SwiftProtobuf
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@testable import Filesystem

/// Sends requests in protobuf's text format to the handlers of a filesystem service.
struct RequestSender {
  let process: OpenFilesTests.Process
  let session: [UInt8]
  var caller = InProcessDomain.owner
  var abandonment: CallAbandonment?

  var droppable: DroppableChange? { DroppableChange(self.abandonment, in: self.filesystem) }

  var invocation: Invocation {
    Invocation(
      caller: self.caller, requiresLeader: true, isInSession: true, abandonment: self.abandonment,
      droppable: self.droppable)
  }

  var filesystem: Filesystem { self.process.filesystem }

  var handler: FilesystemServiceHandler {
    .init(self.filesystem.parts, self.process.files, introduction: .init(rootCertificate: [], startFrom: { [] }))
  }

  /// Runs `body` with senders for two services of one cluster, which share a session.
  static func with(
    _ body: (InProcessDomain, RequestSender, RequestSender) async throws -> Void
  ) async throws {
    try await InProcessDomain.withTwoFilesystems { domain, one, other in
      let session = try await one.openSession(owner: path("/owner"))
      let senders = [one, other].map { RequestSender(process: .init($0), session: session) }
      var failure: (any Error)?
      do { try await body(domain, senders[0], senders[1]) } catch { failure = error }
      for sender in senders { await sender.process.end() }
      if let failure { throw failure }
    }
  }

  /// Performs an operation of a session stream. `ID` in the text stands for the operation id.
  @discardableResult
  func send(_ text: String, id: UInt64 = 1) async throws -> Blocktree_V1_FileInfo {
    let message = try Blocktree_V1_FilesystemOperation(textFormatString: self.numbered(text, id))
    let operation = try #require(message.operation)
    let row = try #require(OperationTable.files(self.handler).sessionOperations.first { $0.matches(operation) })
    let result = try await row.run(operation, self.invocation)
    return if case .info(let info) = result { info } else { .init() }
  }

  @discardableResult
  func stream(_ texts: [String], id: UInt64 = 1) async throws -> Blocktree_V1_FileInfo {
    let (messages, writer) = AsyncThrowingStream<Blocktree_V1_WriteRequest, any Error>.makeStream()
    for text in texts { writer.yield(try .init(textFormatString: self.numbered(text, id))) }
    writer.finish()
    return try await self.handler.write(RPCAsyncSequence(wrapping: messages), self.invocation).info
  }

  private func numbered(_ text: String, _ sequence: UInt64) -> String {
    let id = Blocktree_V1_OperationId.with { ($0.session, $0.sequence) = (Data(self.session), sequence) }
    return text.replacingOccurrences(of: "ID", with: "operation { \(id.textFormatString()) }")
  }
}
