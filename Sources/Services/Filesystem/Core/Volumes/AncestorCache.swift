// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Sectors
private import Support
internal import Trust

/// Copies of the records of the home and all directories above it, for checking permissions and finding their owners.
/// Changes to these directories take effect here within two seconds. While the clusters above cannot be reached, the
/// present copies stay in use, even after a restart (see ``PersistedAncestors``).
///
/// A process has one such cache. Its filesystem service owns it, and the other services borrow it. A member without a
/// filesystem service makes its own.
package final class AncestorCache: Sendable {
  /// Reads the verified records, from the home's to the root directory's.
  typealias Read = @Sendable () async throws(FilesystemError) -> [InodeRecord]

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
    /// From the home up to the root directory; empty before they were read.
    var records: [InodeRecord] = []
    /// The home with its content; nil before the content was read, and when it is too large.
    var copy: HomeCopy?
    /// The last computed versions; see `homeEntryLinkVersions(in:)`.
    var links: HomeEntryLinkVersions?
    /// The time of the last successful read; nil for records that were restored from the disk.
    var lastReadTime: ContinuousClock.Instant?
    var lastUseTime: ContinuousClock.Instant?
    /// The time of the last failed read; nil after a successful one.
    var lastFailureTime: ContinuousClock.Instant?
    var runningReadCount = 0
  }

  /// The age at which the records must be read again. If that fails, the present ones stay in use.
  private static let ageMax = Duration.seconds(2)
  /// The time after a failed read in which no caller waits for another read, even if there are no records.
  private static let failFastDuration = Duration.seconds(5)
  /// The time after a failed read in which the filesystem service uses the present records without waiting for another
  /// read. Background reads are more frequent.
  private static let staleUseDurationAfterFailure = Duration.seconds(30)
  /// How long to keep the records fresh after the filesystem service last used them.
  private static let refreshDurationAfterUse = Duration.seconds(5)

  private let read: Read
  private let now: @Sendable () -> ContinuousClock.Instant
  private let state = Mutex(State())
  fileprivate let refreshQueue = BatchingQueue<Never, Never>(batchCountMax: 1)

  init(now: @escaping @Sendable () -> ContinuousClock.Instant = { .now }, read: @escaping Read) {
    self.read = read
    self.now = now
  }

  convenience init(home: FileID, volumes: VolumeTable) {
    self.init { () async throws(FilesystemError) in try await Self.readRecords(from: home, in: volumes) }
  }

  /// Makes the cache of a member without a filesystem service.
  ///
  /// - Parameter clusters: the clusters above the home.
  package convenience init(
    home: FileID, below clusters: [FilesystemHome.Cluster], member: SectorCluster, volumes: any RemoteVolumeSource
  ) {
    let table = VolumeTable(own: member, others: volumes)
    for cluster in clusters { table.note(cluster.generation, serving: cluster.path, cluster.fileID) }
    self.init(home: home, volumes: table)
  }

  /// The present copies, from the home up to the root directory; empty when there are none.
  package var records: [InodeRecord] { self.state.withLock { $0.records } }
  /// The record of the home.
  var home: InodeRecord? { self.state.withLock { $0.records.first } }
  /// The records of all directories above the home, its parent's first.
  var ancestorRecords: ArraySlice<InodeRecord>? {
    self.state.withLock { $0.records.isEmpty ? nil : $0.records.dropFirst() }
  }

  /// The owners according to the present copies.
  var owners: HomeAndRootOwners? {
    let records = self.records
    guard let home = records.first, let root = records.last else { return nil }
    return HomeAndRootOwners(home: home.attributes.part.rules.owner, root: root.attributes.part.rules.owner)
  }

  var homeWithContent: HomeCopy? {
    get { self.state.withLock { $0.copy } }
    set { self.state.withLock { $0.copy = newValue } }
  }

  var links: HomeEntryLinkVersions? {
    get { self.state.withLock { $0.links } }
    set { self.state.withLock { $0.links = newValue } }
  }

  /// Restores the verified records of an earlier run of this process, unless newer ones were read already.
  package func restore(_ records: [InodeRecord]) {
    self.state.withLock { state in
      if state.records.isEmpty { state.records = records }
    }
  }

  // MARK: Reading

  /// Reads the records again. If that fails, the present copies stay, unless this process has lost the permission.
  package func refresh() async throws(FilesystemError) {
    self.state.withLock { $0.runningReadCount += 1 }
    defer { self.state.withLock { $0.runningReadCount -= 1 } }
    do throws(FilesystemError) {
      let records = try await self.read()
      let now = self.now()
      self.state.withLock { state in
        state.records = records
        state.lastReadTime = now
        state.lastFailureTime = nil
      }
    } catch {
      // If a directory above was closed to this process, do not use old copies of its permissions.
      if case .permissionDenied = error { self.forget() }
      // A cancelled call says nothing about the clusters above, and must not make other callers use stale copies.
      if !Task.isCancelled { self.noteFailure() }
      throw error
    }
  }

  private func forget() {
    self.state.withLock { state in
      state.records = []
      state.copy = nil
    }
  }

  func noteFailure() {
    let now = self.now()
    self.state.withLock { $0.lastFailureTime = now }
  }

  /// Reads and verifies the records from the home up to the root directory.
  ///
  /// - Throws: `permissionDenied`, among other errors, when this process may not read one of them.
  private static func readRecords(
    from home: FileID, in volumes: VolumeTable
  ) async throws(FilesystemError) -> [InodeRecord] {
    var records: [InodeRecord] = []
    var next = home
    while true {
      let volume = try await volumes.volume(of: next)
      let record: InodeRecord?
      do throws(SectorError) {
        record = try await volume.record(next)
        // The member's own data must be at least as new as this answer of another cluster.
        ReadConfirmation.requireNewConfirmation()
        if let record { try await volume.verify(record) }
      } catch {
        throw volume.failure(error)
      }
      guard let record else { throw .dataLoss(next, .missing) }
      records.append(record)
      if next == .rootDirectory { return records }
      guard records.count <= TreePath.byteCountMax / 2 + 1 else { throw .loop }
      guard let parent = record.links.part.parents.first else { throw .dataLoss(next, .record) }
      next = parent
    }
  }

  // MARK: Use by other services

  /// Returns the owners, after updating copies that are too old.
  ///
  /// - Throws: `parentUnreachable` when there are no copies.
  package func homeAndRootOwners() async throws(FilesystemError) -> HomeAndRootOwners {
    if self.isRefreshDue { try? await self.refresh() }
    guard let owners = self.owners else { throw .parentUnreachable }
    return owners
  }

  /// Returns the attributes of the directories, the root directory first, after updating copies that are too old; nil
  /// when there are none.
  package func directoryAttributes() async -> [AttributesPart]? {
    if self.isRefreshDue { try? await self.refresh() }
    let records = self.records
    return records.isEmpty ? nil : records.reversed().map(\.attributes.part)
  }

  private var isRefreshDue: Bool {
    let now = self.now()
    return self.state.withLock { state in
      if let lastFailureTime = state.lastFailureTime, lastFailureTime + Self.failFastDuration > now { return false }
      // Unlike the filesystem service, these callers use the present copies while a read is running.
      if state.runningReadCount > 0, !state.records.isEmpty { return false }
      return state.lastReadTime.map { $0 + Self.ageMax < now } ?? true
    }
  }

  // MARK: Use by the filesystem service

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
      let now = self.now()
      state.lastUseTime = now
      guard !state.records.isEmpty else {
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
    self.state.withLock { state in state.lastUseTime.map { $0 + Self.refreshDurationAfterUse > self.now() } ?? false }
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
    if !self.home.path.isRoot { try await self.ancestors.refresh() }
  }

  /// The caller's access by the directories above the home, according to the cached records of these directories.
  /// If the records are missing or too old, reads them from the clusters above first.
  ///
  /// - Throws: `parentUnreachable` or a similar error if no records are cached, and they cannot be read.
  func accessAboveHome(for caller: CallerIdentity) async throws(FilesystemError) -> PathAccess {
    if self.home.path.isRoot { return .start }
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
    guard let ancestors = self.ancestors.ancestorRecords else { return .unknown }
    return await StandIn(self, for: caller).entering(ancestors.reversed(), from: .start)
  }
}
