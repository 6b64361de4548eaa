// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors

/// Stores the sealed pieces of one upload in order, while the next ones arrive. A failed piece fails its successors.
///
/// While commits are fast and memory is free, it joins pieces into large commits, and keeps two of them in flight. A
/// commit is one log entry, so every member stores its pieces with the same syncs. If a large commit fails, its pieces
/// are stored one by one; only such a commit makes room, and only its error ends the upload.
actor PiecePipeline {
  private typealias Outcome = Result<InodeRecord?, FilesystemError>

  private struct Batch: Sendable {
    var pieces: [PieceCommits.Piece] = []
    /// Nil for a single piece.
    var memory: WriteMemory.Reservation?

    var byteCount: Int { self.pieces.reduce(0) { $0 + $1.change.blocks.byteCount } }
  }

  private static let commitsInFlightMax: Int = 2
  private static let batchByteCountMax: Int = min(
    SectorLimits.largeCommitByteCountMax, 4 * WriteMemory.pieceByteCountMax)
  /// After this time an incomplete batch is stored, so that a stalled upload returns its memory.
  private static let gatheringTimeMax: Duration = .seconds(2)

  private let commits: PieceCommits
  private let registration: WriteMemory.Reservation
  private var gathered: Batch = Batch()
  private var timer: Task<Void, Never>?
  /// Oldest first. The tasks end in this order.
  private var inFlight: [Task<Void, Never>] = []
  /// The newest record that is known to be stored, or the error that has ended the upload.
  private var outcome: Outcome
  /// The record after the large commits in flight; nil if no further commit may build on them.
  private var expected: InodeRecord?
  /// Set when space is short, or the leader does not accept large commits.
  private var needsSinglePieces: Bool = false

  /// - Parameter stored: the record of an upload that is continued.
  init(_ commits: PieceCommits, after stored: InodeRecord? = nil) {
    self.outcome = .success(stored)
    self.commits = commits
    self.registration = commits.filesystem.content.writeMemory.registerUpload()
  }

  /// Takes the next piece, and returns when another one may follow.
  ///
  /// - Throws: the error of an earlier piece.
  func add(_ piece: PieceCommits.Piece) async throws(FilesystemError) {
    let byteCount: Int = piece.change.blocks.byteCount
    if !self.fitsIntoBatch(self.gathered.byteCount + byteCount) { await self.send(overlaps: true) }
    if self.gathered.pieces.isEmpty { self.gathered.memory = await self.reserveMemory(forPiecesOf: byteCount) }
    self.gathered.pieces.append(piece)
    if self.gathered.memory == nil || !self.fitsIntoBatch(self.gathered.byteCount + byteCount) {
      await self.send(overlaps: self.gathered.memory != nil)
    } else if self.timer == nil {
      self.timer = Task {
        guard (try? await Task.sleep(for: Self.gatheringTimeMax)) != nil else { return }
        while let task = self.inFlight.first, !Task.isCancelled { await task.value }
        if !Task.isCancelled { self.startCommit() }
      }
    }
    _ = try self.outcome.get()
  }

  /// Returns the inode's record when all pieces are durable.
  func flush() async throws(FilesystemError) -> InodeRecord? {
    // A smaller commit would overtake the one before it.
    await self.send(overlaps: false)
    while !self.inFlight.isEmpty { await self.waitForOldest() }
    return try self.outcome.get()
  }

  /// Drops the waiting pieces, and returns when no commit is in flight.
  func stop() async {
    self.outcome = .failure(.uploadIncomplete)
    _ = try? await self.flush()
  }

  private func fitsIntoBatch(_ byteCount: Int) -> Bool {
    byteCount <= min(Self.batchByteCountMax, self.commits.windowByteCount)
  }

  /// Waits for this upload's own commits if that can help: they return memory, and show how fast the cluster is.
  private func reserveMemory(forPiecesOf byteCount: Int) async -> WriteMemory.Reservation? {
    let filesystem: Filesystem = self.commits.filesystem
    while true {
      // The first piece goes alone, so that a refusal or a slow link shows early.
      if case .success(_?) = self.outcome, self.fitsIntoBatch(2 * byteCount), !self.needsSinglePieces,
        let memory = await filesystem.content.writeMemory.reserveLargeCommit(at: filesystem.member)
      {
        return memory
      }
      if self.inFlight.isEmpty { return nil }
      await self.waitForOldest()
    }
  }

  private func send(overlaps: Bool) async {
    while self.inFlight.count >= (overlaps && self.expected != nil ? Self.commitsInFlightMax : 1) {
      await self.waitForOldest()
    }
    self.startCommit()
  }

  private func waitForOldest() async {
    let tasks: [Task<Void, Never>] = self.inFlight
    await withTaskCancellationHandler {
      await tasks.first?.value
    } onCancel: {
      for task in tasks { task.cancel() }
    }
  }

  private func startCommit() {
    self.timer.take()?.cancel()
    let batch: Batch = self.gathered
    self.gathered = Batch()
    guard !batch.pieces.isEmpty, case .success(let stored) = self.outcome else { return }
    let previous: Task<Void, Never>? = self.inFlight.last
    let base: InodeRecord? = previous == nil ? stored : self.expected
    let joined = batch.pieces.count > 1 ? try? self.commits.sign(batch.pieces, after: base) : nil
    self.expected = joined?.record
    self.inFlight.append(
      Task {
        var record: InodeRecord? = await self.attempt(joined)
        await previous?.value
        // The commit may have reached the leader before its predecessor.
        if record == nil, previous != nil, self.expected != nil { record = await self.attempt(joined) }
        if let record { self.note(.success(record)) } else { await self.storeOneByOne(batch.pieces) }
        self.inFlight.removeFirst()
      })
  }

  /// Tries a large commit. Nil if it is not known to be stored.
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
