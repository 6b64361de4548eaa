// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Blocks that were read at one version of their inode.
package struct BlockContents: Sendable {
  package let firstIndex: UInt64
  package let blockSize: Int
  /// The version that was read: the newest one if none was requested.
  package let version: UInt64
  /// All blocks one after the other; zeros for a hole.
  package fileprivate(set) var bytes: [UInt8]
  package fileprivate(set) var isHole: [Bool]

  package var indexes: Range<UInt64> { self.firstIndex..<self.firstIndex + UInt64(self.isHole.count) }

  /// The bytes of a block in `indexes`, nil for a hole.
  package subscript(index: UInt64) -> ArraySlice<UInt8>? {
    let position = Int(index - self.firstIndex)
    if self.isHole[position] { return nil }
    return self.bytes[position * self.blockSize..<(position + 1) * self.blockSize]
  }
}

extension BlockContents {
  /// Creates the value from blocks that another process has sent.
  ///
  /// - Returns: nil if `bytes` does not have the size of these blocks.
  package init?(first: UInt64, blockSize: Int, version: UInt64, received bytes: [UInt8], isHole: [Bool]) {
    guard blockSize > 0, bytes.count == isHole.count * blockSize else { return nil }
    (self.firstIndex, self.blockSize, self.version, self.bytes, self.isHole) = (
      first, blockSize, version, bytes, isHole
    )
  }
}

/// Keeps a version of an inode readable until the pin is released or deallocated.
package final class Pin: Sendable {
  package let inode: UInt64
  package let version: UInt64
  private let live: LiveState
  private let isHeld = Mutex(true)

  fileprivate init(inode: UInt64, version: UInt64, live: LiveState) {
    self.inode = inode
    self.version = version
    self.live = live
  }

  deinit { self.release() }

  /// Ends the pin. May be called more than once.
  package func release() {
    guard
      self.isHeld.withLock({ isHeld in
        defer { isHeld = false }
        return isHeld
      })
    else { return }
    self.live.state.withLock { $0.unpin(self.inode, version: self.version) }
  }
}

extension SectorStore {
  // MARK: Records, sessions and facts

  /// The newest durable record. May wait for the disk; see ``recordIfInMemory(_:)``.
  package func record(_ inode: UInt64) throws(StoreError) -> StoredRecord? {
    try self.live.throwIfFailed()
    return try self.live.record(inode)
  }

  package enum CachedRecord: Sendable {
    case known(StoredRecord?)
    /// The record is not in memory. Only ``record(_:)`` can answer.
    case onDisk
  }

  /// The newest durable record, if it is known without waiting for the disk.
  package func recordIfInMemory(_ inode: UInt64) throws(StoreError) -> CachedRecord {
    try self.live.throwIfFailed()
    return switch self.live.state.withLock({ $0.record(inode) }) {
    case .value(let record): .known(record)
    case .inIndex: .onDisk
    }
  }

  /// The newest durable records of several inodes. May wait for the disk, but uses at most one transaction.
  ///
  /// - Parameter caches: whether to keep records from the disk in memory.
  /// - Returns: nil for a record that is missing or unreadable. ``record(_:)`` tells which, and records the damage.
  package func intactRecords(_ inodes: [UInt64], caches: Bool) throws(StoreError) -> [StoredRecord?] {
    try self.live.throwIfFailed()
    return try self.live.intactRecords(inodes, caches: caches)
  }

  /// Like ``recordIfInMemory(_:)``, for several inodes at the same moment.
  package func recordsIfInMemory(_ inodes: [UInt64]) throws(StoreError) -> [CachedRecord] {
    try self.live.throwIfFailed()
    return self.live.state.withLock { state in
      inodes.map { if case .value(let record) = state.record($0) { .known(record) } else { .onDisk } }
    }
  }

  /// Inodes whose record names this parent, in order. May wait for the disk.
  package func inodes(parent: UInt64) throws(StoreError) -> [UInt64] {
    try self.live.throwIfFailed()
    return try self.live.inodes(parent: parent)
  }

  /// The selected inodes, in order. May wait for the disk.
  package func inodes(_ selection: InodeSelection) throws(StoreError) -> [UInt64] {
    try self.live.throwIfFailed()
    return try self.live.inodes(selection)
  }

  /// Inodes whose record has these flags, in order. May wait for the disk.
  package func inodes(flag: RecordFlags) throws(StoreError) -> [UInt64] {
    try self.live.throwIfFailed()
    return try self.live.inodes(flag: flag)
  }

  /// Whether an operation has been applied. Waits for the disk only if the operation is an old one.
  package func operationStatus(_ session: SessionID, sequence: UInt64) throws(StoreError) -> OperationStatus {
    try self.live.throwIfFailed()
    return try self.live.operationStatus(session, sequence: sequence)
  }

  /// Whether an operation is known to be new without reading the disk.
  package func isOperationKnownToBeNew(_ session: SessionID, sequence: UInt64) -> Bool {
    self.live.state.withLock { $0.operationStatusInMemory(session, sequence: sequence) } == .new
  }

  /// An open session; nil if it does not exist.
  package func session(_ session: SessionID) throws(StoreError) -> SessionHeader? {
    try self.live.throwIfFailed()
    return self.live.state.withLock { $0.sessions[session] }
  }

  /// Whether a session was evicted, or is damaged, so that the results of its operations are unknown. Covers the last
  /// 65,536 such sessions since the store was opened.
  package func wasSessionLost(_ session: SessionID) throws(StoreError) -> Bool {
    try self.live.throwIfFailed()
    return self.live.state.withLock { $0.wasLost(session) }
  }

  /// The certificate chain with this digest; nil if it is not stored. May wait for the disk.
  package func certificate(_ digest: Digest) throws(StoreError) -> [UInt8]? {
    try self.live.throwIfFailed()
    return try self.live.certificate(digest)
  }

  package func fact(_ key: String) throws(StoreError) -> [UInt8]? {
    try self.live.throwIfFailed()
    return self.live.state.withLock { $0.facts[key] }
  }

  /// The facts whose names have this prefix.
  package func facts(prefix: String) throws(StoreError) -> [String: [UInt8]] {
    try self.live.throwIfFailed()
    return self.live.state.withLock { state in state.facts.filter { $0.key.hasPrefix(prefix) } }
  }

  // MARK: Pins

  /// Keeps a version readable: the newest one, which is the default, or one that is already pinned. Throws
  /// `versionGone` and `unknownInode`. May wait for the disk.
  package func pin(_ inode: UInt64, version: UInt64? = nil) throws(StoreError) -> Pin {
    try self.live.throwIfFailed()
    guard let taken = try self.takePin(inode, version: version, isStrict: true, mayWait: true) else {
      throw .unknownInode(inode)
    }
    return Pin(inode: inode, version: taken.version, live: self.live)
  }

  struct PinnedVersion {
    var version: UInt64
    /// Whether all data of the version is kept: it is the newest, or was pinned already.
    var isWhole: Bool
  }

  /// Pins a version of an inode, until `unpin` is called. If `isStrict`, throws for a version whose data is not kept
  /// completely. Nil if this would wait for the disk and `mayWait` is false.
  func takePin(
    _ inode: UInt64, version: UInt64?, isStrict: Bool, mayWait: Bool
  ) throws(StoreError) -> PinnedVersion? {
    while true {
      let outcome = self.live.state.withLock { state -> Result<PinnedVersion, StoreError>? in
        if let version, state.isFullyPinned(inode, version: version) {
          state.pin(inode, version: version, isWhole: true)
          return .success(PinnedVersion(version: version, isWhole: true))
        }
        guard case .value(let record) = state.record(inode) else { return nil }
        guard let current = record?.version else {
          return .failure(version.map { .versionGone(inode: inode, version: $0, current: nil) } ?? .unknownInode(inode))
        }
        let wanted = version ?? current
        if wanted > current || isStrict && wanted < current {
          return .failure(.versionGone(inode: inode, version: wanted, current: current))
        }
        state.pin(inode, version: wanted, isWhole: wanted == current)
        return .success(PinnedVersion(version: wanted, isWhole: wanted == current))
      }
      if let outcome { return try outcome.get() }
      if !mayWait { return nil }
      guard try self.live.record(inode) != nil else {
        // Neither the index nor the layers have this record.
        throw version.map { .versionGone(inode: inode, version: $0, current: nil) } ?? .unknownInode(inode)
      }
    }
  }

  // MARK: Blocks

  /// The number of sectors that an inode stores after a truncation at `end` and a write of `added`. May wait for the
  /// disk.
  package func sectorCount(of inode: UInt64, before end: UInt64, adding added: Set<UInt64>) throws(StoreError) -> UInt64
  {
    try self.live.throwIfFailed()
    // Read the layers first: a layer that is written to the index meanwhile is then found there.
    let recent: Set<BlockGroupKey> = self.live.state.withLock {
      $0.blockGroupKeysInLayers(inode: inode, affectedBy: BlockTruncation(version: .max, keptCounts: []))
    }
    var count: Int = added.count
    func add(_ keys: [BlockGroupKey]) throws(StoreError) {
      for key in keys where key.level == 0 && key.firstIndex < end {
        let pointers: [BlockPointer] = try self.live.blockGroup(key)?.pointers ?? []
        count += zip(key.firstIndex..<end, pointers).count { $1.slot != nil && !added.contains($0) }
      }
    }
    try add(Array(recent))
    var page: [BlockGroupKey] = []
    repeat {
      page = try self.live.index.blockGroups(
        inode: inode, after: page.last, countMax: self.configuration.removedBlockGroupsPerStepMax
      ).map(\.key)
      try add(page.filter { !recent.contains($0) })
    } while !page.isEmpty
    return UInt64(count)
  }

  /// Reads blocks at a version of the inode; nil is the newest. Can throw `versionGone` for a version that is neither
  /// the newest nor pinned. Runs on the caller's thread if everything is in memory, otherwise on the store's.
  package func readBlocks(
    inode: UInt64, level: UInt8, indexes: Range<UInt64>, version: UInt64? = nil
  ) async throws(StoreError) -> BlockContents {
    if let range = try self.readBlockContents(inode, level, indexes, version, mayWait: false) { return range }
    return try await self.runOnReaderThread { () throws(StoreError) in
      try self.readBlocksSynchronously(inode: inode, level: level, indexes: indexes, version: version)
    }
  }

  /// Like ``readBlocks(inode:level:indexes:version:)``, but runs on the caller's thread, which may wait for the disk.
  package func readBlocksSynchronously(
    inode: UInt64, level: UInt8, indexes: Range<UInt64>, version: UInt64? = nil
  ) throws(StoreError) -> BlockContents {
    guard let range = try self.readBlockContents(inode, level, indexes, version, mayWait: true) else {
      throw .failed("a read that may wait was left undone")
    }
    return range
  }

  /// Nil if the read would wait for the disk and `mayWait` is false.
  private func readBlockContents(
    _ inode: UInt64, _ level: UInt8, _ indexes: Range<UInt64>, _ version: UInt64?, mayWait: Bool
  ) throws(StoreError) -> BlockContents? {
    try self.live.throwIfFailed()
    // Pin the version, so that its slots are not reused during the read.
    guard let pin = try self.takePin(inode, version: version, isStrict: false, mayWait: mayWait) else { return nil }
    defer { self.live.state.withLock { $0.unpin(inode, version: pin.version) } }
    guard let pointers = try self.blockPointers(inode, level, indexes, pin, mayWait: mayWait) else { return nil }
    var range = BlockContents(
      firstIndex: indexes.lowerBound, blockSize: self.configuration.blockSize(level: level), version: pin.version,
      bytes: [],
      isHole: pointers.map { $0.slot == nil })
    var outcome: Result<Bool, StoreError> = .success(true)
    range.bytes = [UInt8](unsafeUninitializedCapacity: pointers.count * range.blockSize) { buffer, initialized in
      let raw = UnsafeMutableRawBufferPointer(
        rebasing: UnsafeMutableRawBufferPointer(buffer)[..<(pointers.count * range.blockSize)])
      outcome = Result { () throws(StoreError) in
        try self.readAndVerifySlots(inode, level, indexes.lowerBound, pointers, into: raw, mayWait: mayWait)
      }
      if case .success(true) = outcome { initialized = raw.count }
    }
    return try outcome.get() ? range : nil
  }

  private func blockPointers(
    _ inode: UInt64, _ level: UInt8, _ indexes: Range<UInt64>, _ pin: PinnedVersion, mayWait: Bool
  ) throws(StoreError) -> [BlockPointer]? {
    var pointers: [BlockPointer] = []
    pointers.reserveCapacity(indexes.count)
    var index = indexes.lowerBound
    while index < indexes.upperBound {
      let key = BlockGroupKey(inode: inode, level: level, group: index >> 6)
      let end = min(key.firstIndex + UInt64(BlockGroup.blockCountMax), indexes.upperBound)
      guard let group = try self.blockGroupOrEmpty(key, pin, mayWait: mayWait) else { return nil }
      for position in index..<end { pointers.append(group[Int(position - key.firstIndex)]) }
      index = end
    }
    return pointers
  }

  /// A block group as of a pinned version; empty if all of its blocks are holes. Nil only if `mayWait` is false and the
  /// index must be read from the disk.
  func blockGroupOrEmpty(_ key: BlockGroupKey, _ pin: PinnedVersion, mayWait: Bool) throws(StoreError) -> BlockGroup? {
    // If all data of the version is kept, that includes groups that a later truncation has removed.
    let truncatedThrough = pin.isWhole ? pin.version : .max
    while true {
      let (old, newest) = self.live.state.withLock { state in
        let old = state.pastBlockGroup(key, version: pin.version, isWhole: pin.isWhole)
        return (old, old == nil ? state.blockGroup(key, truncatedThrough: truncatedThrough) : .value(nil))
      }
      if let old { return old }
      if case .value(let group) = newest {
        if let group, group.version <= pin.version { return group }
        // A group has no row if all of its blocks are holes. If all data of the version is kept, they were holes then,
        // too.
        if group == nil, pin.isWhole { return .empty }
        try self.throwVersionUnavailable(key.inode, pin)
      }
      if !mayWait { return nil }
      let group = try self.live.blockGroup(key)
      // If the group was replaced during the lookup, try again: the old version was kept.
      let isCurrent = self.live.state.withLock { state in
        if case .inIndex = state.blockGroup(key) { return true }
        return false
      }
      if group == nil, isCurrent {
        if pin.isWhole { return .empty }
        try self.throwVersionUnavailable(key.inode, pin)
      }
    }
  }

  private func throwVersionUnavailable(_ inode: UInt64, _ pin: PinnedVersion) throws(StoreError) -> Never {
    throw .versionGone(inode: inode, version: pin.version, current: try self.live.record(inode)?.version)
  }

  private func readAndVerifySlots(
    _ inode: UInt64, _ level: UInt8, _ first: UInt64, _ pointers: [BlockPointer],
    into buffer: UnsafeMutableRawBufferPointer, mayWait: Bool
  ) throws(StoreError) -> Bool {
    let files = level == 0 ? self.sectors : self.nodes
    let blockSize = files.slotBytes
    var position = 0
    while position < pointers.count {
      let start = position
      position += 1
      guard let slot = pointers[start].slot else {
        fillWithZeros(buffer, start * blockSize, blockSize)
        continue
      }
      let damage = StoreError.damaged(.block(inode: inode, level: level, index: first + UInt64(start)))
      guard let place = files.locationWithRemainingSlots(of: slot) else {
        self.live.reportDamage(damage)
        throw damage
      }
      // Read adjacent slots together.
      while position < pointers.count, position - start < place.slotCount,
        pointers[position].slot == slot + UInt64(position - start)
      {
        position += 1
      }
      let piece = UnsafeMutableRawBufferPointer(rebasing: buffer[start * blockSize..<position * blockSize])
      let count: Int?
      do throws(FileError) {
        count =
          try mayWait
          ? place.file.readAll(into: piece, at: place.offset) : place.file.readCached(into: piece, at: place.offset)
      } catch {
        self.live.reportDamage(damage)
        throw damage
      }
      guard let count, mayWait || count == piece.count else { return false }
      for number in start..<position {
        let bytes = UnsafeRawBufferPointer(rebasing: buffer[number * blockSize..<(number + 1) * blockSize])
        guard (number + 1 - start) * blockSize <= count, pointers[number].matches(bytes) else {
          let damage = StoreError.damaged(.block(inode: inode, level: level, index: first + UInt64(number)))
          self.live.reportDamage(damage)
          throw damage
        }
      }
    }
    return true
  }
}

private func fillWithZeros(_ buffer: UnsafeMutableRawBufferPointer, _ offset: Int, _ count: Int) {
  UnsafeMutableRawBufferPointer(rebasing: buffer[offset..<offset + count])
    .initializeMemory(as: UInt8.self, repeating: 0)
}
