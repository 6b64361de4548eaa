// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import BlocktreeClient
internal import BlocktreeSchema
internal import SectorStore
internal import Support
internal import Trust

/// The data from which a node is restored.
package enum RestoreSource: Hashable, Sendable {
  /// A backup file; `-` for standard input.
  case backup(String)
  /// A folder of `btrpc backup`, which stands for its newest backup.
  case target(String)
  /// The directory of a store, which may be damaged.
  case store(String)

  /// Tells the kind of source by the files at a path.
  package init(path: String) throws(NodeError) {
    guard !path.hasPrefix("bt://") else {
      throw .restoreFailed("\(path) is not on this machine; first copy a backup to a file with 'btrpc backup export'")
    }
    guard path != "-", OwnerOnlyFiles.exists(path + "/.") else {
      self = .backup(path)
      return
    }
    guard !OwnerOnlyFiles.exists(NodeDirectory(path).stateFile) else {
      throw .restoreFailed("\(path) is a node's directory; name the store in it, such as \(path)/generation-1")
    }
    let isStore: Bool = ["index.sqlite", "log"].contains { OwnerOnlyFiles.exists("\(path)/\($0)") }
    let isTarget: Bool = OwnerOnlyFiles.exists("\(path)/\(StoredBackup.markerFileName)")
    self = isStore && !isTarget ? .store(path) : .target(path)
  }

  package var path: String {
    switch self {
    case .backup(let path), .target(let path), .store(let path): path
    }
  }

  package var isStore: Bool { if case .store = self { true } else { false } }

  /// The word for the source in messages.
  package var noun: String { self.isStore ? "store" : "backup" }

  /// Replaces a target by its newest backup among those that fit.
  func resolved(domain: DomainID, where fits: (BackupSummary) -> Bool) async throws -> RestoreSource {
    guard case .target(let folder) = self else { return self }
    var backups: [(id: String, summary: BackupSummary)] = []
    var unreadable: [String] = []
    for entry in try await BackupStore.open(LocalBackupLocation(folder)).listBackups() {
      guard let summary = try? entry.backup.get().summary else {
        unreadable.append(entry.id)
        continue
      }
      if summary.domain == domain.description, fits(summary) { backups.append((entry.id, summary)) }
    }
    let newest: String? = try Self.newest(of: backups)
    // Ids are times. Never go back further than the operator expects.
    if let skipped = unreadable.max(), skipped > newest ?? "" {
      throw NodeError.restoreFailed(
        "the backup \(skipped) cannot be read, and may be the newest; name a file ID.backup in \(folder) instead")
    }
    guard let newest else {
      throw NodeError.restoreFailed("\(folder) has no backup of this domain and cluster; see 'btrpc backup list'")
    }
    return .backup("\(folder)/\(newest).backup")
  }

  /// The id of the backup to restore. A target lists backups from the future first, but a new machine's own clock may
  /// be behind. So such a backup is skipped only if it has no later changes.
  static func newest(of backups: [(id: String, summary: BackupSummary)]) throws(NodeError) -> String? {
    guard let last = BackupCoverage.withoutOutdated(backups, coverage: { BackupCoverage($0.summary) }).last else {
      return nil
    }
    for other in backups.reversed() where other.summary.nanoseconds > last.summary.nanoseconds {
      guard BackupCoverage(other.summary).isAhead(of: BackupCoverage(last.summary)) else { continue }
      throw .restoreFailed(
        "the backup \(other.id) has later changes than \(last.id), but is dated in the future; check this machine's "
          + "clock, or name a file ID.backup instead")
    }
    return last.id
  }

  /// The newest earlier backup beside this one that lacks no file, if this one does. A copy may have been interrupted.
  func completeAlternative() async throws -> String? {
    let (folder, name): (String, String) = OwnerOnlyFiles.split(self.path)
    guard !self.isStore, let store = try await BackupStore.openIfPresent(LocalBackupLocation(folder)),
      let own = try await store.backup(String(name.dropLast(".backup".count))), await !store.hasAllPieces(of: own)
    else { return nil }
    for entry in try await store.listBackups().reversed() where "\(entry.id).backup" < name {
      guard let other = try? entry.backup.get(),
        (other.summary.domain, other.summary.generation) == (own.summary.domain, own.summary.generation)
      else { continue }
      if await store.hasAllPieces(of: other) { return "\(folder)/\(entry.id).backup" }
    }
    return nil
  }

  /// The files of this backup, with the other clusters' backups beside it; nil for a store or a pipe.
  func tree(_ keys: BackupReaderKeys) async throws -> BackupTree? {
    guard !self.isStore, try self.canBeReadAgain() else { return nil }
    let (folder, name): (String, String) = OwnerOnlyFiles.split(self.path)
    if let store = try await BackupStore.openIfPresent(LocalBackupLocation(folder)),
      let choice = BackupChoice(
        try await ReadableBackup.all(in: store).readable, of: keys.domain, id: String(name.dropLast(".backup".count)))
    {
      return BackupTree(keys, choice)
    }
    let own: BackupCatalog = try await ReadableBackup.all(at: LocalBackupLocation(self.path))
    return BackupTree(keys, BackupChoice(own.readable, of: keys.domain))
  }

  /// False for standard input and pipes.
  func canBeReadAgain() throws -> Bool {
    try self.path != "-" && LocalFile.describe(self.path, followsLink: true).kind != .other
  }

  /// Nil if it cannot be read in advance.
  func generation() async throws -> UInt64? {
    try await LocalFile.onThread { () throws -> UInt64? in
      if case .store(let path) = self { return try StoreSalvage.generation(ofStoreAt: path) }
      guard try self.canBeReadAgain() else { return nil }
      return try BackupFileReader(self.path).header.generation
    }
  }
}
