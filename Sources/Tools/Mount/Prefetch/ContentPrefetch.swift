// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// Decides which small files to read before a program opens them, and keeps their bytes. It performs no I/O.
struct ContentPrefetch: Sendable {
  typealias Instant = ContinuousClock.Instant
  typealias File = (path: PathAndFileID, info: FileInfo)

  /// One call, which reads whole files. Pass it to ``record(_:for:at:)`` once.
  struct Batch: Sendable {
    let files: [File]
    fileprivate let ticket: LeaseCache.Ticket
    fileprivate let transfer: DownloadWindow.Transfer
  }

  private struct Guess: Sendable {
    let content: FileBytes
    let ticket: LeaseCache.Ticket
    let arrival: Instant
  }

  static let initialByteCount: Int = 256 << 10
  static let unusedContentTime: Duration = .seconds(10)
  /// Smaller than a call's limit, so that the program can begin while later batches arrive.
  private static let batchByteCountMax: Int = 256 << 10
  /// The cost of a file besides its bytes. It also limits the number of files in a batch.
  private static let overheadByteCount: Int = 1 << 10
  /// Larger bursts can delay the heartbeats of a busy member.
  private static let pendingCountMax: Int = 384
  private static let expectedCountMax: Int = 4

  var walk: TreeWalk = TreeWalk()
  private var credit: GuessCredit = GuessCredit(initial: Self.initialByteCount, limit: 4 << 20)
  private var window: DownloadWindow
  private var guesses: [FileID: Guess] = [:]
  /// The files whose calls are in flight.
  private(set) var pending: Set<FileID> = []
  /// The next files after those that were requested. Opening one earns credit, so that guessing can start again.
  private var expected: [FileID] = []
  /// The memory for guesses, including those in flight.
  private(set) var byteCount: Int = 0

  init(at now: Instant) { self.window = DownloadWindow(at: now) }

  /// Notes that a program opens a small file. Returns its content if that was read ahead, and is still current.
  mutating func open(_ file: TreeWalk.Step, in cache: LeaseCache, at now: Instant) -> FileBytes? {
    self.walk.visit(file, at: now)
    self.credit.recordAccess(at: now)
    let guess: Guess? = self.removeGuess(of: file.id)
    guard let leased = cache.descriptionWithoutUse(of: file.id, at: now) else { return nil }
    if guess != nil || self.expected.contains(file.id) { self.credit.recordUse(ofCost: Self.cost(of: leased.info)) }
    guard let guess, guess.content.info == leased.info else { return nil }
    // A break in the lease may have ended the permission to read, even if the file is unchanged.
    guard !cache.fences.stops(guess.ticket, about: .directory(leased.directory)) else {
      // The next files probably had the same break, and must be requested again.
      for (id, other) in self.guesses where other.ticket <= guess.ticket { _ = self.removeGuess(of: id) }
      return nil
    }
    return guess.content
  }

  /// Plans the guesses after ``open(_:in:at:)`` has returned nil. They take at most half of the free memory.
  mutating func batches(freeByteCount: Int, in cache: inout LeaseCache, at now: Instant) -> [Batch] {
    guard let ticket = cache.takeTicket(at: now) else { return [] }
    var linkRoom: Int = self.window.room(at: now)
    var room: Int = min(self.credit.balance, (freeByteCount - self.byteCount) / 2)
    var count: Int = self.pending.count
    var groups: [(files: [File], cost: Int)] = []
    var expected: [FileID] = []
    self.walk.predict(.file, in: cache) { [guesses, pending, cache] step in
      guard guesses[step.id] == nil, !pending.contains(step.id),
        let info = cache.descriptionWithoutUse(of: step.id, at: now)?.info,
        info.size <= UInt64(MountLimits.preloadedFileSizeMax)
      else { return true }
      let cost: Int = Self.cost(of: info)
      // The last file may exceed the window, which could otherwise never grow.
      guard expected.isEmpty, cost <= room, linkRoom > 0, count < Self.pendingCountMax else {
        expected.append(step.id)
        return expected.count < Self.expectedCountMax
      }
      (room, linkRoom, count) = (room - cost, linkRoom - cost, count + 1)
      if groups.last.map({ $0.cost + cost > Self.batchByteCountMax }) ?? true { groups.append(([], 0)) }
      groups[groups.count - 1].files.append((step.reference, info))
      groups[groups.count - 1].cost += cost
      return true
    }
    self.expected = expected
    return groups.map { files, cost in
      self.pending.formUnion(files.map(\.info.id))
      self.credit.spend(cost)
      self.byteCount += cost
      return Batch(files: files, ticket: ticket, transfer: self.window.begin(expecting: cost, at: now))
    }
  }

  /// Keeps an answer.
  ///
  /// - Parameter contents: the bytes of each file, or nil; empty if the call has failed.
  mutating func record(_ contents: [[UInt8]?], for batch: Batch, at now: Instant) {
    for file in batch.files {
      self.pending.remove(file.info.id)
      self.byteCount -= Self.cost(of: file.info)
    }
    var receivedByteCount: Int = 0
    // A file with several names can arrive twice.
    for ((_, info), bytes) in zip(batch.files, contents) where self.guesses[info.id] == nil {
      guard let bytes, UInt64(bytes.count) == info.size else { continue }
      self.guesses[info.id] = Guess(content: FileBytes(info: info, bytes: bytes), ticket: batch.ticket, arrival: now)
      receivedByteCount += Self.cost(of: info)
    }
    self.byteCount += receivedByteCount
    self.window.end(batch.transfer, byteCount: receivedByteCount, at: now)
  }

  mutating func dropUnused(at now: Instant) {
    for (id, guess) in self.guesses where now - guess.arrival >= Self.unusedContentTime { _ = self.removeGuess(of: id) }
  }

  private mutating func removeGuess(of file: FileID) -> Guess? {
    guard let guess = self.guesses.removeValue(forKey: file) else { return nil }
    self.byteCount -= Self.cost(of: guess.content.info)
    return guess
  }

  private static func cost(of info: FileInfo) -> Int {
    min(Int(clamping: info.size), MountLimits.preloadedFileSizeMax) + Self.overheadByteCount
  }
}
