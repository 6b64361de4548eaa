// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// Lists files in backups, for `btrpc backup list`.
struct BackupFileList: Sendable {
  let path: RemotePath
  let options: GlobalOptions
  let target: BackupTargetOptions
  let reading: BackupReadingOptions

  /// Prints the entries of a directory, or a single file, like `btrpc ls -l`.
  func printFiles() async throws {
    let rows = try await self.reading.withBackups(at: self.target, self.options) { keys, backups in
      let tree = try self.reading.tree(keys, backups)
      defer { StaleBackupReport.printWarnings(tree) }
      return try await withErrorPath(self.path.text) {
        try await self.rows(BackupDownloadSource(tree: tree, domain: keys.domain))
      }
    }
    if self.options.json {
      var array = JSONArrayWriter()
      for row in rows { try array.append(FileJSON(path: row.path, entry: row.entry, target: row.target)) }
      try array.finish()
    } else {
      for line in Ls.table(rows) { try CommandOutput.printLine(line) }
    }
    let unknown = rows.filter { $0.entry.info == nil }
    if unknown.isEmpty { return }
    CommandOutput.flushQuietly()
    for row in unknown {
      CommandOutput.printError(
        Terminal.escaped(
          row.entry.isDamaged
            ? "btrpc: \(row.path): it is damaged in the backup"
            : "btrpc: \(row.path): there is no backup of its cluster from that time; name another target with --with"))
    }
    throw ExitCode.failure
  }

  private func rows(_ source: BackupDownloadSource) async throws -> [Ls.Row] {
    let info = try await source.stat(self.path.text, followsLink: true)
    guard info.type == .directory else {
      let entry = DirectoryEntry(name: self.path.text, id: info.id, type: info.type, info: info)
      return [Ls.Row(path: self.path.text, entry: entry)]
    }
    var rows: [Ls.Row] = []
    for entry in try await source.entries(of: self.path.text) {
      var row = Ls.Row(path: self.path.appending(entry.name).text, entry: entry)
      if entry.type == .symbolicLink { row.target = try? await source.readSymbolicLink(row.path) }
      rows.append(row)
    }
    return rows
  }

  // MARK: Versions

  /// A version of the file, and the first backup that has it.
  private struct Version: Encodable {
    var backup: String
    /// When the backup was made, in ISO 8601.
    var time: String
    var id: String
    var version: UInt64
    var size: UInt64
    var modified: String
  }

  /// Prints all versions of a file in the backups, oldest first.
  func printVersions() async throws {
    let (found, isDamaged) = try await self.reading.withBackups(at: self.target, self.options) { keys, backups in
      try await self.versions(keys, backups)
    }
    guard !found.isEmpty || isDamaged else {
      throw CommandFailure("\(self.path): no backup contains this file, or you have no key for it")
    }
    for (backup, _) in found { StaleBackupReport.printWarning(backup.id, backup.summary) }
    if self.options.json {
      try JSONOutput.print(
        found.map { backup, info in
          Version(
            backup: backup.id, time: "\(backup.time)", id: "\(info.id)", version: info.version, size: info.size,
            modified: "\(info.modified)")
        })
    } else {
      let rows = found.map { [$0.id, Format.size($1.size), Format.time($1.modified, seconds: true)] }
      for line in Format.table([["Backup", "Size", "Modified"]] + rows, right: [1]) {
        try CommandOutput.printLine(Terminal.escaped(line))
      }
    }
    if isDamaged { throw ExitCode.failure }
  }

  private func versions(
    _ keys: BackupReaderKeys, _ backups: [ReadableBackup]
  ) async throws -> (found: [(backup: ReadableBackup, info: FileInfo)], isDamaged: Bool) {
    var found: [(backup: ReadableBackup, info: FileInfo)] = []
    var isDamaged = false
    var missingBackup: BlocktreeError?
    for choice in BackupChoice.each(
      of: backups, of: keys.domain, id: self.reading.id, notAfter: self.reading.at?.end(now: .now))
    {
      let source = BackupDownloadSource(tree: self.reading.tree(keys, choice), domain: keys.domain)
      let info: FileInfo
      do {
        info = try await source.stat(self.path.text, followsLink: true)
      } catch let error as BlocktreeError where [.notFound, .notDirectory, .noKey].contains(error.reason) {
        continue
      } catch let error as BlocktreeError where error.reason == .noBackups {
        // The backup is older than the directory that the user has identified, or one of its cluster is missing.
        missingBackup = error
        continue
      } catch let error as BlocktreeError where error.code == .dataLoss {
        // Other backups may have the file.
        CommandOutput.printError(ErrorText.line(for: PathFailure(path: self.path.text, error: error)))
        isDamaged = true
        continue
      }
      // A change of attributes alone is not a new version.
      if let last = found.last?.info, last.id == info.id, last.size == info.size, last.modified == info.modified {
        continue
      }
      if let backup = source.tree.usedBackups.first(where: { $0.generation == info.id.generation }) {
        found.append((backup, info))
      }
    }
    if found.isEmpty, !isDamaged, let missingBackup {
      throw PathFailure(path: self.path.text, error: missingBackup)
    }
    return (found, isDamaged)
  }
}
