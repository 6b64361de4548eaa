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
  /// In the order in which they were made.
  private let backups: [ReadableBackup]
  /// The latest time of a backup; nil for no limit.
  package let limit: Timestamp?

  /// The backups of several clusters are made one after the other, and their times come from different clocks. So
  /// backups that were made up to an hour after the named one are used together with it.
  private static let backupSetWindowSeconds: Int64 = 3_600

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

  /// Chooses one backup by its id, and for other clusters the last ones that were made at about the same time.
  ///
  /// - Returns: nil if no backup has this id.
  package init?(_ backups: [ReadableBackup], of domain: String, id: String, now: Timestamp = .now) {
    guard let named = backups.first(where: { $0.id == id && $0.domain == domain }) else { return nil }
    self.init(
      backups.filter { $0.generation != named.generation || $0.id == id }, of: domain,
      notAfter: Timestamp(seconds: named.time.seconds + Self.backupSetWindowSeconds, fraction: 0), now: now)
  }

  /// One choice for each backup of the root directory's cluster, oldest first. If there are none, one for each backup
  /// of the cluster with the lowest generation.
  ///
  /// - Parameters:
  ///   - id: only the choice for this backup; nil for all.
  ///   - limit: only for backups that began at or before this time.
  package static func each(
    of backups: [ReadableBackup], of domain: String, id: String? = nil, notAfter limit: Timestamp? = nil,
    now: Timestamp = .now
  ) -> [BackupChoice] {
    let all = BackupChoice(backups, of: domain, notAfter: limit, now: now)
    let ids = id.map { [$0] } ?? all.backups(of: all.generations.first ?? Generation.root.rawValue).map(\.id)
    return ids.compactMap { BackupChoice(backups, of: domain, id: $0, now: now) }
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
