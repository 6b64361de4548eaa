// SPDX-License-Identifier: Apache-2.0

/// Work for the writing thread.
struct QueuedWork: Sendable {
  enum Work: Sendable {
    /// A change that the store numbers itself, and applies as soon as it is durable.
    case change(Change, PendingChange)
    /// A write that the owner of the log has numbered. The owner decides when to apply it.
    case write(LogWrite)
  }

  let work: Work
  let blockBytesOutsideLog: Int
  let logBytes: Int

  init(change: Change, pending: PendingChange, _ configuration: StoreConfiguration) {
    self.work = .change(change, pending)
    (self.blockBytesOutsideLog, self.logBytes) = Self.entrySizeUpperBounds(.change(change), configuration)
  }

  private init(write: LogWrite, blockBytes: Int, logBytes: Int) {
    self.work = .write(write)
    self.blockBytesOutsideLog = blockBytes
    self.logBytes = logBytes
  }

  /// Splits a write into consecutive pieces, two of which always fit into a segment. Only the last has the write's id.
  static func pieces(of write: LogWrite, _ configuration: StoreConfiguration) -> [QueuedWork] {
    let logBytesMax = configuration.logSegmentBytes / 4
    var pieces: [QueuedWork] = []
    var rest = write
    rest.entries = []
    var (blockBytes, logBytes) = (0, SegmentedLog.hardStateBytes)
    for entry in write.entries {
      let bytes = Self.entrySizeUpperBounds(entry.payload, configuration)
      if !rest.entries.isEmpty, logBytes + bytes.log > logBytesMax {
        let next = LogIndex(rest.firstIndex.rawValue + UInt64(rest.entries.count))
        rest.id = nil
        pieces.append(QueuedWork(write: rest, blockBytes: blockBytes, logBytes: logBytes))
        rest = LogWrite(id: write.id, hardState: nil, truncation: nil, firstIndex: next, entries: [])
        rest.bypassesCache = write.bypassesCache
        (blockBytes, logBytes) = (0, SegmentedLog.hardStateBytes)
      }
      rest.entries.append(entry)
      blockBytes += bytes.blocks
      logBytes += bytes.log
    }
    pieces.append(QueuedWork(write: rest, blockBytes: blockBytes, logBytes: logBytes))
    return pieces
  }

  /// Upper bounds for the size of an entry: bytes written to slots before the entry is logged, and bytes of its frame.
  private static func entrySizeUpperBounds(
    _ payload: LogPayload, _ configuration: StoreConfiguration
  ) -> (blocks: Int, log: Int) {
    switch payload {
    case .change(let change):
      let (body, blocks) = (LoggedChange.byteCountMaxWithoutBlocks(of: change), Self.blockBytes(change))
      if LoggedChange.inlinesBlocks(change, configuration) {
        return (0, SegmentedLog.frameBytes(payload: body + blocks + change.blocks.count * 4))
      }
      return (blocks, SegmentedLog.frameBytes(payload: body))
    case .noop: return (0, SegmentedLog.frameBytes(payload: 1))
    case .membership(let bytes): return (0, SegmentedLog.frameBytes(payload: bytes.count + 1))
    }
  }

  static func blockBytes(_ change: Change) -> Int { change.blocks.reduce(0) { $0 + $1.bytes.count } }

  var byteCount: Int { self.blockBytesOutsideLog + self.logBytes }

  var pending: PendingChange? {
    if case .change(_, let pending) = self.work { pending } else { nil }
  }
}

/// A request for the locations of entries in the log. Entries that are not in the log are left out of the answer.
struct EntryLocationRequest: Sendable {
  var range: ClosedRange<LogIndex>
  var continuation: CheckedContinuation<[SegmentedLog.EntryLocation], Never>
}

/// A job for the writing thread between batches, such as a repair. Either `body` or `refuse` is called.
struct BetweenBatchesJob: Sendable {
  var body: @Sendable (inout Writer) -> Void
  /// Called if the store is closing or closed.
  var refuse: @Sendable () -> Void
}

/// The queue of the writing thread, limited in number and bytes.
struct WriteQueue: Sendable {
  enum Phase: Hashable, Sendable {
    case open
    /// The store is closing. Work in the queue is still done.
    case closing
    case stopped(StoreError)
  }

  private let countMax: Int
  private let bytesMax: Int
  private(set) var phase = Phase.open
  private var queuedWork: [QueuedWork] = []
  private var queueStart = 0
  private(set) var byteCount = 0
  /// Whether the writing thread is waiting and must be woken.
  private var isWriterIdle = false
  /// Entries through this one are ready to be applied.
  private var applyThrough: LogIndex?
  /// Whether a write of the log's owner found no disk space. Then no write is tried until ``allowWritesAgain()``.
  private(set) var isWaitingForDiskSpace = false
  /// Requests for the locations of entries.
  var locationRequests: [EntryLocationRequest] = []
  /// Jobs to run between batches, such as repairs.
  private var jobs: [BetweenBatchesJob] = []
  /// Log segments up to this entry may be used again.
  var recycleThrough: LogIndex?
  /// Whether a batch must come before the next segment is recycled.
  private var mustWriteBeforeRecycling = false
  var queueSpaceWaiters: [CheckedContinuation<Void, Never>] = []
  var isWriterRunning = true

  init(countMax: Int, bytesMax: Int) {
    self.countMax = max(countMax, 1)
    self.bytesMax = bytesMax
  }

  var count: Int { self.queuedWork.count - self.queueStart }
  var isFull: Bool {
    self.phase == .open && self.count > 0 && (self.count >= self.countMax || self.byteCount >= self.bytesMax)
  }

  private func requireOpen() throws(StoreError) {
    switch self.phase {
    case .open: break
    case .closing: throw .closed
    case .stopped(let error): throw error
    }
  }

  /// Adds work to the queue. Returns whether the caller must wake the writing thread.
  mutating func append(_ work: QueuedWork) throws(StoreError) -> Bool {
    try self.requireOpen()
    // Refuse only changes that the store numbers itself. The log's owner limits the number of its own writes.
    if self.isFull, work.pending != nil { throw .queueFull }
    self.queuedWork.append(work)
    self.byteCount += work.byteCount
    return exchange(&self.isWriterIdle, with: false)
  }

  /// Lets entries through this one be applied. Returns whether the writing thread must be woken.
  mutating func requestApply(through index: LogIndex) -> Bool {
    self.applyThrough = max(self.applyThrough ?? index, index)
    return exchange(&self.isWriterIdle, with: false)
  }

  /// Returns writes that found no disk space to the front of the queue.
  mutating func putBack(_ work: [QueuedWork]) {
    self.queuedWork.replaceSubrange(..<self.queueStart, with: work)
    self.queueStart = 0
    self.byteCount += work.reduce(0) { $0 + $1.byteCount }
    self.isWaitingForDiskSpace = true
  }

  /// Allows writes again after a lack of disk space. Returns whether the writing thread must be woken.
  mutating func allowWritesAgain() -> Bool {
    guard self.isWaitingForDiskSpace else { return false }
    self.isWaitingForDiskSpace = false
    return exchange(&self.isWriterIdle, with: false)
  }

  /// Adds a request for the locations of entries. Returns whether the writing thread must be woken.
  mutating func append(_ lookup: EntryLocationRequest) throws(StoreError) -> Bool {
    try self.requireOpen()
    self.locationRequests.append(lookup)
    return exchange(&self.isWriterIdle, with: false)
  }

  /// Adds a job. Returns whether the writing thread must be woken.
  mutating func append(_ job: BetweenBatchesJob) throws(StoreError) -> Bool {
    try self.requireOpen()
    self.jobs.append(job)
    return exchange(&self.isWriterIdle, with: false)
  }

  /// Notes that more segments through this entry can be recycled.
  mutating func requestRecycling(through index: LogIndex) {
    self.recycleThrough = max(self.recycleThrough ?? index, index)
  }

  enum Work {
    case lookups([EntryLocationRequest])
    case jobs([BetweenBatchesJob])
    case batch([QueuedWork], room: [CheckedContinuation<Void, Never>])
    case apply(through: LogIndex)
    case recycle(LogIndex)
    case stop
  }

  /// The next work for the writing thread; nil if it must wait.
  mutating func next(batchBytes: Int, logBytes: Int) -> Work? {
    if case .stopped = self.phase { return .stop }
    // Alternate between recycling segments and writing batches. If changes are waiting all the time, segments must
    // still be recycled, or the log would fill the disk.
    let hasBatch = self.count > 0 && !self.isWaitingForDiskSpace
    if let index = self.recycleThrough, !self.mustWriteBeforeRecycling || !hasBatch {
      self.recycleThrough = nil
      self.mustWriteBeforeRecycling = true
      return .recycle(index)
    }
    if !self.locationRequests.isEmpty {
      defer { self.locationRequests.removeAll() }
      return .lookups(self.locationRequests)
    }
    // Recycle log segments before running repairs, which assume that it is done.
    if !self.jobs.isEmpty, self.recycleThrough == nil {
      defer { self.jobs.removeAll() }
      return .jobs(self.jobs)
    }
    if let index = self.applyThrough {
      self.applyThrough = nil
      return .apply(through: index)
    }
    if hasBatch {
      self.mustWriteBeforeRecycling = false
      let batch = self.takeBatch(batchBytes: batchBytes, logBytes: logBytes)
      defer { self.queueSpaceWaiters.removeAll() }
      return .batch(batch, room: self.queueSpaceWaiters)
    }
    if self.phase == .closing { return .stop }
    self.isWriterIdle = true
    return nil
  }

  private mutating func takeBatch(batchBytes: Int, logBytes: Int) -> [QueuedWork] {
    var end = self.queueStart
    var (blocks, log) = (0, 0)
    while end < self.queuedWork.count {
      blocks += self.queuedWork[end].blockBytesOutsideLog
      log += self.queuedWork[end].logBytes
      if end > self.queueStart, blocks > batchBytes || log > logBytes { break }
      self.byteCount -= self.queuedWork[end].byteCount
      end += 1
    }
    let batch = Array(self.queuedWork[self.queueStart..<end])
    if end == self.queuedWork.count {
      self.queuedWork.removeAll(keepingCapacity: true)
      self.queueStart = 0
    } else {
      // Shift the array only now and then, so that a long queue costs no more per change than a short one.
      self.queueStart = end
      if self.queueStart > self.queuedWork.count / 2 {
        self.queuedWork.removeSubrange(..<self.queueStart)
        self.queueStart = 0
      }
    }
    return batch
  }

  /// Enters a later phase, and returns the changes that are refused because of it.
  mutating func end(_ phase: Phase) -> [PendingChange] {
    if case .stopped = self.phase { return [] }
    self.phase = phase
    let waiters = self.queueSpaceWaiters
    self.queueSpaceWaiters.removeAll()
    for waiter in waiters { waiter.resume() }
    for lookup in self.locationRequests { lookup.continuation.resume(returning: []) }
    self.locationRequests.removeAll()
    for job in self.jobs { job.refuse() }
    self.jobs.removeAll()
    guard case .stopped = phase else { return [] }
    defer {
      self.queuedWork.removeAll()
      self.queueStart = 0
      self.byteCount = 0
    }
    return self.queuedWork[self.queueStart...].compactMap(\.pending)
  }
}
