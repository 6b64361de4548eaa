// SPDX-License-Identifier: Apache-2.0

internal import Backups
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
    try await self.reading.withFiles(at: self.target, self.options) { source in
      try self.print(try await withErrorPath(self.path.text) { try await self.rows(source) })
    }
  }

  private func print(_ rows: [Ls.Row]) throws {
    if self.options.json {
      var array = JSONArrayWriter()
      for row in rows { try array.append(FileJSON(path: row.path, entry: row.entry, target: row.target)) }
      try array.finish()
    } else {
      for line in Ls.table(rows) { try CommandOutput.printLine(line) }
    }
    let problems: [String] = rows.compactMap { row in Self.problem(row).map { "btrpc: \(row.path): \($0)" } }
    if problems.isEmpty { return }
    CommandOutput.flushQuietly()
    for problem in problems { CommandOutput.printError(Terminal.escaped(problem)) }
    throw ExitCode.failure
  }

  private static func problem(_ row: Ls.Row) -> String? {
    if row.entry.isDamaged { return "it is damaged in the backup" }
    if row.entry.info == nil {
      return "there is no backup of its cluster from that time; name another target with --with"
    }
    return row.entry.type == .symbolicLink && row.target == nil ? "the target of the link cannot be read" : nil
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
    let (found, isIncomplete) = try await self.reading.withBackups(at: self.target, self.options) { keys, backups in
      try await self.versions(keys, backups)
    }
    guard !found.isEmpty || isIncomplete else {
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
    if isIncomplete { throw ExitCode.failure }
  }

  private func versions(
    _ keys: BackupReaderKeys, _ catalog: BackupCatalog
  ) async throws -> (found: [(backup: ReadableBackup, info: FileInfo)], isIncomplete: Bool) {
    var found: [(backup: ReadableBackup, info: FileInfo)] = []
    let limit: Timestamp? = self.reading.at?.time.end(now: .now)
    let skipped: SkippedBackups = SkippedBackups(in: catalog, used: self.reading.id == nil ? nil : [], notAfter: limit)
    skipped.printWarnings()
    var isIncomplete: Bool = skipped.hasUnreadable
    var unsearched: [BlocktreeError] = []
    var missingBackup: BlocktreeError?
    var searched: [UInt64: Set<String>] = [:]
    for choice in BackupChoice.each(
      of: catalog.readable, of: keys.domain, id: self.reading.id, notAfter: limit)
    {
      let source = BackupDownloadSource(tree: self.reading.tree(keys, choice), domain: keys.domain)
      let info: FileInfo
      do {
        info = try await source.stat(self.path.text, followsLink: true)
      } catch let error as BlocktreeError where [.notFound, .notDirectory, .noKey].contains(error.reason) {
        if error.reason == .noKey { unsearched.append(error) }
        continue
      } catch let error as BlocktreeError where error.reason == .noBackups {
        // The backup is older than the directory that the user has identified, or one of its cluster is missing.
        missingBackup = error
        if error.metadata["generation"] != nil { unsearched.append(error) }
        continue
      } catch let error as BlocktreeError where error.isBackupDamage {
        // Other backups may have the file.
        FailureOutput.print(PathFailure(path: self.path.text, error: error))
        isIncomplete = true
        continue
      }
      // Several choices can have the same backup of the file's cluster.
      guard let backup = source.tree.usedBackups.first(where: { $0.generation == info.id.generation }),
        searched[backup.generation, default: []].insert(backup.id).inserted
      else { continue }
      // A change of attributes alone is not a new version.
      if let last = found.last?.info, last.id == info.id, last.size == info.size, last.modified == info.modified {
        continue
      }
      found.append((backup, info))
    }
    if found.isEmpty, !isIncomplete, let missingBackup {
      throw PathFailure(path: self.path.text, error: missingBackup)
    }
    if !found.isEmpty, let error = unsearched.last {
      CommandOutput.printError(
        "btrpc: \(unsearched.count) of the backups could not be searched: \(ErrorText.sentence(for: error))")
      isIncomplete = true
    }
    return (found, isIncomplete)
  }
}
