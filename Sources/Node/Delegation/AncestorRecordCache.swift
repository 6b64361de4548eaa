// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Inodes
internal import Sectors
private import Synchronization
internal import Trust

/// Copies of the records of this process's home directory, and of all directories above it. They name the owners of the
/// home and the root directory, and the principals that may pass these directories. When a copy older than two seconds
/// is used, it is read again. While the parent cluster cannot be reached, the process uses its present copies, even
/// after a restart (see ``ParentCacheFile``).
final class AncestorRecordCache: Sendable {
  typealias Instant = ContinuousClock.Instant
  /// Reads the verified records, from the home's to the root directory's.
  typealias Read = @Sendable () async throws(SectorError) -> [InodeRecord]

  private struct State {
    /// Empty until the first read.
    var records: [InodeRecord] = []
    /// The time of the last read; nil for the copies of an earlier run.
    var lastReadTime: Instant?
    /// The time of the last failure; nil after a successful read.
    var lastFailureTime: Instant?
    var isReading = false
  }

  /// Copies older than this are read again when they are used. They stay in use while that is impossible.
  private static let ageBeforeRefresh = Duration.seconds(2)
  /// After a failure, callers do not wait for another attempt for this long.
  private static let retryPause = Duration.seconds(5)

  private let readRecords: Read
  private let now: @Sendable () -> Instant
  private let state = Mutex(State())

  /// - Parameter now: the present time on a clock that never goes back.
  init(now: @escaping @Sendable () -> Instant = { .now }, read: @escaping Read) {
    self.readRecords = read
    self.now = now
  }

  /// The present copies, the home's first; empty before the first read.
  var cachedRecords: [InodeRecord] { self.state.withLock { $0.records } }

  /// Uses the verified copies of an earlier run, unless newer ones have been read.
  func restore(_ records: [InodeRecord]) {
    self.state.withLock { state in
      if state.records.isEmpty { state.records = records }
    }
  }

  /// Returns the owners, after updating copies that are too old.
  ///
  /// - Throws: `parentUnreachable` when there are no copies.
  func homeAndRootOwners() async throws(FilesystemError) -> HomeAndRootOwners {
    let records = await self.recordsRefreshingIfDue()
    guard let home = records.first, let root = records.last else { throw .parentUnreachable }
    return HomeAndRootOwners(home: home.attributes.part.rules.owner, root: root.attributes.part.rules.owner)
  }

  /// Returns the attributes of the directories, the root directory first, after updating copies that are too old; nil
  /// when there are none.
  func directoryAttributes() async -> [AttributesPart]? {
    let records = await self.recordsRefreshingIfDue()
    return records.isEmpty ? nil : records.reversed().map(\.attributes.part)
  }

  private func recordsRefreshingIfDue() async -> [InodeRecord] {
    if self.isRefreshDue { await self.refresh() }
    return self.cachedRecords
  }

  private var isRefreshDue: Bool {
    let now = self.now()
    return self.state.withLock { state in
      if let lastFailureTime = state.lastFailureTime, lastFailureTime + Self.retryPause > now { return false }
      // While a read is running, other callers use the present copies.
      if state.isReading, !state.records.isEmpty { return false }
      return state.lastReadTime.map { $0 + Self.ageBeforeRefresh < now } ?? true
    }
  }

  /// Reads the records again. If that fails, the present copies stay, unless this process has lost the permission.
  func refresh() async {
    self.state.withLock { $0.isReading = true }
    let result: Result<[InodeRecord], SectorError>
    do throws(SectorError) { result = .success(try await self.readRecords()) } catch { result = .failure(error) }
    let now = self.now()
    self.state.withLock { state in
      state.isReading = false
      switch result {
      case .success(let records):
        state.records = records
        state.lastReadTime = now
        state.lastFailureTime = nil
      case .failure(let error):
        if error == .permissionDenied { state.records = [] }
        state.lastFailureTime = now
      }
    }
  }
}
