// SPDX-License-Identifier: Apache-2.0

internal import DequeModule
internal import Inodes
internal import Support
internal import Trust

internal import struct Synchronization.Atomic

/// Limits the searches of the trash, because each one visits many directories. It keeps their candidates for later
/// commits, and adds the items that this node moves to the trash meanwhile.
final class RoomSearches: Sendable {
  struct Key: Hashable, Sendable {
    let generation: Generation
    let writer: TreePath?
    let spaces: Set<Shortage.Space>
  }

  /// The result of a search.
  struct Found: Sendable {
    var candidates: [RoomRequest.Reach: EvictionCandidates]
    /// The last log entry that the candidates account for; nil if this node is not a member of the cluster.
    var logIndex: UInt64?
    /// This node's new items that were added to the candidates last.
    fileprivate(set) var addedFiles: Set<FileID> = []
    fileprivate let expiry: ContinuousClock.Instant
    /// How many of this node's new items the candidates account for.
    fileprivate var newItemCount: Int

    fileprivate var count: Int { self.candidates.values.reduce(0) { $0 + $1.count } }
  }

  private struct Kept: Sendable {
    /// The least recently used first.
    var results: [(key: Key, found: Found)] = []
    /// This node's last new items, the oldest first.
    var newItems: Deque<TrashItemLocation> = []
    var newItemCount: Int = 0
  }

  private struct Failure: Sendable {
    let key: Key
    let reach: RoomRequest.Reach
    let shortage: Shortage
    let expiry: ContinuousClock.Instant
  }

  private struct TrashCount: Sendable {
    let byteCount: UInt64
    /// The quota's use at that time.
    let used: UInt64
    let expiry: ContinuousClock.Instant
  }

  enum Lock: Hashable, Sendable {
    /// One change at a time makes room in a space.
    case space(Shortage.Space, Generation)
    /// One question of a caller at a time searches the trash.
    case questions(TreePath?)
  }

  /// Until a result expires, a node without the cluster's log can miss new items of other nodes, and moved ones.
  private static let resultLifetimeMin: Duration = .seconds(60)
  /// How long the result of a slow search is kept, as a multiple of the time that the search has taken.
  private static let resultLifetimeToSearchRatio: Int = 20
  private static let resultCountMax: Int = 256
  /// The most kept candidates of one reach in one result, and the most new items.
  private static let keptPerReachMax: Int = 4_096
  /// The most candidates in all results. Each takes about 150 bytes.
  private static let keptCountMax: Int = 131_072
  /// The failure of a faster search is not cached.
  private static let cachedDurationMin: Duration = .milliseconds(250)
  /// How long a failure is cached, as a multiple of the time that the search has taken.
  private static let lifetimeToSearchRatio: Int = 5
  private static let failureCountMax: Int = 256
  private static let trashCountLifetime: Duration = .seconds(5)
  private static let pollInterval: Duration = .milliseconds(20)

  private let locks: Mutex<Set<Lock>> = Mutex([])
  private let trashCounts: Mutex<[Key: TrashCount]> = Mutex([:])
  private let failures: Mutex<[Failure]> = Mutex([])
  private let kept: Mutex<Kept> = Mutex(Kept())
  private let searchCount: Atomic<UInt64> = Atomic(0)

  /// The number of searches since this node started.
  var count: UInt64 { self.searchCount.load(ordering: .relaxed) }

  // MARK: Results

  /// - Parameter logIndex: the last log entry that this node has applied.
  func search(
    at logIndex: UInt64?, _ body: () async throws(FilesystemError) -> [RoomRequest.Reach: EvictionCandidates]
  ) async throws(FilesystemError) -> Found {
    self.searchCount.add(1, ordering: .relaxed)
    let (start, newItemCount): (ContinuousClock.Instant, Int) = (.now, self.kept.withLock { $0.newItemCount })
    let candidates: [RoomRequest.Reach: EvictionCandidates] = try await body()
    let lifetime: Duration = max(Self.resultLifetimeMin, (.now - start) * Self.resultLifetimeToSearchRatio)
    return Found(candidates: candidates, logIndex: logIndex, expiry: .now + lifetime, newItemCount: newItemCount)
  }

  /// Removes the result of an earlier search; nil if there is none, or if it is outdated.
  func take(_ key: Key) -> Found? {
    self.kept.withLock { kept in
      kept.results.removeAll { $0.found.expiry <= .now }
      guard let index = kept.results.firstIndex(where: { $0.key == key }) else { return nil }
      var found: Found = kept.results.remove(at: index).found
      let count: Int = kept.newItemCount - found.newItemCount
      guard count <= kept.newItems.count else { return nil }
      // The planner drops the items that are out of reach.
      for reach in RoomRequest.Reach.allCases where reach != .nothing {
        for item in kept.newItems.suffix(count) { found.candidates[reach, default: EvictionCandidates()].insert(item) }
      }
      found.addedFiles = Set(kept.newItems.suffix(count).map(\.file))
      found.newItemCount = kept.newItemCount
      return found
    }
  }

  /// Keeps a result for later commits.
  func keep(_ found: Found, for key: Key) {
    var found: Found = found
    for reach in RoomRequest.Reach.allCases { found.candidates[reach]?.trim(to: Self.keptPerReachMax) }
    self.kept.withLock { kept in
      kept.results.removeAll { $0.key == key }
      kept.results.append((key, found))
      var count: Int = kept.results.reduce(0) { $0 + $1.found.count }
      while count > Self.keptCountMax || kept.results.count > Self.resultCountMax {
        count -= kept.results.removeFirst().found.count
      }
    }
  }

  var newItems: [TrashItemLocation] { self.kept.withLock { Array($0.newItems) } }

  func noteNewItem(_ item: TrashItemLocation) {
    self.kept.withLock { kept in
      if kept.newItems.count >= Self.keptPerReachMax { kept.newItems.removeFirst() }
      kept.newItems.append(item)
      kept.newItemCount += 1
    }
  }

  // MARK: Locks

  /// - Throws: `taskStopped` if the task is cancelled.
  func lock(_ lock: Lock) async throws(FilesystemError) {
    while !Task.isCancelled {
      if self.locks.withLock({ $0.insert(lock).inserted }) { return }
      try? await Task.sleep(for: Self.pollInterval)
    }
    throw .taskStopped
  }

  func unlock(_ lock: Lock) { self.locks.withLock { _ = $0.remove(lock) } }

  // MARK: Counts

  /// A recent count of a quota's trash, unless the quota's use has changed since.
  func trashByteCount(for key: Key, used: UInt64) -> UInt64? {
    self.trashCounts.withLock { $0[key] }.flatMap { $0.used == used && .now < $0.expiry ? $0.byteCount : nil }
  }

  func noteTrashByteCount(_ byteCount: UInt64, for key: Key, used: UInt64) {
    self.trashCounts.withLock { counts in
      if counts.count >= Self.resultCountMax { counts = [:] }
      counts[key] = TrashCount(byteCount: byteCount, used: used, expiry: .now + Self.trashCountLifetime)
    }
  }

  // MARK: Failures

  /// Whether a recent search for the same writer has failed to find as much space, or less.
  func hasFailed(_ key: Key, _ reach: RoomRequest.Reach, _ shortage: Shortage) -> Bool {
    self.failures.withLock { failures in
      failures.removeAll { $0.expiry <= .now }
      return failures.contains { $0.key == key && $0.reach == reach && shortage.isAtLeast($0.shortage) }
    }
  }

  func noteFailure(_ key: Key, _ reach: RoomRequest.Reach, _ shortage: Shortage, after duration: Duration) {
    guard duration >= Self.cachedDurationMin else { return }
    let expiry: ContinuousClock.Instant = .now + duration * Self.lifetimeToSearchRatio
    self.failures.withLock { failures in
      if failures.count >= Self.failureCountMax { failures.removeFirst() }
      failures.append(Failure(key: key, reach: reach, shortage: shortage, expiry: expiry))
    }
  }

  /// Allows new searches at once, because this process has changed the trash.
  func forgetFailuresAndCounts() {
    self.failures.withLock { $0 = [] }
    self.trashCounts.withLock { $0 = [:] }
  }
}
