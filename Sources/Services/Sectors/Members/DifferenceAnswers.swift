// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
internal import SectorStore

/// The sender's side of a transfer of differences. It reads the next answers while earlier ones are being sent.
struct DifferenceAnswers: Sendable {
  private let source: DifferenceSource
  private let store: SectorStore
  private let flow: SnapshotFlowControl
  private let heal: @Sendable (DamagePlace) async -> Bool
  private let answers: AsyncStream<[UInt8]>
  private let queue: AsyncStream<[UInt8]>.Continuation

  init(
    _ snapshot: StoreSnapshot, of store: SectorStore, _ flow: SnapshotFlowControl,
    heal: @escaping @Sendable (DamagePlace) async -> Bool
  ) {
    (self.source, self.store, self.flow, self.heal) = (DifferenceSource(snapshot), store, flow, heal)
    (self.answers, self.queue) = AsyncStream.makeStream(
      bufferingPolicy: .bufferingOldest(SnapshotLimits.unansweredQueriesMax))
  }

  /// Queues the answer to the query of a response, if it has one.
  func receive(_ response: Blocktree_V1_InstallResponse) async throws {
    if !response.query.isEmpty {
      guard response.query.count <= SnapshotLimits.itemByteCountMax,
        let answer = try await self.answer([UInt8](response.query)), case .enqueued = self.queue.yield(answer)
      else { throw MemberError.invalid(field: "query") }
    }
    if response.queriesEnded { self.queue.finish() }
  }

  /// Sends answers until the queries have ended.
  func write(to writer: RPCWriter<Blocktree_V1_InstallRequest>) async throws {
    for await answer in self.answers {
      var requests = SnapshotInstallRequestBuilder([answer])
      while let request = requests.next() {
        try await self.flow.waitToSend(request.items.count)
        try await writer.write(request)
      }
    }
    self.flow.end()
  }

  private func answer(_ query: [UInt8]) async throws(StoreError) -> [UInt8]? {
    do throws(StoreError) {
      return try await ReadHealing.readHealing(self.heal) { (lostGroups) throws(StoreError) in
        try await self.store.runOnReaderThread { () throws(StoreError) in
          try self.source.answer(query, lostGroups: lostGroups)
        }
      }
    } catch {
      self.flow.recordReadFailure(error)
      throw error
    }
  }
}
