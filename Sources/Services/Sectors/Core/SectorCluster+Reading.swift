// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Replication
package import SectorStore
internal import Support
internal import Traces

extension SectorCluster {
  /// Returns when this member has applied every commit that was answered before the call.
  package func waitUntilCurrent() async throws(SectorError) { try await self.log.waitUntilCurrent() }

  /// The newest durable record; nil if the inode does not exist.
  package func record(_ file: FileID) async throws(SectorError) -> InodeRecord? { try await self.log.record(file) }

  /// The newest record that this member has applied. Other members may have a newer one.
  package func possiblyStaleRecord(_ file: FileID) async throws(SectorError) -> InodeRecord? {
    try await self.log.possiblyStaleRecord(file)
  }

  @discardableResult
  package func requireLeadingTerm() async throws(SectorError) -> UInt64 { try await self.log.requireLeadingTerm() }

  package var isLeading: Bool { self.log.isLeading }
  package var knowsLeader: Bool { self.replica.leader != nil }
  package var freeze: FreezeState { self.log.freeze }

  /// Runs one operation, which reads and may commit something based on these reads.
  ///
  /// A leader reads without asking the other members first. It confirms its leadership after all reads, unless
  /// something was committed: a commit needs a majority in the same term, so it proves that no other member has led
  /// meanwhile. If another member has led, nothing was committed, and `body` runs once more with each read confirmed in
  /// advance.
  package func confirmingReads<Value, Failure: Error>(
    _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    let (result, state) = await ReadConfirmation.deferringConfirmation(self.log, owing: nil, body)
    switch state {
    case .unread, .confirmed, .leading, .over: return try result.get()
    case .unconfirmed(_, let term): if await self.log.hasLed(since: term) { return try result.get() }
    case .stale: break
    }
    // Ignore any surrounding group of reads, too: it would let the leader read without confirmation again.
    return try await ReadConfirmation.confirmingEachRead(body)
  }

  /// Runs an operation with several commits, which cannot run twice. A leader has applied each of them when it returns,
  /// so one confirmation covers all reads in its term. Other members confirm each read.
  package func confirmingLeadershipOnce<Value, Failure: Error>(
    _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    guard let term = self.replica.readyLeadingTerm, await self.log.hasLed(since: term) else { return try await body() }
    return try await ReadConfirmation.leading(self.log, in: term, body)
  }

  /// Call this when another member has answered a commit of this process, or has failed to.
  package func noteForwardedCommit() { self.log.noteForwardedCommit() }

  /// Runs a batch for several operations. If they have read without confirmation, all must have done so in the same
  /// term: see ``ReadConfirmation/unconfirmedTerm``. If nothing is committed, each operation confirms its own reads and
  /// those made here. None of the operations may have stale reads: see ``ReadConfirmation/hasPossiblyStaleReads``.
  ///
  /// - Parameter groups: the ``ReadConfirmation/currentDeferred`` of each operation.
  package func confirmingReads<Value>(for groups: [ReadConfirmation?], _ body: () async -> Value) async -> Value {
    let confirmations: [ReadConfirmation] = groups.compactMap(\.self)
    guard let unconfirmedTerm = confirmations.first?.unconfirmedTerm else {
      let isCurrent: Bool = !groups.isEmpty && groups.allSatisfy { $0?.isCurrent == true }
      // These operations do not learn whether something is committed, so their later reads must be confirmed in
      // advance.
      for confirmation in confirmations { confirmation.requireAdvanceConfirmation() }
      return await self.confirmingReads { () async throws(Never) in
        if isCurrent { ReadConfirmation.noteConfirmation(of: self.log) }
        return await body()
      }
    }
    let (result, state) = await ReadConfirmation.deferringConfirmation(self.log, owing: unconfirmedTerm) {
      () async throws(Never) in
      await body()
    }
    for confirmation in confirmations { confirmation.adoptReadState(state) }
    return result.get()
  }

  private static let catchUpRetryInterval = Duration.milliseconds(50)

  /// Retries ``waitUntilCurrent()`` until it succeeds or the time is over.
  ///
  /// A timeout or a cancellation can take up to two more seconds to end the attempt that is running.
  ///
  /// - Returns: whether this member has applied every commit that was answered before the call.
  /// - Throws: `CancellationError`.
  func catchUp(within timeout: Duration) async throws -> Bool {
    let isCurrent = try? await withTimeout(timeout) { await self.catchUpUntilCancelled() }
    try Task.checkCancellation()
    return isCurrent ?? false
  }

  private func catchUpUntilCancelled() async -> Bool {
    while !Task.isCancelled {
      do {
        // A surrounding group of reads could defer the confirmation, or rely on an earlier one.
        try await ReadConfirmation.confirmingEachRead { try await self.waitUntilCurrent() }
        return true
      } catch {
        try? await Task.sleep(for: Self.catchUpRetryInterval)
      }
    }
    return false
  }

  /// Registers a reader of ``changeFeed``. While a follower has one, its feed gets changes within a few milliseconds
  /// instead of at the next heartbeat. Balance each call with ``removeWatcher()``.
  package func addWatcher() { self.replica.addWatcher() }

  package func removeWatcher() { self.replica.removeWatcher() }

  /// While this value stays the same, so does everything derived from the stored state and from who leads.
  package typealias StateRevision = ReplicaDriver.StateRevision

  package var stateRevision: StateRevision { self.replica.stateRevision }

  /// The newest durable records, each no older than the beginning of the call.
  package func records(for query: RecordQuery) async throws(SectorError) -> [InodeRecord?] {
    try await self.waitUntilCurrent()
    return try await RecordBatchReader(cluster: self, query: query).read()
  }

  /// The newest durable records of several inodes, all as of the same moment.
  package func records(_ files: [FileID]) async throws(SectorError) -> [InodeRecord?] {
    try await self.waitUntilCurrent()
    if let file = files.first, files.count == 1 { return [try await self.log.possiblyStaleRecord(file)] }
    let query: RecordQuery = RecordQuery(files.map { RecordQuery.Item($0) }, verifies: false, caches: true)
    var records: [InodeRecord?] = try await RecordBatchReader(cluster: self, query: query).read()
    for (position, file) in files.enumerated() where records[position] == nil {
      records[position] = try await self.log.possiblyStaleRecord(file)
    }
    // Versions only increase. So records that are equal in two consecutive reads were all current between these reads.
    for _ in 0..<Self.consistentReadAttemptsMax {
      var again: [InodeRecord?] = []
      for file in files { again.append(try await self.log.possiblyStaleRecord(file)) }
      if zip(records, again).allSatisfy({ $0?.version == $1?.version }) { return again }
      records = again
    }
    throw .busy
  }

  private static let consistentReadAttemptsMax = 32

  /// Reads consecutive sectors or tree nodes of a version. Heals damaged ones from other members if possible.
  ///
  /// - Throws: `versionGone` if the version is no longer kept; `dataLoss` if the data on disk is damaged and no other
  ///   member has a good copy; `notServing` if a member cannot be asked, or the disk fails to store or return its copy.
  package func read(
    _ file: FileID, level: Int, indexes: Range<UInt64>, version: Version
  ) async throws(SectorError) -> BlockContents {
    try self.log.requireOwnGeneration(file)
    let span = RecordedSpan.begin("read sectors")
    defer { span?.end() }
    do {
      return try await self.hooks.readBlocks(
        inode: file.inode.rawValue, level: UInt8(clamping: level), indexes: indexes, version: version.rawValue)
    } catch {
      throw self.log.error(error)
    }
  }

  /// Keeps a version readable for as long as the returned pin exists. The version must still be kept; nil stands for
  /// the newest one.
  package func pin(_ file: FileID, version: Version?) throws(SectorError) -> Pin {
    try self.log.requireOwnGeneration(file)
    return try self.log.translating(self.store.pin(file.inode.rawValue, version: version?.rawValue))
  }
}
