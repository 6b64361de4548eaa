// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
internal import SectorStore
internal import SwiftProtobuf

/// The receiver's side of a transfer of differences. It imports one answer while the next one arrives.
struct DifferenceQueries: Sendable {
  let intake: IncomingSnapshot
  let response: RPCWriter<Blocktree_V1_InstallResponse>
  /// Whether the sender is still admitted.
  let isAdmitted: @Sendable () -> Bool

  /// Sends queries until the builder has everything. Returns the total bytes of all answers.
  func run(_ requests: inout RPCAsyncSequence<Blocktree_V1_InstallRequest, any Error>.AsyncIterator) async throws
    -> UInt64
  {
    // The first query can take long. This response tells the sender that the stream has begun.
    try await self.response.write(Blocktree_V1_InstallResponse())
    var isComplete = try await self.advance(with: [], upTo: 0)
    var assembly = SnapshotItemAssembler()
    var byteCount: UInt64 = 0
    return try await withThrowingTaskGroup(of: Bool.self) { imports in
      while let request = try await requests.next() {
        guard self.isAdmitted() else { throw MemberError.permissionDenied }
        guard !request.hasHeader else { throw MemberError.invalid(field: "header") }
        self.intake.noteReceived(request.items.count)
        let answers = try assembly.receive(request)
        if answers.isEmpty { continue }
        _ = try await imports.next()
        byteCount += UInt64(answers.reduce(0) { $0 + $1.count })
        imports.addTask { [byteCount] in try await self.advance(with: answers, upTo: byteCount) }
      }
      if let wasLast = try await imports.next() { isComplete = wasLast }
      guard isComplete, assembly.isAtItemBoundary else { throw MemberError.invalid(field: "items") }
      return byteCount
    }
  }

  /// Imports and acknowledges answers, and sends the next queries. Returns whether the builder has everything.
  private func advance(with answers: [[UInt8]], upTo byteCount: UInt64) async throws -> Bool {
    let step: (queries: [[UInt8]], isComplete: Bool)
    do {
      step = try await self.intake.perform { [builder = self.intake.builder] () throws(SnapshotImportError) in
        for answer in answers { try builder.add(answer) }
        return (try builder.nextRequests(), builder.isComplete)
      }
    } catch {
      // The sender may be waiting for a query. It must end the stream, so that `run` finds this error.
      try? await self.write([], upTo: byteCount, isLast: true)
      throw error
    }
    for query in step.queries { try await self.write(query, upTo: byteCount, isLast: false) }
    if step.queries.isEmpty { try await self.write([], upTo: byteCount, isLast: step.isComplete) }
    return step.isComplete
  }

  private func write(_ query: [UInt8], upTo byteCount: UInt64, isLast: Bool) async throws {
    let progress = self.intake.builder.progress
    try await self.response.write(
      .with {
        $0.query = Data(query)
        $0.queriesEnded = isLast
        $0.receivedByteCount = byteCount
        $0.presentByteCount = progress.presentByteCount
        $0.missingByteCount = isLast ? progress.missingByteCount : 0
      })
  }
}
