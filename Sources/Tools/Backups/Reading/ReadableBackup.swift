// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Inodes
internal import SnapshotItems

/// A backup of one cluster, from which single files can be read.
package struct ReadableBackup: Sendable {
  /// The id of the backup in its store, or the name of its file.
  package let id: String
  package let summary: BackupSummary
  let chunks: any BackupChunkSource

  /// The id of the domain, without `bt://`.
  package var domain: String { self.summary.domain }
  package var generation: UInt64 { self.summary.generation }
  /// Start of the backup by the clock of the process that made it.
  package var time: Timestamp { Timestamp(nanoseconds: self.summary.nanoseconds) }
  /// The path of that process.
  package var process: String { self.summary.process }

  private init(_ id: String, _ backup: StoredBackup, in store: BackupStore) {
    (self.id, self.summary, self.chunks) = (id, backup.summary, StoredBackupChunks(backup, in: store))
  }

  init(_ name: String, _ summary: BackupSummary, _ chunks: any BackupChunkSource) {
    (self.id, self.summary, self.chunks) = (name, summary, chunks)
  }

  /// The encoded items of the facts whose keys begin with one of the prefixes. Throws if damage may hide one.
  package func factItems(withPrefixes prefixes: [String]) async throws -> [[UInt8]] {
    let finder: BackupItemFinder = BackupItemFinder(self.chunks)
    var items: [[UInt8]] = []
    for prefix in prefixes {
      items += try await finder.items(withPrefix: [SnapshotItemKind.fact.rawValue] + Array(prefix.utf8)).map(\.bytes)
    }
    return items
  }

  /// Passes the encoded item of each record to `body`. Throws when it meets damage.
  package func forEachRecordItem(_ body: ([UInt8]) -> Void) async throws {
    try await BackupItemFinder(self.chunks).forEachRecord { body($0.bytes) }
  }

  /// The backups at a location: those in a store, oldest first; or a single file, which is a
  /// complete backup or the description of a stored one.
  ///
  /// - Throws: ``BlocktreeError`` with the reason ``BlocktreeError/Reason/noBackups`` or
  ///   ``BlocktreeError/Reason/backupDamaged``.
  package static func all(
    at location: any BackupLocation, observer: BackupDamageNotes.Observer? = nil
  ) async throws -> BackupCatalog {
    guard let file = try await self.singleFile(at: location, observer: observer) else {
      return try await self.all(in: try await BackupStore.open(location, observer: observer))
    }
    return BackupCatalog(readable: [file])
  }

  /// The backups in a store, oldest first.
  ///
  /// - Parameter isTolerated: whether an error only marks one backup as unreadable, instead of being thrown.
  package static func all(
    in store: BackupStore, tolerating isTolerated: (BlocktreeError) -> Bool = { $0.isBackupDamage }
  ) async throws -> BackupCatalog {
    var catalog: BackupCatalog = BackupCatalog()
    for entry in try await store.listBackups(tolerating: isTolerated) {
      switch entry.backup {
      case .success(let backup): catalog.readable.append(ReadableBackup(entry.id, backup, in: store))
      case .failure(let error): catalog.unreadable.append((entry.id, error))
      }
    }
    return catalog
  }

  /// The backup in a single file, which is complete or describes a stored one; nil if the location is not a file.
  ///
  /// - Throws: as ``all(at:observer:)``.
  package static func singleFile(at location: any BackupLocation, observer: BackupDamageNotes.Observer? = nil)
    async throws -> ReadableBackup?
  {
    guard let (folder, name, byteCount) = try await location.asFile() else { return nil }
    if BackupFormat.isStoreFileBeginning(try await folder.read(name, at: 0, count: BackupFormat.beginning().count)),
      let bytes = try await folder.readWhole(name, limit: StoredBackup.descriptionFileByteCountMax)
    {
      let store = try await BackupStore.open(folder, observer: observer)
      return ReadableBackup(name, try StoredBackup(bytes, path: location.storePath), in: store)
    }
    let chunks: BackupFileChunks = try await BackupFileChunks(name, at: folder, byteCount: byteCount)
    return ReadableBackup(name, chunks.summary, chunks)
  }
}

/// All backups at some locations.
package struct BackupCatalog: Sendable {
  package var readable: [ReadableBackup]
  /// The backups whose own files are damaged or too new. Their clusters are unknown.
  package var unreadable: [(id: String, error: BlocktreeError)] = []

  package init(readable: [ReadableBackup] = []) { self.readable = readable }
}

/// Chooses the backups for reading files as of one time: one for each cluster.
package struct BackupChoice: Sendable {
  /// The candidates, in the order in which they were made.
  package let backups: [ReadableBackup]
  /// The latest time of a backup; nil for no limit.
  package let limit: Timestamp?

  /// An unreadable backup may belong to the run of a named one if it was made up to this much later.
  private static let runSecondsMax: Int64 = 3_600

  /// - Parameters:
  ///   - domain: considers only the backups of this domain.
  ///   - limit: considers only backups that began at or before this time.
  package init(_ backups: [ReadableBackup], of domain: String, notAfter limit: Timestamp? = nil, now: Timestamp = .now)
  {
    self.backups = backups.filter { $0.domain == domain }.sorted {
      BackupStore.sortKey(of: $0.time.nanoseconds, now: now) < BackupStore.sortKey(of: $1.time.nanoseconds, now: now)
    }
    self.limit = limit
  }

  /// Chooses one backup by its id, and for other clusters those of the same run. A cluster that the run has missed gets
  /// its last backup before.
  ///
  /// - Returns: nil if no backup has this id.
  package init?(_ backups: [ReadableBackup], of domain: String, id: String, now: Timestamp = .now) {
    let runs: BackupRuns = BackupRuns(backups, of: domain)
    guard let named = runs.backups.firstIndex(where: { $0.id == id }) else { return nil }
    self.init(runs, named: named, runs.companions(of: named, needsTop: false), now: now)
  }

  private init(_ runs: BackupRuns, named: Int, _ chosen: [UInt64: Int], now: Timestamp) {
    let own: ReadableBackup = runs.backups[named]
    // Earlier backups of the other clusters stay, because they can replace a stale one.
    let kept: [ReadableBackup] = runs.backups.enumerated().filter { position, backup in
      backup.generation == own.generation ? position == named : position <= (chosen[backup.generation] ?? -1)
    }.map(\.element)
    var end: Timestamp = Timestamp(seconds: own.time.seconds + Self.runSecondsMax, fraction: 0)
    if let next = runs.next(after: named) { end = min(end, runs.backups[next].time) }
    self.init(kept, of: own.domain, notAfter: max(end, kept.last?.time ?? end), now: now)
  }

  /// The distinct choices for the backups of all clusters, oldest first.
  ///
  /// - Parameters:
  ///   - id: only the choice for this backup; nil for all.
  ///   - limit: only for backups that began at or before this time.
  package static func each(
    of backups: [ReadableBackup], of domain: String, id: String? = nil, notAfter limit: Timestamp? = nil,
    now: Timestamp = .now
  ) -> [BackupChoice] {
    if let id { return BackupChoice(backups, of: domain, id: id, now: now).map { [$0] } ?? [] }
    let runs: BackupRuns = BackupRuns(backups, of: domain)
    let order: [Int] = runs.backups.indices.sorted {
      BackupStore.sortKey(of: runs.backups[$0].time.nanoseconds, now: now)
        < BackupStore.sortKey(of: runs.backups[$1].time.nanoseconds, now: now)
    }
    var seen: Set<[UInt64: Int]> = []
    var choices: [BackupChoice] = []
    for position in order {
      if let limit, runs.backups[position].time > limit { continue }
      let chosen: [UInt64: Int] = runs.companions(of: position, needsTop: true)
      // Only a stale backup's own choice is sure to read it.
      guard seen.insert(chosen).inserted || runs.backups[position].summary.mayBeStale else { continue }
      choices.append(BackupChoice(runs, named: position, chosen, now: now))
    }
    return choices
  }

  /// When the first backup was made; nil if there is none.
  package var earliest: Timestamp? { self.backups.map(\.time).min() }

  /// The backup to use for a cluster; nil if all of its backups are newer than the limit.
  package func backup(of generation: UInt64) -> ReadableBackup? {
    BackupCoverage.withoutOutdated(self.backups(of: generation)) { BackupCoverage($0.summary) }.last
  }

  private func backups(of generation: UInt64) -> [ReadableBackup] {
    self.backups.filter { backup in backup.generation == generation && self.limit.map { backup.time <= $0 } ?? true }
  }

  /// All generations with a backup that is not newer than the limit.
  package var generations: [UInt64] {
    Set(self.backups.map(\.generation)).filter { self.backup(of: $0) != nil }.sorted()
  }
}
