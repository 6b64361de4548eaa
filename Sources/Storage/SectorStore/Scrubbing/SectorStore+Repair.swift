// SPDX-License-Identifier: Apache-2.0

internal import SnapshotItems
internal import Support

/// Repairs of damage that a scrub or a read has found.
extension SectorStore {
  /// Checks a place, repairs it if the local data is sufficient, and otherwise returns what the repair needs. May be
  /// called at any time, and repeatedly.
  ///
  /// - `block`: the bytes must come from another member.
  /// - `log`, `logEntry`: the log continues in a new segment, a checkpoint moves all changes to the index, and the
  ///   segments through the damaged one are recycled. Members that still need their entries must get a snapshot.
  /// - `header`, `fact`, `session`: written again from memory.
  /// - `index`: parts that are derived from records are rebuilt.
  /// - `record`, `blockMap`, `certificate`, and other parts of the index: need a new store.
  ///
  /// A place that is returned as repaired is durable, and was read back.
  package func repairLocally(_ place: DamagePlace) async throws(StoreError) -> RepairOutcome {
    let outcome: RepairOutcome
    switch place {
    case .block(let inode, let level, let index):
      outcome = try await self.runOnReaderThread { () throws(StoreError) in
        try self.live.throwIfFailed()
        return try self.diagnoseBlock(inode: inode, level: level, index: index)
      }
    default:
      outcome = try await self.runOnScrubThread { () throws(StoreError) in
        try self.live.throwIfFailed()
        return try self.repairFromLocalData(place)
      }
    }
    if outcome == .repaired || outcome == .unneeded { self.live.damage.withLock { $0.remove(place) } }
    return outcome
  }

  // MARK: Blocks

  private func blockGroupKey(inode: UInt64, level: UInt8, index: UInt64) -> BlockGroupKey {
    BlockGroupKey(inode: inode, level: level, group: index >> 6)
  }

  private func diagnoseBlock(inode: UInt64, level: UInt8, index: UInt64) throws(StoreError) -> RepairOutcome {
    let key = self.blockGroupKey(inode: inode, level: level, index: index)
    let outcome = try self.withPinnedBlockGroup(key) { (group) -> RepairOutcome in
      let pointer = group[Int(index - key.firstIndex)]
      let files = level == 0 ? self.sectors : self.nodes
      if pointer.slot == nil || files.damagedPositions([pointer]).isEmpty { return .unneeded }
      return .needsBlock(
        DamagedBlock(inode: inode, level: level, index: index, checksum: files.intactChecksum(of: pointer)))
    }
    if let outcome { return outcome }
    // The inode does not exist any more, or damage hides it.
    return try self.hasNoDamagedRows(key) ? .unneeded : .needsNewStore
  }

  /// Whether damage hides neither the inode's record nor the group's row. Also true if they do not exist.
  private func hasNoDamagedRows(_ key: BlockGroupKey) throws(StoreError) -> Bool {
    do throws(StoreError) {
      _ = try self.live.record(key.inode)
      _ = try self.live.blockGroup(key)
      return true
    } catch {
      guard case .damaged = error else { throw error }
      return false
    }
  }

  /// Whether a damaged place is intact now. Returns false for places that are slow to check.
  func isIntact(_ place: DamagePlace) throws(StoreError) -> Bool {
    switch place {
    case .block(let inode, let level, let index):
      try self.diagnoseBlock(inode: inode, level: level, index: index) == .unneeded
    case .record, .blockMap, .certificate: try !self.hasDamagedRow(place)
    case .header: !self.headerFile.isDamaged
    case .log, .logEntry, .fact, .session, .index: false
    }
  }

  /// Replaces the bytes of a damaged block. The bytes are checked, written, synced, and read back. If the block has
  /// changed since, returns what is needed now.
  package func repair(_ block: DamagedBlock, with bytes: [UInt8]) async throws(StoreError) -> RepairOutcome {
    let outcome = try await self.runOnReaderThread { () throws(StoreError) in
      try self.live.throwIfFailed()
      return try self.put(bytes, into: block)
    }
    if outcome == .repaired || outcome == .unneeded { self.live.damage.withLock { $0.remove(block.place) } }
    return outcome
  }

  private func put(_ bytes: [UInt8], into block: DamagedBlock) throws(StoreError) -> RepairOutcome {
    guard bytes.count == self.configuration.blockSize(level: block.level),
      bytes.withUnsafeBytes({ Checksum.ofBlock($0) }) == block.expectedChecksum
    else { return .failed }
    let key = self.blockGroupKey(inode: block.inode, level: block.level, index: block.index)
    let outcome = try self.withPinnedBlockGroup(key) { (group) throws(StoreError) -> RepairOutcome? in
      let pointer = group[Int(block.index - key.firstIndex)]
      let files = block.level == 0 ? self.sectors : self.nodes
      guard let slot = pointer.slot else { return nil }
      guard pointer.checksum == block.expectedChecksum else {
        // If the index expects a placeholder here, it cannot be changed: all changes of the index come from the log.
        return files.intactChecksum(of: pointer) == block.expectedChecksum ? .needsNewStore : nil
      }
      if files.damagedPositions([pointer]).isEmpty { return .unneeded }
      guard let place = files.locationWithRemainingSlots(of: slot) else { return .failed }
      // A cached write must not run beside a direct one: both can touch the same large page of the cache.
      let written: Result<Void, FileError> = try self.runOnWriterThread { _ in
        Result { () throws(FileError) in try place.file.writeAll(bytes, at: place.offset) }
      }
      if case .failure(let error) = written { return error == .noSpace ? .waits : .failed }
      do throws(FileError) { try place.file.sync() } catch {
        // Stop the store: the sync may have covered acknowledged changes, and the system does not report the error
        // again.
        let failure = StoreError.failed("\(error)")
        self.fail(failure)
        throw failure
      }
      return files.damagedPositions([pointer]).isEmpty ? .repaired : .failed
    }
    if let outcome = outcome ?? nil { return outcome }
    return try self.diagnoseBlock(inode: block.inode, level: block.level, index: block.index)
  }

  /// Returns a block for another member whose copy is damaged; nil unless the newest one here matches and is intact.
  package func intactBytes(_ wanted: DamagedBlock) async throws(StoreError) -> [UInt8]? {
    let key = self.blockGroupKey(inode: wanted.inode, level: wanted.level, index: wanted.index)
    return try await self.runOnReaderThread { () throws(StoreError) in
      try self.live.throwIfFailed()
      let bytes = try self.withPinnedBlockGroup(key) { (group) throws(StoreError) -> [UInt8]? in
        let pointer = group[Int(wanted.index - key.firstIndex)]
        guard let slot = pointer.slot, pointer.checksum == wanted.expectedChecksum else { return nil }
        let files = wanted.level == 0 ? self.sectors : self.nodes
        guard let place = files.locationWithRemainingSlots(of: slot),
          let bytes = try? place.file.readUpTo(count: files.slotBytes, at: place.offset),
          bytes.count == files.slotBytes, bytes.withUnsafeBytes({ pointer.matches($0) })
        else {
          self.live.damage.withLock { $0.note(wanted.place) }
          return nil
        }
        return bytes
      }
      return bytes ?? nil
    }
  }

  // MARK: Other places

  private func repairFromLocalData(_ place: DamagePlace) throws(StoreError) -> RepairOutcome {
    switch place {
    case .block(let inode, let level, let index):
      return try self.diagnoseBlock(inode: inode, level: level, index: index)
    case .log(let segment, _):
      guard let extent = try self.durableLogSegments().first(where: { $0.sequence == segment }),
        try !self.damage(in: extent).isEmpty
      else { return .unneeded }
      return try self.dispose(ofSegment: segment)
    case .logEntry(let index):
      let segment = try self.runOnWriterThread { (writer) throws(StoreError) in writer.log.segmentNumber(of: index) }
      guard let segment else { return .unneeded }
      return try self.dispose(ofSegment: segment)
    case .header: return try self.rewriteHeader()
    case .fact(let key):
      return try self.repairFactOrSession(place, [.fact], isKnown: self.live.state.withLock { $0.facts[key] != nil })
    case .session(let session):
      return try self.repairFactOrSession(
        place, [.session, .result], isKnown: self.live.state.withLock { $0.sessions[session] != nil })
    case .record, .blockMap, .certificate: return try self.hasDamagedRow(place) ? .needsNewStore : .unneeded
    case .index(let part): return try self.repairIndex(part)
    }
  }

  private func dispose(ofSegment segment: UInt64) throws(StoreError) -> RepairOutcome {
    let highest: LogIndex?
    do throws(StoreError) {
      highest = try self.runOnWriterThread { (writer) throws(StoreError) in
        do throws(FileError) { return try writer.log.closeReturningHighestIndex(segment: segment) } catch {
          guard error == .noSpace else { throw .failed("\(error)") }
          // A new segment may still lack the hard state.
          try writer.syncLog()
          throw .noSpace
        }
      }
    } catch {
      if error == .noSpace { return .waits }
      if case .failed = error { self.fail(error) }
      throw error
    }
    guard let highest else { return .unneeded }
    // Entries that are not applied yet exist only in the log, so the segment must stay until they are applied.
    guard self.appliedIndex >= highest else { return .waits }
    Self.requestCheckpoint(self.checkpoints, waits: true)
    try self.live.throwIfFailed()
    let retainedAfter = self.live.state.withLock { state in
      state.releaseSlotsRetainedForMembers()
      return state.entriesReadableAfter
    }
    guard retainedAfter >= highest else { return .waits }
    self.queue.withLock {
      $0.recycleThrough = max($0.recycleThrough ?? retainedAfter, retainedAfter)
      _ = $0.allowWritesAgain()
    }
    self.queue.wakeAll()
    // The writing thread runs this job after recycling the segments.
    let first = try self.runOnWriterThread { (writer) throws(StoreError) in writer.log.durableSegments.first?.sequence }
    return first.map { $0 > segment } == true ? .repaired : .waits
  }

  private func rewriteHeader() throws(StoreError) -> RepairOutcome {
    guard self.headerFile.isDamaged else { return .unneeded }
    do throws(FileError) { try self.headerFile.rewrite() } catch {
      // The header is replaced by a rename, so the existing file is always complete.
      return error == .noSpace ? .waits : .failed
    }
    return self.headerFile.isDamaged ? .failed : .repaired
  }

  private func repairFactOrSession(
    _ place: DamagePlace, _ kinds: [SnapshotItemKind], isKnown: Bool
  ) throws(StoreError) -> RepairOutcome {
    func isPlaceDamaged() throws(StoreError) -> Bool {
      for kind in kinds {
        if try self.scanRowsConfirmingDamage(kind, after: nil, byteCountMax: .max).damaged.contains(place) {
          return true
        }
      }
      return false
    }
    guard try isPlaceDamaged() else { return .unneeded }
    guard isKnown else { return .needsNewStore }
    guard try self.rewriteSessionsAndFacts() else { return .waits }
    return try isPlaceDamaged() ? .needsNewStore : .repaired
  }

  /// Writes a checkpoint with all sessions and facts. Returns false if the disk is full.
  private func rewriteSessionsAndFacts() throws(StoreError) -> Bool {
    self.live.state.withLock { $0.scheduleSessionAndFactRewrite() }
    Self.requestCheckpoint(self.checkpoints, waits: true)
    try self.live.throwIfFailed()
    if let error = self.checkpoints.withLock({ $0.lastError }) {
      guard error == .noSpace else { throw error }
      return false
    }
    return true
  }

  private func hasDamagedRow(_ place: DamagePlace) throws(StoreError) -> Bool {
    let scan: RowScan
    switch place {
    case .record(let inode):
      scan = try self.scanRowsConfirmingDamage(
        .record, after: inode > 0 ? .record(inode - 1) : nil, byteCountMax: .max, through: .record(inode))
    case .blockMap(let inode, let level, let group):
      let key = BlockGroupKey(inode: inode, level: level, group: group)
      scan = try self.scanRowsConfirmingDamage(
        .blocks, after: .blocks(key, covered: 1), byteCountMax: .max,
        through: .blocks(key, covered: BlockGroup.blockCountMax))
    case .certificate(let digest):
      scan = try self.scanRowsConfirmingDamage(
        .certificate, after: nil, byteCountMax: .max, through: .certificate(digest))
    default: return true
    }
    return scan.damaged.contains(place)
  }

  private func repairIndex(_ part: String) throws(StoreError) -> RepairOutcome {
    let index = self.live.index
    if part == "applied" {
      guard try index.checkStructure().damaged.contains(.index(part)) else { return .unneeded }
      guard try self.rewriteSessionsAndFacts() else { return .waits }
      return try index.checkStructure().damaged.contains(.index(part)) ? .needsNewStore : .repaired
    }
    if let derived = DerivedIndexPart(rawValue: part) {
      do throws(StoreError) {
        guard try index.rebuildIfRecordsIntact(derived) else { return .needsNewStore }
      } catch {
        switch error {
        case .noSpace: return .waits
        case .damaged: return .needsNewStore
        default: throw error
        }
      }
      return try index.checkStructure().damaged.contains(derived.place) ? .needsNewStore : .repaired
    }
    let damaged = try index.checkStructure().damaged.filter { place in
      !DerivedIndexPart.allCases.contains { $0.place == place }
    }
    return damaged.isEmpty ? .unneeded : .needsNewStore
  }
}
