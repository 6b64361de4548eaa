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
final class ReopenableFile<File: DomainFile>: Sendable {
  private struct State {
    /// The file as the domain has opened it; nil until that is needed.
    var file: File?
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
  }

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

  /// Tells the domain that the file is open.
  func openInDomain() async throws { _ = try await self.openIfNeeded() }

  /// Tells the domain in the background that the file is open.
  func openInBackground() { self.runInBackgroundIfIdle { try? await self.openInDomain() } }

  /// Opens the file again in the background if it was lost with its process. Otherwise, the domain would soon remove a
  /// file that has no name and is not open at any process.
  func reopenIfLost() {
    let lost = self.state.withLock { state -> File? in
      guard !state.isClosed, !state.hasFailedToReopen, let file = state.file, file.isLost else { return nil }
      return file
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

  private func isLost(_ file: File, _ error: BlocktreeError) -> Bool {
    // `fenced` also means that this opening was lost, if a newer opening of the file has taken over its locks.
    error.reason == .noSuchActor || error.code == .unavailable
      || error.reason == .fenced && self.state.withLock { $0.file !== file }
  }

  private func openIfNeeded() async throws -> File {
    if let file = self.state.withLock({ $0.file }) { return file }
    return try await self.openOrWait(after: nil)
  }

  // MARK: Opening again

  private enum OpeningStep {
    case use(File)
    case open
    case wait
  }

  /// - Parameter former: the lost opening; nil for the first one.
  private func openOrWait(after former: File?) async throws -> File {
    while true {
      let step = self.state.withLock { state -> OpeningStep in
        if let file = state.file, file !== former { return .use(file) }
        if state.isOpening { return .wait }
        state.isOpening = true
        return .open
      }
      switch step {
      case .use(let file): return file
      case .open:
        let result: Result<File, any Error>
        do { result = .success(try await self.openFile(after: former)) } catch { result = .failure(error) }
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

  private func openFile(after former: File?) async throws -> File {
    if self.state.withLock({ $0.hasLostLocks }) { throw Self.lostLocksError }
    let file: File
    do { file = try await self.openDomainFile(former) } catch {
      // The program has the file open, so errors about its name or permissions would be misleading.
      guard [EACCES, ENOENT, ESTALE].contains(MountErrno(error).errorNumber) else { throw error }
      throw MountErrno(EIO, "no node has the file open any more, and it cannot be reopened by name")
    }
    do {
      if let former { try await self.takeOverLocks(of: former, by: file) }
      let isClosed = self.state.withLock { state in
        if !state.isClosed { (state.file, state.hasFailedToReopen) = (file, false) }
        return state.isClosed
      }
      if isClosed { throw MountErrno(EBADF) }
    } catch {
      self.backgroundWork.start { await file.close() }
      throw error
    }
    if let former { self.backgroundWork.start { await former.close() } }
    return file
  }

  /// Takes over the program's locks. Throws if another owner may have had them meanwhile.
  private func takeOverLocks(of former: File, by file: File) async throws {
    let (locks, uncertainLock) = self.state.withLock { state in
      var locks = state.locks
      for range in state.rangesBeingUnlocked { locks.set(nil, range) }
      return (
        locks, state.rangesBeingLocked.first ?? state.rangesBeingUnlocked.first.map { .init(range: $0, kind: .shared) }
      )
    }
    if locks.isEmpty, let uncertainLock {
      // It is unknown whether a lock was granted or released when the opening was lost. Take the lock over: if the lost
      // opening kept it, the program could not lock the range again.
      _ = try? await file.takeOverLock(uncertainLock.kind, uncertainLock.range, after: former)
      return
    }
    for (index, part) in locks.parts.enumerated() {
      do { try await file.takeOverLock(part.kind, part.range, after: former) } catch let error as BlocktreeError {
        if error.reason == .noSuchActor || error.code == .unavailable {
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
    while true {
      let locked = try await self.use { file in
        try await file.lock(kind, range, waits: waits)
        return file
      }
      let isPresent = self.state.withLock { state in
        // The opening was lost before the lock was recorded, so lock again.
        guard state.file === locked else { return false }
        state.locks.set(kind, range)
        return true
      }
      if isPresent { return }
    }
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
      try await self.use { try await $0.unlock(range) }
    } catch let error as BlocktreeError where error.reason == .noSuchActor {
      // The opening was lost, and its locks with it.
    } catch is MountErrno {
      // The file could not be opened again, so its locks are lost, too.
    }
    self.state.withLock { state in
      state.locks.set(nil, range)
      // The file can be opened again now.
      if state.locks.isEmpty, state.hasLostLocks { (state.hasLostLocks, state.hasFailedToReopen) = (false, false) }
    }
  }

  /// Opens the file again if its process was lost, so that the locks survive even if the program does not use the file.
  func recoverLocksIfNeeded() {
    guard self.state.withLock({ !$0.locks.isEmpty && !$0.hasLostLocks }) else { return }
    self.runInBackgroundIfIdle { _ = try? await self.use { try await $0.describe() } }
  }

  func closeInDomain() async {
    let file = self.state.withLock { state in
      state.isClosed = true
      return state.file
    }
    await file?.close()
  }
}
