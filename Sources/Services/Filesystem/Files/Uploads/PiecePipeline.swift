// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors

/// Stores the sealed pieces of one upload in order, while the next ones arrive. A failed piece fails its successors.
///
/// As far as the `BulkPlan` and memory allow, it joins pieces into large commits, and keeps several in flight. A commit
/// is one log entry, so every member stores its pieces with the same syncs. If such a commit fails, its pieces are
/// stored one by one; only these commits make room, and only their errors end the upload.
actor PiecePipeline {
  private typealias Outcome = Result<InodeRecord?, FilesystemError>

  private struct Batch: Sendable {
    var pieces: [PieceCommits.Piece] = []
    /// Nil for a single piece that overlaps no other commit.
    var memory: WriteMemory.Reservation?
    /// Whether the batch waits for no more pieces.
    var isDue: Bool = false

    var byteCount: Int { self.pieces.reduce(0) { $0 + $1.change.blocks.byteCount } }
  }

  /// After this time an incomplete batch is stored, so that a stalled upload returns its memory.
  private static let gatheringTimeMax: Duration = .seconds(2)

  private let commits: PieceCommits
  private let registration: WriteMemory.Reservation
  private var gathered: Batch = Batch()
  private var timer: Task<Void, Never>?
  /// Oldest first. The tasks end in this order.
  private var inFlight: [(task: Task<Void, Never>, memory: WriteMemory.Reservation?)] = []
  private var overlap: CommitOverlap = CommitOverlap()
  private var waiters: [CheckedContinuation<Void, Never>] = []
  /// The newest record that is known to be stored, or the error that has ended the upload.
  private var outcome: Outcome
  /// The record after the commits in flight; nil if no further commit may build on them.
  private var expected: InodeRecord?
  /// Set when space is short, or the leader does not accept large commits.
  private var needsSinglePieces: Bool = false
  private var headroom: DiskHeadroom = DiskHeadroom()

  /// - Parameter stored: the record of an upload that is continued.
  init(_ commits: PieceCommits, after stored: InodeRecord? = nil) {
    self.outcome = .success(stored)
    self.commits = commits
    self.registration = commits.filesystem.pacing.memory.registerUpload()
  }

  /// Takes the next piece, and returns when another one may follow.
  ///
  /// - Throws: the error of an earlier piece.
  func add(_ piece: PieceCommits.Piece) async throws(FilesystemError) {
    let byteCount: Int = piece.change.blocks.byteCount
    if !self.fitsIntoBatch(self.gathered.byteCount + byteCount) { await self.send() }
    if self.gathered.pieces.isEmpty { self.gathered.memory = await self.reserveMemory(forPiecesOf: byteCount) }
    self.gathered.pieces.append(piece)
    if self.gathered.memory == nil || !self.fitsIntoBatch(self.gathered.byteCount + byteCount) {
      await self.send()
    } else {
      self.startCommitIfReady()
    }
    if self.timer == nil, !self.gathered.pieces.isEmpty {
      self.timer = Task {
        try? await Task.sleep(for: Self.gatheringTimeMax)
        if Task.isCancelled { return }
        self.gathered.isDue = true
        self.startCommitIfReady()
      }
    }
    _ = try self.outcome.get()
  }

  /// Returns the inode's record when all pieces are durable.
  func flush() async throws(FilesystemError) -> InodeRecord? {
    await self.send()
    while !self.inFlight.isEmpty { await self.waitForProgress() }
    return try self.outcome.get()
  }

  /// Drops the waiting pieces, and returns when no commit is in flight.
  func stop() async {
    self.outcome = .failure(.uploadIncomplete)
    _ = try? await self.flush()
  }

  private func fitsIntoBatch(_ byteCount: Int) -> Bool { byteCount <= self.commits.plan.commitByteCount }

  /// Waits for this upload's own commits if that can help: they return memory, and show how fast the cluster is.
  private func reserveMemory(forPiecesOf byteCount: Int) async -> WriteMemory.Reservation? {
    let filesystem: Filesystem = self.commits.filesystem
    while true {
      // The first piece goes alone, so that a refusal or a slow link shows early.
      if case .success(_?) = self.outcome, self.commits.plan.combinesPieces(of: byteCount), !self.needsSinglePieces,
        let headroom = await self.headroom.taking(self.commits.plan.commitByteCount, from: self.commits.volume),
        let memory = filesystem.pacing.memory.reserveLargeCommit()
      {
        self.headroom = headroom
        return memory
      }
      if self.inFlight.isEmpty { return nil }
      await self.waitForProgress()
    }
  }

  /// Returns when the gathered pieces are in flight.
  private func send() async {
    self.gathered.isDue = !self.gathered.pieces.isEmpty
    self.startCommitIfReady()
    while self.gathered.isDue { await self.waitForProgress() }
  }

  /// Returns when a commit has entered the log, or has ended.
  private func waitForProgress() async {
    let tasks: [Task<Void, Never>] = self.inFlight.map(\.task)
    await withTaskCancellationHandler {
      await withCheckedContinuation { waiter in
        if self.inFlight.isEmpty { waiter.resume() } else { self.waiters.append(waiter) }
      }
    } onCancel: {
      for task in tasks { task.cancel() }
    }
  }

  private func noteProgress() {
    self.startCommitIfReady()
    for waiter in exchange(&self.waiters, with: []) { waiter.resume() }
  }

  private func startCommitIfReady() {
    let (batch, plan): (Batch, BulkPlan) = (self.gathered, self.commits.plan)
    guard !batch.pieces.isEmpty, batch.isDue || !plan.gathersPieces,
      self.inFlight.isEmpty || batch.memory != nil && self.expected != nil,
      self.overlap.permits(byteCount: batch.byteCount, plan)
    else { return }
    self.timer.take()?.cancel()
    self.gathered = Batch()
    guard case .success(let stored) = self.outcome else { return }
    let (pieces, previous): ([PieceCommits.Piece], Task<Void, Never>?) = (batch.pieces, self.inFlight.last?.task)
    let mayOverlap: Bool = pieces.count > 1 || previous != nil || !plan.gathersPieces && batch.memory != nil
    let joined: PieceCommits.SignedCommit? =
      mayOverlap ? try? self.commits.sign(pieces, after: previous == nil ? stored : self.expected) : nil
    self.expected = joined?.record
    let number: Int = self.overlap.begin(byteCount: batch.byteCount)
    let task: Task<Void, Never> = Task {
      await self.watchingLog(for: number) { await self.store(pieces, as: joined, after: previous) }
      self.inFlight.removeFirst()
      self.overlap.endOldest()
      self.noteProgress()
    }
    self.inFlight.append((task, batch.memory))
  }

  private func watchingLog(for number: Int, _ commit: @Sendable () async -> Void) async {
    let (signals, receiver): (AsyncStream<Void>, AsyncStream<Void>.Continuation) = AsyncStream.makeStream()
    let watcher: Task<Void, Never> = Task {
      for await _ in signals {
        self.overlap.noteInLog(number)
        self.noteProgress()
      }
    }
    await ProposalSignal.$receiver.withValue(receiver) { await commit() }
    receiver.finish()
    await watcher.value
  }

  private func store(
    _ pieces: [PieceCommits.Piece], as joined: PieceCommits.SignedCommit?, after previous: Task<Void, Never>?
  ) async {
    var record: InodeRecord? = await self.attempt(joined)
    if record == nil { self.overlap.noteFailure() }
    await previous?.value
    // The commit may have reached the leader before its predecessor.
    if record == nil, previous != nil, self.expected != nil { record = await self.attempt(joined) }
    if let record { self.note(.success(record)) } else { await self.storeOneByOne(pieces) }
  }

  /// Tries a commit that others may overlap. Nil if it is not known to be stored.
  private func attempt(_ joined: PieceCommits.SignedCommit?) async -> InodeRecord? {
    guard let joined, !self.needsSinglePieces, case .success = self.outcome else { return nil }
    do throws(FilesystemError) { return try await self.commits.perform(joined) } catch {
      if error.rulesOutLargeCommits { self.needsSinglePieces = true }
      return nil
    }
  }

  private func storeOneByOne(_ pieces: [PieceCommits.Piece]) async {
    self.expected = nil
    for piece in pieces {
      do throws(FilesystemError) {
        self.note(.success(try await self.commits.store(piece, after: self.outcome.get())))
      } catch {
        return self.note(.failure(error))
      }
    }
  }

  private func note(_ outcome: Outcome) {
    guard case .success = self.outcome else { return }
    self.outcome = outcome
    switch outcome {
    case .success(let record): self.commits.progress?.noteStored(byteCount: record?.content.part.size ?? 0)
    case .failure(let error): if !Task.isCancelled { self.commits.progress?.end(throwing: error) }
    }
  }
}

extension FilesystemError {
  /// Whether further large commits would probably fail with this error, too.
  var rulesOutLargeCommits: Bool {
    switch self {
    case .sector(.busy), .sector(.leadershipLost), .sector(.notLeader), .sector(.unreachable): false
    case .keyOutdated: false
    default: !self.isConflict
    }
  }
}

/// Keeps the commits that an upload has in flight in order.
///
/// The leader refuses a commit that overtakes its predecessor, so its data would be sent twice.
struct CommitOverlap: Sendable {
  private struct SentCommit: Sendable {
    let byteCount: Int
    var isInLog: Bool = false
  }

  /// Oldest first.
  private var sent: [SentCommit] = []
  private var endedCount: Int = 0
  /// Whether this process was the leader for the last commit that has ended.
  private var seesLog: Bool = false
  /// Set from a failure until no commit is in flight. Otherwise each new commit would overtake a retry.
  private var isDraining: Bool = false

  func permits(byteCount: Int, _ plan: BulkPlan) -> Bool {
    guard let last = self.sent.last else { return true }
    let total: Int = self.sent.reduce(byteCount) { $0 + $1.byteCount }
    guard !self.isDraining, plan.permitsInFlight(count: self.sent.count + 1, byteCount: total) else { return false }
    // Commits to another process share a connection, so a smaller one would arrive first.
    return last.isInLog || !self.seesLog && byteCount >= last.byteCount / 8 * 7
  }

  /// Returns the commit's number.
  mutating func begin(byteCount: Int) -> Int {
    self.sent.append(SentCommit(byteCount: byteCount))
    return self.endedCount + self.sent.count - 1
  }

  /// The commit must still be in flight.
  mutating func noteInLog(_ number: Int) { self.sent[number - self.endedCount].isInLog = true }

  mutating func noteFailure() { self.isDraining = true }

  mutating func endOldest() {
    self.seesLog = self.sent.removeFirst().isInLog
    self.endedCount += 1
    if self.sent.isEmpty { self.isDraining = false }
  }
}
