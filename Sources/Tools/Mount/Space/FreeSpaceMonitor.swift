// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support

/// Keeps a mount's ``KnownFreeSpace`` current for the directories that programs write to.
final class FreeSpaceMonitor: Sendable {
  private struct State: StateWithWaiters {
    var known: KnownFreeSpace
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var lastWaiterID: UInt64 = 0
  }

  /// How long writers wait for a report.
  private static let patience: Duration = .seconds(2)

  private let tree: any DomainTree
  private let backgroundWork: BackgroundWork
  private let state: Mutex<State>

  init(_ tree: any DomainTree, _ cacheSize: MemoryCacheSize, _ backgroundWork: BackgroundWork) {
    (self.tree, self.backgroundWork) = (tree, backgroundWork)
    self.state = Mutex(State(known: KnownFreeSpace(unstoredByteCountMax: cacheSize.pendingWriteByteCountMax)))
  }

  /// Requests a report in the background if one is due. Call this before opening a file, so that both share the wait.
  func refresh(_ directory: DirectoryReference, at path: () throws -> PathAndFileID) {
    guard self.state.withLock({ $0.known.beginRequest(for: directory, at: .now) }) else { return }
    let place: PathAndFileID
    do { place = try path() } catch {
      return self.update { $0.endRequest(for: directory, with: .failure(error), at: .now) }
    }
    self.backgroundWork.start {
      async let _ = self.markOverdueLater(directory)
      let result: Result<FilesystemStatus, any Error>
      do { result = .success(try await self.tree.filesystemStatus(place)) } catch { result = .failure(error) }
      self.update { $0.endRequest(for: directory, with: result, at: .now) }
    }
  }

  /// Counts a write or a new file, and returns whether it may be acknowledged before it is stored.
  func admit(byteCount: Int, in directory: DirectoryReference, at path: () throws -> PathAndFileID) async throws -> Bool
  {
    self.refresh(directory, at: path)
    while self.state.withLock({ $0.known.awaitsReport(for: directory, at: .now) }) {
      try Task.checkCancellation()
      await self.state.wait { state in
        var known: KnownFreeSpace = state.known
        return !known.awaitsReport(for: directory, at: .now)
      }
    }
    return self.state.withLock { state in
      state.known.recordWrite(byteCount: byteCount)
      return state.known.isAmple(in: directory, at: .now)
    }
  }

  /// Answers from the last report, however old it is.
  func wasAmple(in directory: DirectoryReference) -> Bool {
    self.state.withLock { $0.known.isAmple(in: directory, at: .now) }
  }

  func recordFailure() { self.update { $0.recordFailure(at: .now) } }

  private func markOverdueLater(_ directory: DirectoryReference) async {
    guard (try? await Task.sleep(for: Self.patience)) != nil else { return }
    self.update { $0.markOverdue(directory) }
  }

  private func update(_ change: (inout KnownFreeSpace) -> Void) {
    let waiters: [UInt64: CheckedContinuation<Void, Never>] = self.state.withLock { state in
      change(&state.known)
      return exchange(&state.waiters, with: [:])
    }
    for waiter in waiters.values { waiter.resume() }
  }
}
