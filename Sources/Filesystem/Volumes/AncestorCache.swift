// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Synchronization
package import Trust

/// Copies of the records of the home and all directories above it, for checking permissions. Changes to these
/// directories take effect here within two seconds. While the clusters above cannot be reached, the present copies stay
/// in use, even after a restart (see ``PersistedAncestors``).
final class AncestorCache: Sendable {
  /// The home's record and sealed content.
  struct HomeCopy: Sendable {
    let home: InodeRecord
    let content: PersistedAncestors.SealedHomeContent
  }

  /// For each inode with a cached name in the home: the version of its links part for which that name is valid. Must be
  /// computed again when the name cache's `cacheUpdateCount` or the home's `version` has changed.
  struct HomeEntryLinkVersions: Sendable {
    let cacheUpdateCount: UInt64
    let version: Version
    let links: [InodeNumber: Version]
  }

  private struct State {
    /// The records of the home, and from its parent up to the root directory; nil before they were read.
    var records: (home: InodeRecord, ancestors: [InodeRecord])?
    /// The home with its content; nil before the content was read, and when it is too large.
    var copy: HomeCopy?
    /// The last computed versions; see `homeEntryLinkVersions(in:)`.
    var links: HomeEntryLinkVersions?
    /// The time of the last successful read; nil for records that were restored from the disk.
    var lastReadTime: ContinuousClock.Instant?
    var lastUseTime: ContinuousClock.Instant?
    /// The time of the last failed read.
    var lastFailureTime: ContinuousClock.Instant?
  }

  /// The age at which the records must be read again. If that fails, the present ones stay in use.
  private static let ageMax = Duration.seconds(2)
  /// How long to fail immediately after a failed read, when there are no records.
  private static let failFastDuration = Duration.seconds(5)
  /// The time after a failed read in which callers use the present records without waiting for another read. Background
  /// reads are more frequent.
  private static let staleUseDurationAfterFailure = Duration.seconds(30)
  /// How long to keep the records fresh after their last use.
  private static let refreshDurationAfterUse = Duration.seconds(5)

  private let state = Mutex(State())
  fileprivate let refreshQueue = BatchingQueue<Never, Never>(batchCountMax: 1)

  /// The record of the home.
  var home: InodeRecord? { self.state.withLock { $0.records?.home } }
  /// The records of all directories above the home.
  var ancestorRecords: [InodeRecord]? { self.state.withLock { $0.records?.ancestors } }

  var records: (home: InodeRecord, ancestors: [InodeRecord])? { self.state.withLock { $0.records } }

  var homeWithContent: HomeCopy? {
    get { self.state.withLock { $0.copy } }
    set { self.state.withLock { $0.copy = newValue } }
  }

  var links: HomeEntryLinkVersions? {
    get { self.state.withLock { $0.links } }
    set { self.state.withLock { $0.links = newValue } }
  }

  func note(home: InodeRecord, ancestors: [InodeRecord]) {
    self.state.withLock { state in
      state.records = (home, ancestors)
      state.lastReadTime = .now
      state.lastFailureTime = nil
    }
  }

  /// Restores the records from an earlier run of this process, unless newer ones were read already.
  func restore(home: InodeRecord, ancestors: [InodeRecord]) {
    self.state.withLock { state in
      if state.records == nil { state.records = (home, ancestors) }
    }
  }

  func forget() {
    self.state.withLock { state in
      state.records = nil
      state.copy = nil
    }
  }

  func noteFailure() { self.state.withLock { $0.lastFailureTime = .now } }

  /// The state of the records when they are needed.
  enum Use: Sendable {
    /// The records can be used.
    case usable
    /// The records must be read again.
    case mustBeRead
    /// There are no records, and a recent attempt to read them has failed.
    case unavailable
  }

  /// Records a use, and returns the state of the records.
  func use() -> Use {
    self.state.withLock { state in
      let now = ContinuousClock.now
      state.lastUseTime = now
      guard state.records != nil else {
        return state.lastFailureTime.map { $0 + Self.failFastDuration > now } ?? false ? .unavailable : .mustBeRead
      }
      if let lastFailureTime = state.lastFailureTime {
        return lastFailureTime + Self.staleUseDurationAfterFailure > now ? .usable : .mustBeRead
      }
      return state.lastReadTime.map { $0 + Self.ageMax >= now } ?? false ? .usable : .mustBeRead
    }
  }

  /// Whether the records were used recently.
  var isInUse: Bool {
    self.state.withLock { state in state.lastUseTime.map { $0 + Self.refreshDurationAfterUse > .now } ?? false }
  }
}

extension Filesystem {
  /// Keeps the records of the home and of the directories above it fresh while they are in use. Call this once a
  /// second.
  package func refreshAncestorsIfUsed() async {
    guard !self.home.path.isRoot, self.ancestors.isInUse else { return }
    // If this fails, the present records stay in use.
    try? await self.refreshAncestors()
  }

  /// Reads the records of the home and of the directories above it again.
  package func refreshAncestors() async throws(FilesystemError) {
    do throws(FilesystemError) { try await self.readAncestors() } catch {
      // If a directory above was closed to this process, do not use old copies of its permissions.
      if case .permissionDenied = error { self.ancestors.forget() }
      self.ancestors.noteFailure()
      throw error
    }
  }

  /// Reads the records from the home up to the root directory.
  ///
  /// - Throws: `permissionDenied`, among other errors, when this process may not read one of them.
  private func readAncestors() async throws(FilesystemError) {
    var records: [InodeRecord] = []
    var next = self.home.fileID
    while next != .rootDirectory {
      guard records.count <= TreePath.byteCountMax / 2 else { throw .loop }
      guard let record = try await self.newestRecord(next) else { throw .dataLoss(next, .missing) }
      try await self.verify(record)
      records.append(record)
      guard let parent = record.links.part.parents.first else { throw .dataLoss(next, .record) }
      next = parent
    }
    guard let root = try await self.newestRecord(.rootDirectory) else { throw .dataLoss(.rootDirectory, .missing) }
    try await self.verify(root)
    guard let home = records.first else { return }
    self.ancestors.note(home: home, ancestors: records.dropFirst() + [root])
  }

  /// Whether every directory above the home grants a permission, according to the cached records of these directories.
  /// If the records are missing or too old, reads them from the clusters above first.
  ///
  /// - Throws: `parentUnreachable` or a similar error if no records are cached, and they cannot be read.
  package func ancestorsPermit(
    _ wanted: Permission, for caller: CallerIdentity
  ) async throws(FilesystemError) -> Bool {
    if self.home.path.isRoot { return true }
    if self.ancestors.use() != .usable {
      // Only one task reads the records. The others wait for the result.
      let outcome = await self.ancestors.refreshQueue.runExclusively { () async -> Result<Void, FilesystemError> in
        switch self.ancestors.use() {
        case .usable: return .success(())
        case .unavailable: return .failure(.parentUnreachable)
        case .mustBeRead: break
        }
        do throws(FilesystemError) { return .success(try await self.refreshAncestors()) } catch {
          return .failure(error)
        }
      }
      if self.ancestors.ancestorRecords == nil { try outcome.get() }
    }
    guard let ancestors = self.ancestors.ancestorRecords else { return false }
    // From the root down, because a readcap for a directory opens everything below it.
    return ancestors.reversed().reduce(true) { mayPass, record in
      mayPass && self.permits(wanted, record, caller) || self.holdsReadcap(caller, record)
    }
  }
}
