// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import BlocktreeClient
internal import SectorStore
internal import Sectors
internal import Support
internal import Trust

/// The removals, members and incarnation that a folder's newest readable backup records, when an earlier one is
/// restored.
///
/// The newest backup has all earlier removals, except those that an operator has undone with `--readmit`.
struct LaterBackups: Sendable {
  private(set) var removals: FormerCredentials = FormerCredentials()
  private(set) var warrant: RecoveryWarrant?
  private(set) var members: [KnownProcess] = []
  /// The id of the backup that was read; nil if the folder has no later one that is readable.
  private(set) var id: String?
  /// For the operator: the later backups that cannot be read.
  private(set) var warnings: [String] = []

  private static let namedBackupCountMax: Int = 5

  /// Finds nothing for a store, or for a file outside a folder of backups.
  init(than source: RestoreSource, _ restored: BackupSummary, home: TreePath, root: RootCertificate) async {
    guard case .backup(let path) = source, path != "-" else { return }
    let (folder, name): (String, String) = OwnerOnlyFiles.split(path)
    let catalog: BackupCatalog
    do {
      guard let store = try await BackupStore.openIfPresent(LocalBackupLocation(folder)) else { return }
      catalog = try await ReadableBackup.all(in: store) { _ in true }
    } catch {
      self.warnings = [Self.warning("the other backups in \(folder) cannot be read (\(Self.reason(error)))")]
      return
    }
    // Ids are times.
    var unreadable: [String] = catalog.unreadable.map(\.id).filter { $0 > String(name.dropLast(".backup".count)) }
    let own: [ReadableBackup] = catalog.readable.filter {
      ($0.domain, $0.generation) == (restored.domain, restored.generation)
    }
    // A folder lists backups from the future first. Either their clock was ahead, or this machine's is behind.
    for order in [own, own.sorted { $0.summary.nanoseconds < $1.summary.nanoseconds }] {
      let current: Set<String> = Set(BackupCoverage.withoutOutdated(order) { BackupCoverage($0.summary) }.map(\.id))
      // A stale backup can lack removals that the one before it has.
      for backup in order.reversed() where current.contains(backup.id) && !unreadable.contains(backup.id) {
        if backup.summary.nanoseconds == restored.nanoseconds || backup.id == self.id { break }
        do {
          try await self.add(backup, root: root)
          await self.addMembers(of: backup, in: home)
          break
        } catch {
          unreadable.append(backup.id)
        }
      }
    }
    let missed: [String] = unreadable.filter { $0 > self.id ?? "" }.sorted(by: >)
    self.warnings += missed.prefix(Self.namedBackupCountMax).map {
      Self.warning("the later backup \($0) cannot be read")
    }
  }

  private mutating func add(_ backup: ReadableBackup, root: RootCertificate) async throws {
    let facts: [Change.Fact] = try await backup.factItems(withPrefixes: RestoreFacts.keyPrefixes).map {
      guard case .fact(let key, let value) = SnapshotItem(encoded: $0) else {
        throw NodeError.malformed(backup.id, why: "an item is damaged")
      }
      return Change.Fact(key: key, value: value)
    }
    let found: RestoreFacts = try RestoreFacts(facts, root: root, generation: backup.generation)
    self.removals.merge(found.removals)
    if found.warrant?.supersedes(self.warrant) == true { self.warrant = found.warrant }
    self.id = max(backup.id, self.id ?? "")
  }

  private mutating func addMembers(of backup: ReadableBackup, in home: TreePath) async {
    let found: BackedUpMembers = BackedUpMembers()
    func add(_ encoded: [UInt8]) { if let item = SnapshotItem(encoded: encoded) { found.add(item) } }
    do {
      if home.isRoot {
        try await backup.forEachRecordItem(add)
      } else {
        for item in try await backup.factItems(withPrefixes: [BackedUpMembers.factPrefix]) { add(item) }
      }
    } catch {
      self.warnings.append(
        "the list of nodes in the later backup \(backup.id) cannot be read; before you start this node, make sure "
          + "that no other node of the cluster runs")
    }
    self.members += found.members(in: home)
  }

  private static func reason(_ error: any Error) -> String { (error as? BlocktreeError)?.message ?? "\(error)" }

  private static func warning(_ problem: String) -> String {
    "\(problem), so users who were removed by then may have access again; check 'btrpc user list'"
  }
}
