// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support

private import struct Synchronization.Atomic

/// A file as opened by one program.
///
/// The domain learns of the opening when the file is used, or when ``openInDomain()`` is called. If the process that
/// has the file open is lost, the file is opened again, by its name at that time.
///
/// The former opening may still be alive, as after a stall of the cluster. It would answer an unlock with success
/// although the new opening has the lock. So no call uses an opening once a takeover of its locks has begun, and its
/// late answers about locks do not count.
final class ReopenableFile<File: DomainFile>: Sendable {
  private struct State {
    /// The file as the domain has opened it; nil until that is needed.
    var file: File?
    /// Whether a new opening may have taken the locks of `file`, and has not replaced it yet.
    var isSuperseded: Bool = false
    /// Openings whose takeover got no answer. Closing one could release locks that the program relies on.
    var doubtfulFiles: [File] = []
    /// The locks that the program holds through this opening.
    var locks = LockRanges()
    /// Ranges that are being locked.
    var rangesBeingLocked: [LockRanges.LockedRange] = []
    /// Ranges that are being unlocked.
    var rangesBeingUnlocked: [Range<UInt64>] = []
    /// Whether the program's locks were lost, and another owner may have had them. The program gets errors until it has
    /// released all.
    var hasLostLocks = false
    var isClosed = false
    /// Whether `file` was lost, and could not be replaced in the background.
    var hasFailedToReopen = false
    /// Whether a caller is opening the file now, for the first time or again.
    var isOpening = false
    /// Callers that wait while another one opens the file, and get its result. Nil means that it has already finished:
    /// they check `file` again.
    var waiters: [CheckedContinuation<Result<File, any Error>?, Never>] = []

    /// The opening that calls may use; nil if the file must be opened first.
    var usableFile: File? { self.isSuperseded ? nil : self.file }
  }

  /// The client library takes locks over from no more openings than this.
  private static var doubtfulFilesMax: Int { 8 }

  let node: FUSENode
  /// Whether the file was opened for writing.
  let isOpenForWriting: Bool
  private let state: Mutex<State>
  private let openDomainFile: @Sendable (_ former: File?) async throws -> File
  private let backgroundWork: BackgroundWork
  private let isBackgroundWorkRunning = Atomic(false)

  /// - Parameters:
  ///   - file: nil if the domain need not know yet that the file is open.
  ///   - open: opens exactly this file, even if another one has its name now. Gets the lost opening, if there was one.
  init(
    _ file: File?, _ node: FUSENode, writes: Bool, _ backgroundWork: BackgroundWork,
    open: @escaping @Sendable (_ former: File?) async throws -> File
  ) {
    self.node = node
    self.isOpenForWriting = writes
    self.state = Mutex(State(file: file))
    self.backgroundWork = backgroundWork
    self.openDomainFile = open
  }

  /// Whether the domain knows that the file is open, so that it stays usable without a name.
  var isOpenInDomain: Bool { self.state.withLock { $0.file != nil } }

  var isClosed: Bool { self.state.withLock { $0.isClosed } }

  /// Tells the domain that the file is open.
  func openInDomain() async throws { _ = try await self.openIfNeeded() }

  /// Tells the domain in the background that the file is open.
  func openInBackground() { self.runInBackgroundIfIdle { try? await self.openInDomain() } }

  /// Opens the file again in the background if it was lost with its process. Otherwise, the domain would soon remove a
  /// file that has no name and is not open at any process.
  func reopenIfLost() {
    let lost = self.state.withLock { state -> File? in
      guard !state.isClosed, !state.hasFailedToReopen, let file = state.file else { return nil }
      return file.isLost || state.isSuperseded ? file : nil
    }
    guard let lost else { return }
    self.runInBackgroundIfIdle {
      do { _ = try await self.use { try await $0.describe() } } catch is MountErrno {
        // The program gets the error when it uses the file.
        self.state.withLock { if $0.file === lost { $0.hasFailedToReopen = true } }
      } catch {
        // No process can be reached. The next call tries again.
      }
    }
  }

  /// Runs `body` in the background, unless earlier background work for this file is still running.
  private func runInBackgroundIfIdle(_ body: @escaping @Sendable () async -> Void) {
    guard self.isBackgroundWorkRunning.compareExchange(expected: false, desired: true, ordering: .relaxed).exchanged
    else { return }
    self.backgroundWork.start {
      await body()
      self.isBackgroundWorkRunning.store(false, ordering: .relaxed)
    }
  }

  /// Calls `body` with the open file, and retries it with a new opening if the process is lost or does not answer. So a
  /// change must use the same ``OpenFileChange`` for all attempts.
  func use<Result>(_ body: (File) async throws -> Result) async throws -> Result {
    var file = try await self.openIfNeeded()
    /// The time limit for new openings. It begins with the first loss, because the failed call may have taken a long
    /// time.
    var timeout: AwakeTimeout?
    while true {
      do { return try await body(file) } catch let error as BlocktreeError where self.isLost(file, error) {
        if timeout?.isOver == true { throw error }
        timeout = timeout ?? AwakeTimeout(MountLimits.reopeningTimeout)
        file = try await self.openOrWait(after: file)
      }
    }
  }

  /// Like ``use(_:)``, but repeats `body` if the opening's locks may have been taken over meanwhile.
  ///
  /// - Parameter record: runs before a takeover can begin.
  private func useLocks<Result>(
    _ body: (File) async throws -> Result, record: (inout State) -> Void = { _ in }
  ) async throws -> Result {
    while true {
      let (file, result): (File, Result) = try await self.use { ($0, try await body($0)) }
      let counts: Bool = self.state.withLock { state in
        guard state.usableFile === file else { return false }
        record(&state)
        return true
      }
      if counts { return result }
    }
  }

  private func isLost(_ file: File, _ error: BlocktreeError) -> Bool {
    // `fenced` also means that this opening was lost, if a newer opening of the file has taken over its locks.
    error.isLossOfOpening || error.reason == .fenced && self.state.withLock { $0.usableFile !== file }
  }

  private func openIfNeeded() async throws -> File {
    if let file = self.state.withLock({ $0.usableFile }) { return file }
    return try await self.openOrWait(after: nil)
  }

  // MARK: Opening again

  private enum OpeningStep {
    case use(File)
    case open
    case wait
  }

  /// - Parameter lost: the opening on which a call has failed, if any.
  private func openOrWait(after lost: File?) async throws -> File {
    while true {
      let step = self.state.withLock { state -> OpeningStep in
        if let file = state.usableFile, file !== lost { return .use(file) }
        if state.isOpening { return .wait }
        state.isOpening = true
        return .open
      }
      switch step {
      case .use(let file): return file
      case .open:
        let result: Result<File, any Error>
        do { result = .success(try await self.replaceFile()) } catch { result = .failure(error) }
        let waiters = self.state.withLock { state in
          defer { (state.isOpening, state.waiters) = (false, []) }
          return state.waiters
        }
        for waiter in waiters { waiter.resume(returning: result) }
        return try result.get()
      case .wait:
        let result = await withCheckedContinuation { waiter in
          let isOpening = self.state.withLock { state in
            if state.isOpening { state.waiters.append(waiter) }
            return state.isOpening
          }
          if !isOpening { waiter.resume(returning: nil) }
        }
        // If the other caller was cancelled, try again.
        if case .failure(let error)? = result, !(error is CancellationError) { throw error }
      }
    }
  }

  /// Opens the file, and moves the program's locks to the new opening.
  private func replaceFile() async throws -> File {
    let former: File? = self.state.withLock { $0.file }
    var timeout: AwakeTimeout?
    while true {
      let file: File = try await self.openFile(after: former)
      do {
        if let former { try await self.takeOverLocks(of: former, by: file) }
      } catch let error as BlocktreeError where error.isLossOfOpening {
        self.keepDoubtful(file)
        if timeout?.isOver == true { throw error }
        timeout = timeout ?? AwakeTimeout(MountLimits.reopeningTimeout)
        continue
      } catch is CancellationError {
        self.keepDoubtful(file)
        throw CancellationError()
      } catch {
        self.closeInBackground([file] + self.state.withLock { exchange(&$0.doubtfulFiles, with: []) })
        throw error
      }
      let (isClosed, doubtful): (Bool, [File]) = self.state.withLock { state in
        if !state.isClosed { (state.file, state.isSuperseded, state.hasFailedToReopen) = (file, false, false) }
        return (state.isClosed, exchange(&state.doubtfulFiles, with: []))
      }
      self.closeInBackground(doubtful + [isClosed ? file : former].compactMap(\.self))
      if isClosed { throw MountErrno(EBADF) }
      return file
    }
  }

  private func openFile(after former: File?) async throws -> File {
    if self.state.withLock({ $0.hasLostLocks }) { throw Self.lostLocksError }
    do { return try await self.openDomainFile(former) } catch {
      // The program has the file open, so errors about its name or permissions would be misleading.
      guard [EACCES, ENOENT, ESTALE].contains(MountErrno(error).errorNumber) else { throw error }
      throw MountErrno(EIO, "no node has the file open any more, and it cannot be reopened by name")
    }
  }

  private func keepDoubtful(_ file: File) {
    let obsolete: [File] = self.state.withLock { state in
      let files: [File] = state.doubtfulFiles + [file]
      state.doubtfulFiles = files.suffix(state.isClosed ? 0 : Self.doubtfulFilesMax)
      return files.dropLast(state.doubtfulFiles.count)
    }
    self.closeInBackground(obsolete)
  }

  private func closeInBackground(_ files: [File]) {
    for file in files { self.backgroundWork.start { await file.close() } }
  }

  /// Takes over the program's locks. Throws if another owner may have had them meanwhile.
  private func takeOverLocks(of former: File, by file: File) async throws {
    let (locks, uncertainLock): (LockRanges, LockRanges.LockedRange?) = self.state.withLock { state in
      state.isSuperseded = true
      var locks = state.locks
      for range in state.rangesBeingUnlocked { locks.set(nil, range) }
      // Prefer a range that was locked: a wider one can conflict with the locks of other owners.
      let uncertain: LockRanges.LockedRange? = state.locks.parts.first ?? state.rangesBeingLocked.first
      return (locks, uncertain ?? state.rangesBeingUnlocked.first.map { .init(range: $0, kind: .shared) })
    }
    if locks.isEmpty, let uncertainLock {
      // It is unknown whether a lock was granted or released when the opening was lost. Take the lock over: if the lost
      // opening kept it, the program could not lock the range again.
      do { try await file.takeOverLock(uncertainLock.kind, uncertainLock.range, after: former) } catch {
        if error is CancellationError || (error as? BlocktreeError)?.isLossOfOpening == true { throw error }
      }
      return
    }
    for (index, part) in locks.parts.enumerated() {
      do { try await file.takeOverLock(part.kind, part.range, after: former) } catch let error as BlocktreeError {
        if error.isLossOfOpening {
          // The first call takes over all locks. If this opening is lost after that, the next opening takes them over
          // from it.
          if index > 0 { return }
          throw error
        }
        self.state.withLock { $0.hasLostLocks = !$0.locks.isEmpty }
        throw Self.lostLocksError
      }
    }
  }

  private static var lostLocksError: MountErrno { MountErrno(EIO, "locks of the program were lost") }

  // MARK: Locks

  /// The locks that were granted, without requests that are still waiting.
  var grantedLocks: LockRanges { self.state.withLock { $0.locks } }

  /// Locks a range through this opening, which must hold locks of one owner only.
  func lock(_ kind: FileLockKind, _ range: Range<UInt64>, waits: Bool) async throws {
    let part = LockRanges.LockedRange(range: range, kind: kind)
    self.state.withLock { $0.rangesBeingLocked.append(part) }
    defer {
      self.state.withLock { state in
        state.rangesBeingLocked.firstIndex(of: part).map { _ = state.rangesBeingLocked.remove(at: $0) }
      }
    }
    try await self.useLocks {
      try await $0.lock(kind, range, waits: waits)
    } record: {
      $0.locks.set(kind, range)
    }
  }

  /// A lock of another opening that prevents this one; nil if there is none.
  func conflictingLock(against kind: FileLockKind, _ range: Range<UInt64>) async throws -> FoundFileLock? {
    try await self.useLocks { try await $0.conflictingLock(against: kind, range) }
  }

  /// Unlocks a range. Succeeds if the locks were lost.
  func unlock(_ range: Range<UInt64>) async throws {
    self.state.withLock { $0.rangesBeingUnlocked.append(range) }
    defer {
      self.state.withLock { state in
        state.rangesBeingUnlocked.firstIndex(of: range).map { _ = state.rangesBeingUnlocked.remove(at: $0) }
      }
    }
    do {
      try await self.useLocks {
        try await $0.unlock(range)
      } record: {
        $0.locks.set(nil, range)
      }
    } catch let error as BlocktreeError where error.reason == .noSuchActor {
      // The opening was lost, and its locks with it.
    } catch is MountErrno {
      try await self.unlockWithoutReopening(range)
    }
    self.state.withLock { state in
      state.locks.set(nil, range)
      // The file can be opened again now.
      if state.locks.isEmpty, state.hasLostLocks { (state.hasLostLocks, state.hasFailedToReopen) = (false, false) }
    }
  }

  /// Unlocks a range of a file that cannot be opened again. Its opening may still be alive, and renew the lock.
  private func unlockWithoutReopening(_ range: Range<UInt64>) async throws {
    let (file, hasLostLocks): (File?, Bool) = self.state.withLock { ($0.file, $0.hasLostLocks) }
    guard let file, !file.isLost else { return }
    do { try await file.unlock(range) } catch let error as BlocktreeError {
      // A program must be able to release lost locks. The file is then opened again, which closes this opening.
      if error.reason != .noSuchActor, !hasLostLocks { throw error }
    }
  }

  /// Opens the file again if its process was lost, so that the locks survive even if the program does not use the file.
  func recoverLocksIfNeeded() {
    guard self.state.withLock({ (!$0.locks.isEmpty || $0.isSuperseded) && !$0.hasLostLocks }) else { return }
    self.runInBackgroundIfIdle { _ = try? await self.use { try await $0.describe() } }
  }

  func closeInDomain() async {
    let (file, doubtful): (File?, [File]) = self.state.withLock { state in
      state.isClosed = true
      return (state.file, exchange(&state.doubtfulFiles, with: []))
    }
    self.closeInBackground(doubtful)
    await file?.close()
  }
}

extension BlocktreeError {
  /// Whether the process that has the file open is gone, or does not answer.
  fileprivate var isLossOfOpening: Bool { self.reason == .noSuchActor || self.code == .unavailable }
}
