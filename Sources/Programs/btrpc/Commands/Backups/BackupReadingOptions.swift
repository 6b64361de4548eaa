// SPDX-License-Identifier: Apache-2.0

internal import Backups
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Trust

/// The options of commands that read files in backups: which backups to read, and with which key.
struct BackupReadingOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      "Use the last backup by then: yesterday, 2026-12-20, 2026-12-20T14:30 or 3d (default: the latest).",
      valueName: "time"))
  var at: TimeOrName?

  @Option(help: "Use this backup, as 'btrpc backup list' names it.")
  var id: String?

  @Option(
    help: ArgumentHelp(
      "Another target, with a site's backups; may be repeated.",
      valueName: "target"),
    completion: .directory)
  var with: [BackupTarget] = []

  @Option(
    help: ArgumentHelp(
      "Read with the root key or recovery code in this file; - asks.",
      valueName: "file"),
    completion: .file())
  var rootKey: String?

  @Option(
    help: ArgumentHelp(
      "A directory whose key you have, such as /projects=1:42; may be repeated.",
      valueName: "path=id"))
  var directory: [IdentifiedPath] = []

  /// A time. The name of a backup is a time, too, and has a number at its end if that second has several backups.
  struct TimeOrName: ExpressibleByArgument {
    let text: String
    let time: PastTime

    init?(argument: String) {
      let digits: Int = argument.reversed().prefix { $0.isASCII && $0.isNumber }.count
      let isNumbered: Bool = digits > 0 && argument.dropLast(digits).hasSuffix("Z-")
      guard let time = PastTime(argument: isNumbered ? String(argument.dropLast(digits + 1)) : argument) else {
        return nil
      }
      (self.text, self.time) = (argument, time)
    }
  }

  /// The id of a file or directory, and its path.
  struct IdentifiedPath: ExpressibleByArgument {
    let path: TreePath
    let file: FileID

    init?(argument: String) {
      // The path can contain an equals sign, too.
      guard let sign = argument.utf8.lastIndex(of: UInt8(ascii: "=")),
        let file = FileID(String(argument[argument.index(after: sign)...])),
        let path = RemotePath(argument: String(argument[..<sign])), let parsed = try? TreePath(parsing: path.text)
      else { return nil }
      (self.path, self.file) = (parsed, file)
    }
  }

  var isEmpty: Bool {
    self.at == nil && self.id == nil && self.with.isEmpty && self.rootKey == nil && self.directory.isEmpty
  }

  func validate() throws {
    guard self.at == nil || self.id == nil else {
      throw ValidationError("Choose a backup with --at or --id, not both.")
    }
  }

  /// The backup that --id or --at names.
  private func namedID(in catalog: BackupCatalog) -> String? {
    guard let text = self.at?.text else { return self.id }
    let isName: Bool = catalog.readable.contains { $0.id == text } || catalog.unreadable.contains { $0.id == text }
    return isName ? text : nil
  }

  private func keys(_ options: GlobalOptions) throws -> BackupReaderKeys {
    if let rootKey { return try BackupReaderKeys(rootKey: rootKey) }
    return try BackupReaderKeys(profile: options.profileDirectory)
  }

  /// Opens the backups at a target, and passes them to `body`, with the keys to read them.
  func withBackups<Result: Sendable>(
    at target: BackupTargetOptions, _ options: GlobalOptions,
    _ body: @escaping @Sendable (BackupReaderKeys, BackupCatalog) async throws -> Result
  ) async throws -> Result {
    let keys = try self.keys(options)
    return try await Self.withBackups(
      at: [target.target] + self.with[...], BackupCatalog(), target.targetProfile, options
    ) {
      found in
      let named: String? = self.namedID(in: found)
      if let (id, error) = found.unreadable.first(where: { $0.id == named }),
        !found.readable.contains(where: { $0.id == id })
      {
        throw CommandFailure("the backup \(id) \(SkippedBackups.problem(error)); see 'btrpc backup list'")
      }
      guard found.readable.contains(where: { $0.domain == keys.domain }) else {
        SkippedBackups(in: found, used: nil).printWarnings()
        throw CommandFailure(
          found.readable.isEmpty
            ? "\(target.target.text) has no readable backup"
            : "\(target.target.text) has backups of another domain than your profile's; choose a profile with --profile"
        )
      }
      return try await body(keys, found)
    }
  }

  private static func withBackups<Result: Sendable>(
    at targets: ArraySlice<BackupTarget>, _ found: BackupCatalog, _ profile: String?, _ options: GlobalOptions,
    _ body: @escaping @Sendable (BackupCatalog) async throws -> Result
  ) async throws -> Result {
    guard let target = targets.first else { return try await body(found) }
    return try await target.withOpenTarget(nil, profile: profile, options) { place in
      let remembered: RememberedTarget = .init(target, targetProfile: profile, profile: options.profileDirectory)
      let own: BackupCatalog = try await ReadableBackup.all(at: place, observer: remembered.damageObserver)
      var all: BackupCatalog = BackupCatalog(readable: found.readable + own.readable)
      all.unreadable = found.unreadable + own.unreadable
      return try await self.withBackups(at: targets.dropFirst(), all, profile, options, body)
    }
  }

  /// Passes the files in the chosen backups to `body`, and then warns of stale and skipped backups.
  ///
  /// - Throws: also `ExitCode.failure` after `body`, if an unreadable backup was skipped or a listing was incomplete.
  func withFiles(
    at target: BackupTargetOptions, _ options: GlobalOptions,
    _ body: @escaping @Sendable (BackupDownloadSource) async throws -> Void
  ) async throws {
    try await self.withBackups(at: target, options) { keys, catalog in
      let choice: BackupChoice = try self.choice(keys, catalog)
      let tree: BackupTree = self.tree(keys, choice)
      let named: String? = self.namedID(in: catalog)
      func skipped() -> SkippedBackups {
        var candidates: BackupCatalog = catalog
        candidates.readable = choice.backups
        return SkippedBackups(in: candidates, used: tree.usedBackups.filter { $0.id != named }, notAfter: choice.limit)
      }
      defer {
        StaleBackupReport.printWarnings(tree)
        skipped().printWarnings()
        Self.printOmissions(tree)
      }
      try await body(BackupDownloadSource(tree: tree, domain: keys.domain))
      if skipped().hasUnreadable || !tree.unnamedCounts.isEmpty { throw ExitCode.failure }
    }
  }

  private static func printOmissions(_ tree: BackupTree) {
    for (path, count) in tree.unnamedCounts {
      let problem: String =
        "skipped \(count) of the files in the site's backup, as the parent's backup lacks their names"
      CommandOutput.flushQuietly()
      CommandOutput.printError(
        Terminal.escaped("btrpc: \(path): \(problem); \(BackupTree.unnamedFilesAdvice)"))
    }
  }

  private func choice(_ keys: BackupReaderKeys, _ catalog: BackupCatalog) throws -> BackupChoice {
    let backups: [ReadableBackup] = catalog.readable
    let choice: BackupChoice
    if let id = self.namedID(in: catalog) {
      guard let named = BackupChoice(backups, of: keys.domain, id: id) else {
        throw CommandFailure("the backup \(id) does not exist; see 'btrpc backup list'")
      }
      choice = named
    } else {
      choice = BackupChoice(backups, of: keys.domain, notAfter: self.at?.time.end(now: .now))
      guard !choice.generations.isEmpty else {
        SkippedBackups(in: catalog, used: nil, notAfter: choice.limit).printWarnings()
        throw CommandFailure(
          "there is no backup from that time; the first one was made at "
            + (choice.earliest.map { Format.time($0) } ?? "an unknown time"))
      }
    }
    return choice
  }

  func tree(_ keys: BackupReaderKeys, _ choice: BackupChoice) -> BackupTree {
    BackupTree(keys, choice, identified: Dictionary(self.directory.map { ($0.path, $0.file) }) { _, last in last })
  }
}
