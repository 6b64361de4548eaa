// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trust

/// The running watches of a process. Limits their number and memory.
final class WatchTable: Sendable {
  private struct Entry {
    let caller: CallerIdentity
    var nameCount = 0
  }

  private struct State {
    var entries: [UInt64: Entry] = [:]
    var lastID: UInt64 = 0
    var countsByCaller: [CallerIdentity: Int] = [:]
    var nameCount = 0
  }

  private let state = Mutex(State())
  let nameChanges: SharedNameChanges = SharedNameChanges()

  /// The number of running watches.
  var count: Int { self.state.withLock { $0.entries.count } }

  /// Registers a watch while `body` runs. Passes the watch's id to `body`.
  func withWatch<Result>(
    of caller: CallerIdentity, _ body: (UInt64) async throws -> Result
  ) async throws -> Result {
    let id = try self.state.withLock { state throws(FilesystemError) in
      guard state.entries.count < WatchLimits.watchesMax,
        state.countsByCaller[caller, default: 0] < WatchLimits.watchesPerPrincipalMax
      else { throw .limitReached("watches") }
      state.lastID += 1
      state.entries[state.lastID] = Entry(caller: caller)
      state.countsByCaller[caller, default: 0] += 1
      return state.lastID
    }
    defer { self.remove(id) }
    return try await body(id)
  }

  private func remove(_ id: UInt64) {
    self.state.withLock { state in
      guard let entry = state.entries.removeValue(forKey: id) else { return }
      state.nameCount -= entry.nameCount
      let count = state.countsByCaller[entry.caller, default: 1] - 1
      state.countsByCaller[entry.caller] = count == 0 ? nil : count
    }
    if self.count == 0 { self.nameChanges.removeAll() }
  }

  /// Records how many names a watch covers.
  ///
  /// - Throws: `limitReached`.
  func setNameCount(_ count: Int, of id: UInt64) throws(FilesystemError) {
    try self.state.withLock { state throws(FilesystemError) in
      guard let former = state.entries[id]?.nameCount else { return }
      guard count <= max(former, WatchLimits.namesPerWatchMax),
        state.nameCount - former + count <= max(state.nameCount, WatchLimits.namesMax)
      else { throw .limitReached("watched names") }
      state.entries[id]?.nameCount = count
      state.nameCount += count - former
    }
  }
}
