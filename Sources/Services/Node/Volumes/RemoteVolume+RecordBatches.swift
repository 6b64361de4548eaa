// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Filesystem
internal import Foundation
internal import GRPCCore
internal import Inodes
internal import Sectors
internal import Trust

extension RemoteVolume {
  /// The size of a record with the content of a tiny file, for the timeout on a slow connection.
  private static let recordByteCountEstimate: Int = 6 << 10

  func records(for query: RecordQuery, workers: CryptoThreadPool) async throws(SectorError) -> [InodeRecord?] {
    for item in query.items { try self.requireOwnGeneration(item.file) }
    let messages: [Blocktree_V1_InodeRecord?] = try await self.fetchRecords(query.items[...])
    var (records, unknownSigners): ([InodeRecord?], Set<Digest32>) = await self.parse(messages, for: query, workers)
    if !unknownSigners.isEmpty {
      // Records with further signers, or with invalid chains, are left to single reads.
      for chain in try await self.fetchChains(Array(unknownSigners.prefix(SectorLimits.chainsMax))) {
        _ = try? self.signers.add(stored: chain)
      }
      (records, unknownSigners) = await self.parse(messages, for: query, workers)
    }
    if query.caches {
      for case (let record?, let message?) in zip(records, messages) where message.hasContent {
        self.cacheRecord(record)
      }
    }
    return records
  }

  /// One record can make the cluster refuse a whole request. This function then asks for each half, and returns nil for
  /// the record that is refused alone.
  private func fetchRecords(_ items: ArraySlice<RecordQuery.Item>) async throws(SectorError)
    -> [Blocktree_V1_InodeRecord?]
  {
    do throws(SectorError) { return try await self.requestRecords(items) } catch {
      switch error {
      case .dataLoss, .permissionDenied, .tooLarge, .busy: break
      default: throw error
      }
      // `busy` can mean that the records kept changing. For a single record, it means that the cluster is overloaded.
      if items.count <= 1, case .busy = error { throw error }
    }
    if items.count <= 1 { return items.map { _ in nil } }
    let first: [Blocktree_V1_InodeRecord?] = try await self.fetchRecords(items.prefix(items.count / 2))
    return first + (try await self.fetchRecords(items.dropFirst(items.count / 2)))
  }

  private func requestRecords(_ items: ArraySlice<RecordQuery.Item>) async throws(SectorError)
    -> [Blocktree_V1_InodeRecord]
  {
    var request: Blocktree_V1_ReadRecordsRequest = Blocktree_V1_ReadRecordsRequest()
    request.fileIds = items.map(\.file.message)
    request.knownDigests = items.compactMap { $0.known?.acceptanceDigest.data }
    let byteCount: Int = items.count * Self.recordByteCountEstimate
    let messages: [Blocktree_V1_InodeRecord] = try await self.cluster.call(.read, byteCount: byteCount) {
      [request] call in
      guard byteCount <= SectorStream.operationByteCountMax else {
        return try await call.sectors.readRecords(request, options: call.options).records
      }
      let outcome: SectorStream.Outcome = try await call.stream.perform(
        .readRecords(request), byteCount: 64 * request.fileIds.count, deadline: call.deadline)
      guard case .readRecords(let response) = outcome else { throw SectorError.malformedAnswer("result") }
      return response.records
    }
    guard messages.count == items.count else { throw .malformedAnswer("records") }
    return messages
  }

  private func parse(_ messages: [Blocktree_V1_InodeRecord?], for query: RecordQuery, _ workers: CryptoThreadPool) async
    -> (records: [InodeRecord?], unknownSigners: Set<Digest32>)
  {
    let work: @Sendable () -> ([InodeRecord?], Set<Digest32>) = {
      var verifier: RecordBatchVerifier = RecordBatchVerifier(
        as: .process(clusterDirectory: self.directory), signers: self.signers, signatures: self.signatures)
      let records: [InodeRecord?] = zip(messages, query.items).map { message, item in
        guard let message else { return nil }
        if let known = item.known, !message.hasContent, message.version == known.version.rawValue { return known }
        guard let record = try? InodeRecord(message), record.fileID == item.file else { return nil }
        return !query.verifies || verifier.accepts(record) ? record : nil
      }
      return (records, verifier.unknownSigners)
    }
    let newCount: Int = messages.count { $0?.hasContent == true }
    return newCount <= RecordQuery.inlineCountMax ? work() : await workers.offload(work)
  }
}
