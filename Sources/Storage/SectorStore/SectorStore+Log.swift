// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The header of an entry that is in the log.
package struct LogEntryHeader: Hashable, Sendable {
  package enum Kind: Hashable, Sendable {
    case change
    case noop
    /// The members of the cluster, in the encoding of the layer above.
    case membership([UInt8])
  }

  package let term: UInt64
  package let kind: Kind
  /// Size of a change: its entry in the log, plus its blocks in the data files. 0 for other entries.
  package let changeByteCount: Int
}

/// The state of the log when the store was opened.
package struct RecoveredLog: Hashable, Sendable {
  package let hardState: LogTermAndVote
  /// The last entry that had been applied.
  package let applied: LogIndex
  package let appliedTerm: UInt64
  /// The entries after `applied`, without gaps.
  package let unappliedEntries: [LogEntryHeader]
  /// The entries through `applied` that other members can still get. They do not change the membership.
  package private(set) var retainedEntries: [LogEntryHeader] = []
  /// The term of the entry before `retainedEntries`; `appliedTerm` if there are none.
  package private(set) var termBeforeRetainedEntries: UInt64

  package init(hardState: LogTermAndVote, applied: LogIndex, appliedTerm: UInt64, entries: [LogEntryHeader]) {
    self.hardState = hardState
    self.applied = applied
    self.appliedTerm = appliedTerm
    self.unappliedEntries = entries
    self.termBeforeRetainedEntries = appliedTerm
  }

  func preceded(by retained: RetainedLog) -> RecoveredLog {
    guard !retained.headers.isEmpty else { return self }
    var log: RecoveredLog = self
    (log.retainedEntries, log.termBeforeRetainedEntries) = (retained.headers, retained.precedingTerm)
    return log
  }
}

/// The log as the consensus of a cluster uses it. See ``LogOwner``.
extension SectorStore {
  /// The state of the log when the store was opened.
  package var recoveredLog: RecoveredLog { self.recovered }

  /// From now on, the owner decides the contents of the log. ``enqueue(_:)`` must not be used any more.
  package func setOwner(_ owner: any LogOwner) { self.owner.withLock { $0 = owner } }

  /// Sets whether other members may ask for entries. If so, entries and their blocks are kept for at least one more
  /// checkpoint.
  package func setRetainsEntries(_ retains: Bool) { self.live.state.withLock { $0.retainsEntriesForMembers = retains } }

  /// Queues a write. The log's owner is told when it is durable. The order of calls is the order on the disk.
  package func write(_ write: LogWrite) throws(StoreError) {
    let pieces = QueuedWork.pieces(of: write, self.configuration)
    let wakes = try self.queue.withLock { queue throws(StoreError) in
      var wakes = false
      for piece in pieces where try queue.append(piece) { wakes = true }
      return wakes
    }
    if wakes { self.queue.wakeAll() }
  }

  /// Applies entries that are already durable, and tells the log's owner. Both can happen before the call returns, so
  /// do not hold a lock that the owner takes when it is told.
  package func apply(through index: LogIndex) {
    if self.apply(through: index, mayWait: false) { return }
    if self.queue.withLock({ $0.requestApply(through: index) }) { self.queue.wakeAll() }
  }

  /// Retries writes that found no disk space.
  package func retryWrites() {
    if self.queue.withLock({ $0.allowWritesAgain() }) { self.queue.wakeAll() }
  }

  /// The last entry that has been applied.
  package var appliedIndex: LogIndex { self.live.state.withLock { $0.appliedIndex } }

  /// Entries after this one can still be read, with their blocks.
  package var entriesRetainedAfter: LogIndex { self.live.state.withLock { $0.entriesReadableAfter } }

  /// Reads entries back, with the bytes of their blocks, for a member that lacks them.
  ///
  /// - Parameters:
  ///   - range: durable entries. Entries that are not in the log are left out.
  ///   - byteCountMax: where to stop; at least one entry is read, regardless of its size.
  /// - Throws: `entriesGone` if the first entry is no longer kept.
  package func readLogEntries(
    _ range: ClosedRange<LogIndex>, byteCountMax: Int
  ) async throws(StoreError) -> [(index: LogIndex, entry: LogWrite.Entry)] {
    guard range.lowerBound > self.entriesRetainedAfter else { throw .entriesGone }
    let result: Result<[SegmentedLog.EntryLocation], StoreError> = await { [queue] in
      var refusal: StoreError?
      let places = await withCheckedContinuation {
        (continuation: CheckedContinuation<[SegmentedLog.EntryLocation], Never>) in
        do throws(StoreError) {
          let lookup = EntryLocationRequest(range: range, continuation: continuation)
          if try queue.withLock({ queue throws(StoreError) in try queue.append(lookup) }) { queue.wakeAll() }
        } catch {
          refusal = error
          continuation.resume(returning: [])
        }
      }
      return refusal.map { .failure($0) } ?? .success(places)
    }()
    let places = try result.get()
    return try await self.runOnReaderThread { () throws(StoreError) in
      do throws(StoreError) { return try self.readEntries(places, byteCountMax: byteCountMax) } catch {
        // If the segment or the slots were reused during the read, the entries are gone, not damaged.
        if range.lowerBound <= self.entriesRetainedAfter { throw .entriesGone }
        self.live.reportDamage(error)
        throw error
      }
    }
  }

  private func readEntries(
    _ places: [SegmentedLog.EntryLocation], byteCountMax: Int
  ) throws(StoreError) -> [(index: LogIndex, entry: LogWrite.Entry)] {
    var entries: [(index: LogIndex, entry: LogWrite.Entry)] = []
    var byteCount = 0
    for place in places {
      let entry = try SegmentedLog.entry(at: place)
      guard let content = LogContent(encoded: entry.payload), content.hasValidBlockLengths(self.configuration) else {
        throw .damaged(.logEntry(entry.index))
      }
      byteCount += entry.payload.count
      let payload: LogPayload
      switch content {
      case .noop: payload = .noop
      case .membership(let bytes): payload = .membership(bytes)
      case .change(let body):
        if body.inlinedBlockBytes.isEmpty {
          byteCount += body.blocks.reduce(0) {
            $0 + $1.checksums.count * self.configuration.blockSize(level: $1.level)
          }
        }
        if !entries.isEmpty, byteCount > byteCountMax { return entries }
        payload = .change(try self.change(body))
      }
      entries.append((entry.index, .init(term: entry.term, payload: payload)))
      if byteCount >= byteCountMax { break }
    }
    return entries
  }

  /// Restores a change, with the bytes of its blocks.
  private func change(_ body: LoggedChange) throws(StoreError) -> Change {
    var change = Change()
    change.conditions = body.conditions
    change.records = body.records
    change.truncations = body.truncations
    change.sessionsOpened = body.sessionsOpened
    change.operations = body.operations
    change.certificates = body.certificates
    change.facts = body.facts
    change.callerData = body.callerData
    for (number, placed) in body.blocks.enumerated() {
      let files = placed.level == 0 ? self.sectors : self.nodes
      if !body.inlinedBlockBytes.isEmpty {
        let bytes = body.inlinedBlockBytes[number]
        change.blocks.append(
          BlockRangeWrite(
            inode: placed.inode, level: placed.level, index: placed.index, bytes: bytes, blockSize: files.slotBytes))
        continue
      }
      var bytes: [UInt8] = []
      bytes.reserveCapacity(placed.checksums.count * files.slotBytes)
      for run in placed.runs {
        var slot = run.first
        let end = run.first + UInt64(run.count)
        while slot < end {
          guard let place = files.locationWithRemainingSlots(of: slot) else {
            throw .damaged(.block(inode: placed.inode, level: placed.level, index: placed.index))
          }
          let count = min(Int(end - slot), place.slotCount)
          do throws(FileError) {
            bytes += try place.file.readUpTo(count: count * files.slotBytes, at: place.offset)
          } catch {
            throw StoreError(error)
          }
          slot += UInt64(count)
        }
      }
      let block = BlockRangeWrite(
        inode: placed.inode, level: placed.level, index: placed.index, bytes: bytes, blockSize: files.slotBytes)
      if let wrong = zip(block.checksums, placed.checksums).enumerated().first(where: { $1.0 != $1.1 })?.offset {
        throw .damaged(.block(inode: placed.inode, level: placed.level, index: placed.index + UInt64(wrong)))
      }
      change.blocks.append(block)
    }
    return change
  }

  // MARK: The cluster's membership

  static let membershipFactKey = "group.membership"
  /// Prefix of the facts that name members. A change of these facts, of the membership, or of a credential record soon
  /// causes a checkpoint: a starting member needs this data before it applies the log.
  package static let clusterMemberFactPrefix = "member."

  /// The membership at the last applied entry, in the encoding of the layer above, and the index of the entry that set
  /// it, which is zero for the first membership.
  package func membership() throws(StoreError) -> (index: LogIndex, bytes: [UInt8])? {
    guard let value = try self.fact(Self.membershipFactKey) else { return nil }
    guard value.count >= 8 else { throw .damaged(.fact(Self.membershipFactKey)) }
    return (LogIndex(value.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }), Array(value.dropFirst(8)))
  }

  /// The fact that stores a membership, for the first change of a new cluster.
  package static func membershipFact(_ bytes: [UInt8]) -> Change.Fact {
    .init(key: self.membershipFactKey, value: self.membershipFactValue(bytes, at: .zero))
  }

  static func membershipFactValue(_ bytes: [UInt8], at index: LogIndex) -> [UInt8] {
    withUnsafeBytes(of: index.rawValue.bigEndian, Array.init) + bytes
  }
}
