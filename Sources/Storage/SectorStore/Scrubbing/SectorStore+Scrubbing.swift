// SPDX-License-Identifier: Apache-2.0

internal import SnapshotItems
internal import Support

/// Jobs for the scrubbing thread, which exists only while there are jobs.
struct ScrubJobQueue: Sendable {
  struct Job: Sendable {
    var body: @Sendable () -> Void
    /// Called instead of `body` if the store is closing, or if the thread cannot be started.
    var refuse: @Sendable () -> Void
  }

  static let jobCountMax = 1_024
  var jobs: [Job] = []
  var isThreadRunning = false
  var isStopped = false
}

/// Verifies all data of the store, from the disk, while the store is in use.
///
/// Data that is written, moved or freed meanwhile is never reported as damage: rows are read in a transaction, blocks
/// while their inode's version is pinned, and only the part of the log that was durable before. Everything that looks
/// damaged is read a second time.
extension SectorStore {
  /// Verifies the next part of the store. A nil `cursor` begins a pass, which verifies everything that was applied by
  /// then. The caller limits the rate by waiting between steps.
  ///
  /// Damage does not end a pass. It is returned, and added to ``knownDamage``. Scrubs, and repairs of places other than
  /// blocks, run on their own thread, one at a time; further calls wait.
  ///
  /// - Parameter byteCountMax: where to stop. At least one item is verified: a segment of the log, a block, a row, or
  ///   the whole structure of the index.
  /// - Throws: `closed`, `failed`, and `queueFull` if too many calls wait.
  package func scrubStep(after cursor: ScrubCursor?, byteCountMax: Int) async throws(StoreError) -> ScrubStep {
    try await self.runOnScrubThread { () throws(StoreError) in
      try self.live.throwIfFailed()
      var scrub = ScrubStepState(byteCountMax: max(byteCountMax, 1))
      switch cursor?.position {
      case nil: try self.scrubHeaderAndStructure(&scrub)
      case .log(let done, let last): try self.scrubNextLogSegment(after: done, last: last, &scrub)
      case .rows(let kind, let cursor): try self.scrubRows(kind, after: cursor, &scrub)
      case .children(let row): try self.scrubParentTable(after: row, &scrub)
      }
      // If the store was closed or failed meanwhile, the findings are not reliable.
      try self.live.throwIfFailed()
      let step = scrub.step
      if !step.damaged.isEmpty {
        self.live.damage.withLock { report in for place in step.damaged { report.note(place) } }
      }
      return step
    }
  }

  /// Makes a running check of the index's structure throw `closed`. It is the only step that grows with the store.
  package func interruptScrubStep() { self.live.index.interruptStructureCheck() }

  package var indexByteCount: Int { self.live.index.byteCount() }

  /// Approximate number of bytes that a pass reads from the disk.
  package var scrubPassByteCount: Int {
    let usage = self.checkpoints.withLock { $0.storeDiskUsage }
    return usage.logBytes + usage.sectorSlotsUsed * self.configuration.sectorSize
      + usage.nodeSlotsUsed * StoreConfiguration.nodeSize + 2 * self.indexByteCount
  }

  /// The findings of one step.
  private struct ScrubStepState {
    let byteCountMax: Int
    var next: ScrubCursor.Position?
    var byteCount = 0
    var blockCount = 0
    private var damaged: [DamagePlace] = []
    private var omittedCount = 0

    init(byteCountMax: Int) { self.byteCountMax = byteCountMax }

    var isFull: Bool {
      // A step can list the damaged blocks of only one group. Further ones would stay unrepaired and unreported.
      if case .block? = self.damaged.last { return true }
      return self.byteCount >= self.byteCountMax
    }

    mutating func note(_ places: [DamagePlace]) {
      for place in places where !self.damaged.contains(place) {
        if self.damaged.count < ScrubStep.damagedMax { self.damaged.append(place) } else { self.omittedCount += 1 }
      }
    }

    var step: ScrubStep {
      ScrubStep(
        next: self.next.map { ScrubCursor($0) }, byteCount: self.byteCount, blockCount: self.blockCount,
        damaged: self.damaged, omittedCount: self.omittedCount)
    }
  }

  // MARK: Header, structure, log

  private func scrubHeaderAndStructure(_ scrub: inout ScrubStepState) throws(StoreError) {
    let known = self.live.damage.withLock { report in
      report.forgetOmitted()
      return report.places
    }
    // Remove places from the damage report that were repaired since, or whose data was replaced.
    for place in known where try self.isIntact(place) { self.live.damage.withLock { $0.remove(place) } }
    // Write a checkpoint, so that this pass also verifies recent changes, as rows. If the disk is full, a later pass
    // does.
    Self.requestCheckpoint(self.checkpoints, waits: true)
    if self.headerFile.isDamaged { scrub.note([.header]) }
    let check = try self.live.index.checkStructure()
    scrub.byteCount += check.byteCount
    if !check.damaged.isEmpty {
      let again = try self.live.index.checkStructure()
      scrub.note(check.damaged.filter { again.damaged.contains($0) })
    }
    scrub.next = .log(done: 0, last: nil)
  }

  private func scrubNextLogSegment(after done: UInt64, last: UInt64?, _ scrub: inout ScrubStepState) throws(StoreError)
  {
    let segments = try self.durableLogSegments()
    // End with the segment that is the newest now. Otherwise, the scrub would never finish if the log grows faster than
    // it is read.
    let last = last ?? segments.last?.sequence ?? 0
    guard let segment = segments.first(where: { $0.sequence > done && $0.sequence <= last }) else {
      scrub.next = .rows(.record, after: nil)
      return
    }
    scrub.byteCount += segment.end
    scrub.note(try self.damage(in: segment))
    scrub.next = .log(done: segment.sequence, last: last)
  }

  func durableLogSegments() throws(StoreError) -> [SegmentedLog.DurableSegment] {
    try self.runOnWriterThread { (writer) throws(StoreError) in writer.log.durableSegments }
  }

  /// Damaged places of a segment, confirmed by a second read; none if the segment was recycled meanwhile.
  func damage(in segment: SegmentedLog.DurableSegment) throws(StoreError) -> [DamagePlace] {
    var offsets = segment.damagedOffsets()
    if offsets.isEmpty { return [] }
    let again = segment.damagedOffsets()
    offsets = offsets.filter { again.contains($0) }
    guard !offsets.isEmpty,
      try self.durableLogSegments().contains(where: {
        $0.sequence == segment.sequence && $0.segmentNonce == segment.segmentNonce
      })
    else { return [] }
    return offsets.map { .log(segment: segment.sequence, offset: UInt64($0)) }
  }

  // MARK: Rows and blocks

  /// The result of scanning some rows.
  struct RowScan {
    /// The position behind the last undamaged row; nil if there was none.
    var last: SnapshotCursor?
    var damaged: [DamagePlace] = []
    var groups: [BlockGroupKey] = []
    var byteCount = 0
    var isAtEnd = true
  }

  /// Maximum number of groups whose rows are read before their blocks.
  private static let blockGroupsPerScanMax = 64

  private func scrubRows(
    _ kind: SnapshotItemKind, after cursor: SnapshotCursor?, _ scrub: inout ScrubStepState
  ) throws(StoreError) {
    let scan = try self.scanRowsConfirmingDamage(kind, after: cursor, byteCountMax: scrub.byteCountMax)
    scrub.byteCount += scan.byteCount
    scrub.note(scan.damaged)
    var number = 0
    for key in scan.groups {
      var position = 0
      if case .blocks(key, let covered) = cursor { position = covered }
      number += 1
      repeat {
        position = try self.scrubBlocks(of: key, from: position, &scrub)
      } while position < BlockGroup.blockCountMax && !scrub.isFull
      guard scrub.isFull else { continue }
      if position < BlockGroup.blockCountMax || number < scan.groups.count {
        scrub.next = .rows(.blocks, after: .blocks(key, covered: max(position, 1)))
        return
      }
    }
    if scan.isAtEnd {
      let following = SnapshotItemKind(rawValue: kind.rawValue + 1)
      scrub.next = following == .end ? .children(after: nil) : following.map { .rows($0, after: nil) }
    } else {
      scrub.next = .rows(kind, after: scan.last ?? cursor)
    }
  }

  /// Reads rows behind a cursor until they take `byteCountMax` bytes, or are behind `through`. Stops only behind an
  /// undamaged row, so that the scan can continue from its cursor.
  ///
  /// An error that keeps SQLite from reading on counts as damage, and ends the scan.
  private func scanRows(
    _ kind: SnapshotItemKind, after cursor: SnapshotCursor?, byteCountMax: Int, through: SnapshotCursor? = nil
  ) throws(StoreError) -> RowScan {
    var scan = RowScan()
    do throws(StoreError) {
      let snapshot = try self.live.index.snapshot()
      defer { snapshot.close() }
      try snapshot.scanIncludingDamaged(kind, after: cursor) { row in
        switch row {
        case .damaged(let place):
          // A part of the places is enough if there are very many.
          if scan.damaged.count < 4 * ScrubStep.damagedMax, !scan.damaged.contains(place) { scan.damaged.append(place) }
          return true
        case .whole(let row):
          let rowCursor = row.cursor
          // Skip this group: all of its blocks were verified before.
          if rowCursor == cursor { return true }
          if let through, through < rowCursor {
            scan.isAtEnd = false
            return false
          }
          scan.last = rowCursor
          scan.byteCount += row.byteCount
          if case .group(let key, _) = row { scan.groups.append(key) }
          if scan.byteCount < byteCountMax, scan.groups.count < Self.blockGroupsPerScanMax { return true }
          scan.isAtEnd = false
          return false
        }
      }
    } catch {
      try self.live.throwIfFailed()
      guard case .damaged(let place) = error else { throw error }
      scan.damaged.append(place)
      scan.isAtEnd = true
    }
    return scan
  }

  /// Like `scanRows`, but confirms each damaged place by a second read from the disk.
  func scanRowsConfirmingDamage(
    _ kind: SnapshotItemKind, after cursor: SnapshotCursor?, byteCountMax: Int, through: SnapshotCursor? = nil
  ) throws(StoreError) -> RowScan {
    var scan = try self.scanRows(kind, after: cursor, byteCountMax: byteCountMax, through: through)
    guard !scan.damaged.isEmpty else { return scan }
    self.live.index.dropKernelPageCache()
    let again = try self.scanRows(
      kind, after: cursor, byteCountMax: .max, through: scan.isAtEnd ? through : scan.last ?? through)
    scan.damaged.removeAll { !again.damaged.contains($0) }
    return scan
  }

  /// Verifies the present blocks of a group from a position on. Returns the position behind the last verified block.
  private func scrubBlocks(
    of key: BlockGroupKey, from position: Int, _ scrub: inout ScrubStepState
  ) throws(StoreError) -> Int {
    let found = try self.withPinnedBlockGroup(key) { (group) -> (damaged: [Int], count: Int, next: Int) in
      let files = key.level == 0 ? self.sectors : self.nodes
      // Verify at least one block, regardless of its size.
      let countMax = max((scrub.byteCountMax - scrub.byteCount) / files.slotBytes, 1)
      let positions = group.pointers.indices.filter { $0 >= position && group.pointers[$0].slot != nil }
      let checked = Array(positions.prefix(countMax))
      var damaged: [Int] = []
      let bufferCount = max((1 << 20) / files.slotBytes, 1)
      for start in stride(from: 0, to: checked.count, by: bufferCount) {
        let part = checked[start..<min(start + bufferCount, checked.count)]
        damaged += files.damagedPositions(part.map { group.pointers[$0] }).map { part[part.startIndex + $0] }
      }
      let isDone = checked.count == positions.count
      return (damaged, checked.count, isDone ? BlockGroup.blockCountMax : (checked.last ?? 0) + 1)
    }
    guard let found else { return BlockGroup.blockCountMax }
    let blockSize = self.configuration.blockSize(level: key.level)
    scrub.byteCount += found.count * blockSize
    scrub.blockCount += found.count
    scrub.note(
      found.damaged.map { .block(inode: key.inode, level: key.level, index: key.firstIndex + UInt64($0)) })
    return found.next
  }

  /// Calls `body` with the newest version of a group. The group's slots are not reused meanwhile. Nil if the inode does
  /// not exist, or if a damaged row hides the group.
  func withPinnedBlockGroup<Value>(_ key: BlockGroupKey, _ body: (BlockGroup) throws(StoreError) -> Value)
    throws(StoreError)
    -> Value?
  {
    let group: BlockGroup?
    do throws(StoreError) {
      guard let pin = try self.takePin(key.inode, version: nil, isStrict: false, mayWait: true) else { return nil }
      defer { self.live.state.withLock { $0.unpin(key.inode, version: pin.version) } }
      group = try self.blockGroupOrEmpty(key, pin, mayWait: true)
      guard let group else { return nil }
      return try body(group)
    } catch {
      switch error {
      case .unknownInode, .versionGone, .damaged: return nil
      default: throw error
      }
    }
  }

  // MARK: Children

  private static let parentRowsPerScanMax = 4_096

  private func scrubParentTable(after row: ParentRow?, _ scrub: inout ScrubStepState) throws(StoreError) {
    func scanUnlessDamaged() throws(StoreError) -> ParentTableScan? {
      do throws(StoreError) {
        let snapshot = try self.live.index.snapshot()
        defer { snapshot.close() }
        return try snapshot.verifyParentTable(after: row, countMax: Self.parentRowsPerScanMax)
      } catch {
        try self.live.throwIfFailed()
        guard case .damaged = error else { throw error }
        return nil
      }
    }
    let found = try scanUnlessDamaged()
    scrub.byteCount += (found?.rowCount ?? 0) * 24
    if found?.hasWrongRow ?? true {
      self.live.index.dropKernelPageCache()
      if try scanUnlessDamaged()?.hasWrongRow ?? true { scrub.note([DerivedIndexPart.parents.place]) }
    }
    scrub.next = found?.resumeAfter.map { .children(after: $0) }
  }

  // MARK: Threads

  /// Runs a function on the scrubbing thread.
  func runOnScrubThread<Value: Sendable>(
    _ body: @escaping @Sendable () throws(StoreError) -> Value
  ) async throws(StoreError) -> Value {
    let result: Result<Value, StoreError> = await withCheckedContinuation { continuation in
      let job = ScrubJobQueue.Job {
        continuation.resume(returning: Result(catching: body))
      } refuse: {
        continuation.resume(returning: .failure(.closed))
      }
      let refusal = self.scrubs.withLock { queue -> StoreError? in
        if queue.isStopped { return .closed }
        guard queue.jobs.count < ScrubJobQueue.jobCountMax else { return .queueFull }
        queue.jobs.append(job)
        return nil
      }
      if let refusal {
        continuation.resume(returning: .failure(refusal))
        return
      }
      self.startScrubThread()
    }
    return try result.get()
  }

  private func startScrubThread() {
    let starts = self.scrubs.withLock { queue in
      guard !queue.isThreadRunning, !queue.jobs.isEmpty else { return false }
      queue.isThreadRunning = true
      return true
    }
    guard starts, !WorkerThread.start({ self.runQueuedScrubs() }) else { return }
    let refused = self.scrubs.withLock { queue in
      defer { queue.jobs.removeAll() }
      queue.isThreadRunning = false
      return queue.jobs
    }
    self.scrubs.wakeAll()
    for job in refused { job.refuse() }
  }

  private func runQueuedScrubs() {
    while true {
      let job = self.scrubs.withLock { queue -> ScrubJobQueue.Job? in
        if queue.jobs.isEmpty {
          queue.isThreadRunning = false
          return nil
        }
        return queue.jobs.removeFirst()
      }
      guard let job else { break }
      job.body()
    }
    self.scrubs.wakeAll()
  }

  /// Refuses the waiting and all further jobs, and waits for the running one. Call this after the write queue has
  /// refused its jobs, so that the running job does not wait for the writing thread.
  func stopScrubThread() {
    let refused = self.scrubs.withLock { queue in
      defer { queue.jobs.removeAll() }
      queue.isStopped = true
      return queue.jobs
    }
    for job in refused { job.refuse() }
    while self.scrubs.withLock({ $0.isThreadRunning }) {
      // Interrupt repeatedly, because the check may only be about to begin.
      self.live.index.interruptStructureCheck()
      self.scrubs.wait(nanoseconds: 20_000_000) { !$0.isThreadRunning }
    }
  }

  /// Runs a function on the writing thread, between two batches, and waits for the result.
  func runOnWriterThread<Value: Sendable>(
    _ body: @escaping @Sendable (inout Writer) throws(StoreError) -> Value
  ) throws(StoreError) -> Value {
    let answer = ConditionLock<Result<Value, StoreError>?>(nil)
    let job = BetweenBatchesJob { writer in
      let result: Result<Value, StoreError>
      do throws(StoreError) { result = .success(try body(&writer)) } catch { result = .failure(error) }
      answer.withLock { $0 = result }
      answer.wakeAll()
    } refuse: {
      answer.withLock { $0 = .failure(.closed) }
      answer.wakeAll()
    }
    if try self.queue.withLock({ queue throws(StoreError) in try queue.append(job) }) { self.queue.wakeAll() }
    return try answer.wait { $0 }.get()
  }
}

extension DataFiles {
  /// The positions of damaged blocks, each confirmed by a second read. No pointer may be a hole.
  func damagedPositions(_ pointers: [BlockPointer]) -> [Int] {
    let buffer: UnsafeMutableRawBufferPointer = .allocate(
      byteCount: pointers.count * self.slotBytes, alignment: UncachedFile.alignment)
    defer { buffer.deallocate() }
    guard self.readUntilDamage(pointers[...], into: buffer, bypassesCache: true) != nil else { return [] }
    // Check each block alone, because an unreadable block also fails the reads of its neighbours.
    return pointers.indices.filter { self.readUntilDamage(pointers[$0...$0], into: buffer, bypassesCache: true) != nil }
  }
}
