// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import BlocktreeClient

/// Tells the user which files lack data in a backup, because no process had that data any more.
enum DamagedFilesReport {
  /// The ids of the files, for JSON; nil if the backup is whole.
  static func ids(_ backup: BackupSummary) -> [String]? {
    backup.damagedFiles.isEmpty ? nil : backup.damagedFiles.map { "\($0)" }
  }

  /// A part of a sentence, with the ids of some files; nil if the backup is whole.
  static func summary(_ backup: BackupSummary) -> String? { self.ids(backup).map { "data of \(Diagnosis.list($0))" } }

  /// The end of a sentence about a successful trial.
  static func trialResult(_ backup: BackupSummary) -> String {
    let lostFiles: String? = backup.omittedDamagedFileCount > 0 ? "data that an earlier restore has lost" : nil
    guard let loss = self.summary(backup) ?? lostFiles else {
      return backup.mayBeStale ? "it may lack recent changes" : "nothing is missing"
    }
    let missing = "\(loss) is missing, which no node had any more"
    return backup.mayBeStale ? "it may lack recent changes; \(missing)" : "only \(missing)"
  }

  /// A warning, and a line for each file with its path. Empty if the backup is whole.
  ///
  /// Backups have no readable names. So this lists the domain's directories until it has found all files.
  static func lines(_ backup: BackupSummary, _ client: Client) async throws -> [String] {
    guard !backup.damagedFiles.isEmpty else { return [] }
    let paths = try await self.paths(of: Set(backup.damagedFiles), client)
    var lines = [
      "the backup lacks data that no node has any more; restore these files from an earlier backup or another copy:"
    ]
    lines += backup.damagedFiles.map { id in
      "  " + (paths[id].map { "\($0) (\(id))" } ?? "\(id), which has no name that you may list")
    }
    if backup.omittedDamagedFileCount > 0 { lines.append("  and \(backup.omittedDamagedFileCount) more") }
    return lines
  }

  /// Prints the warning on standard error.
  static func printWarning(_ backup: BackupSummary, _ client: Client) async throws {
    let lines = try await self.lines(backup, client)
    guard !lines.isEmpty else { return }
    CommandOutput.flushQuietly()
    for line in lines { CommandOutput.printError(Terminal.escaped("btrpc: \(line)")) }
  }

  private static func paths(of files: Set<FileID>, _ client: Client) async throws -> [FileID: String] {
    var paths: [FileID: String] = [:]
    try await TreeWalk.depthFirst(from: RemotePath(text: "/")) { directory in
      if paths.count == files.count { return [] }
      var directories: [RemotePath] = []
      do {
        for try await entry in client.list(directory.text) {
          let path = directory.appending(entry.name)
          if files.contains(entry.id) { paths[entry.id] = path.text }
          if entry.type == .directory { directories.append(path) }
        }
      } catch is BlocktreeError {
        // The caller may not list this directory, or it is damaged itself.
      }
      return directories
    } leave: { (_, _: [Void]) in
    }
    return paths
  }
}
