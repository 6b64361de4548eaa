// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc check`
struct FindBrokenNames: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "check",
    abstract: "Find files that are missing or damaged.",
    discussion: """
      EXAMPLES:
        btrpc check
        btrpc check --remove /home/ann

      Run 'btrpc cluster scrub --wait' first, because this command relies on the damage that nodes have found. The \
      exit status is 1 if problems remain.

      See docs/recovery.md#damaged-data.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .customLong("remove"), help: "Remove names whose files are missing. Damaged files stay.")
  var removesDanglingNames = false

  @Argument(help: "Where to begin (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  func run(_ client: Client) async throws {
    guard let path = self.path ?? RemotePath(argument: "/") else { return }
    let report = BrokenNamesReport(json: self.options.json)
    try await TreeCheck(
      client: client, removesDanglingNames: self.removesDanglingNames, report: report, damage: ReportedDamage(client)
    ).run(path)
    guard try report.finish() else { throw ExitCode.failure }
  }
}

/// A problem with a name in a directory.
private struct NameFinding: Encodable {
  enum Problem: String, Encodable {
    /// The named file does not exist.
    case missing
    case damaged
    /// The file does not count this name as one of its links.
    case unlinked
    /// The processes that store the file cannot be reached.
    case unreachable
  }

  static let keyDetail: String = "its key"

  var path: String
  var id: String?
  var type: String?
  var problem: Problem
  /// The damaged part, or why the check failed.
  var detail: String?
  /// Whether the name was removed: true or nil.
  var isRemoved: Bool?

  /// A sentence for the user.
  var text: String {
    switch self.problem {
    case .missing where self.isRemoved == true:
      "\(self.path): led nowhere, and was removed; restore the file from a copy if you need it"
    case .missing:
      "\(self.path): leads nowhere, as its file is missing; remove the name with 'btrpc rm', or with --remove"
    case .damaged where self.detail == Self.keyDetail:
      "\(self.path): its key does not fit, because only the site or its parent was restored; see 'btrpc doctor'"
    case .damaged: "\(self.path): \(self.detail ?? "the stored data") is damaged; restore it from a copy"
    case .unlinked:
      "\(self.path): the file's link count does not include this name; copy the file, remove the name, "
        + "and put the copy in its place"
    case .unreachable: "\(self.path): this cannot be checked: \(self.detail ?? "no node answers")"
    }
  }
}

/// Prints findings as they arrive, and counts them.
private final class BrokenNamesReport: Sendable {
  private struct State {
    var array = JSONArrayWriter()
    var nameCount = 0
    var inaccessibleCount = 0
    /// The number of findings by problem. Names that were removed do not count.
    var counts: [NameFinding.Problem: Int] = [:]
    var removedCount = 0
  }

  private let isJSON: Bool
  private let state = Mutex(State())

  init(json: Bool) { self.isJSON = json }

  func countName() { self.state.withLock { $0.nameCount += 1 } }

  /// Counts a file or directory that the caller may not examine.
  func countInaccessible() { self.state.withLock { $0.inaccessibleCount += 1 } }

  func add(_ finding: NameFinding) throws {
    try self.state.withLock { state in
      if finding.isRemoved == true {
        state.removedCount += 1
      } else {
        state.counts[finding.problem, default: 0] += 1
      }
      if self.isJSON { try state.array.append(finding) } else { try CommandOutput.printLine(finding.text) }
    }
  }

  /// Prints a summary.
  ///
  /// - Returns: whether no problem remains.
  func finish() throws -> Bool {
    try self.state.withLock { state in
      if self.isJSON {
        try state.array.finish()
      } else {
        let counts: [(Int?, String)] = [
          (state.counts[.missing], "leading nowhere"), (state.removedCount, "removed"),
          (state.counts[.damaged], "damaged"), (state.counts[.unlinked], "not counted"),
          (state.counts[.unreachable], "not checked"),
        ]
        let parts = counts.compactMap { count, what in count.flatMap { $0 > 0 ? "\($0) \(what)" : nil } }
        let names = "\(state.nameCount) \(state.nameCount == 1 ? "name" : "names") checked"
        try CommandOutput.printLine("\(names): \(parts.isEmpty ? "nothing is wrong" : parts.joined(separator: ", "))")
      }
      if state.inaccessibleCount > 0 {
        CommandOutput.flushQuietly()
        let places = state.inaccessibleCount == 1 ? "1 path was" : "\(state.inaccessibleCount) paths were"
        CommandOutput.printError("btrpc: \(places) skipped, as you may not list them; their owner can check them")
      }
      return state.counts.isEmpty
    }
  }
}

/// Checks a directory tree. Several directories are listed in parallel.
private struct TreeCheck: Sendable {
  let client: Client
  let removesDanglingNames: Bool
  let report: BrokenNamesReport
  let damage: ReportedDamage

  func run(_ path: RemotePath) async throws {
    self.report.countName()
    let type: FileType
    do {
      let info = try await self.client.stat(path.text)
      type = info.type
      if type == .file { try await self.checkContent(of: info.id, at: path, nil) }
    } catch let error as BlocktreeError {
      guard error.reason == .dataLoss else { throw PathFailure(path: path.text, error: error) }
      return try await self.reportProblem(error, at: path, nil)
    }
    guard type == .directory else { return }
    _ = try await TreeWalk.run(from: path, directoryCountMax: .max) { directory in
      var below: [RemotePath] = []
      do {
        for try await entry in self.client.list(directory.text, includesInfo: true) {
          self.report.countName()
          let place = directory.appending(entry.name)
          guard try await self.checkLeadsToFile(entry, at: place) else { continue }
          if entry.type == .directory { below.append(place) }
          if entry.type == .file { try await self.checkContent(of: entry.id, at: place, entry) }
        }
      } catch let error as BlocktreeError {
        if directory == path, error.reason == .permissionDenied { throw PathFailure(path: path.text, error: error) }
        try await self.reportProblem(error, at: directory, nil)
      }
      return ((), below)
    }
  }

  /// Checks a name, and reports its problem, if any.
  ///
  /// - Returns: whether the name leads to a file, even if that file does not count the name as one of its links.
  private func checkLeadsToFile(_ entry: DirectoryEntry, at path: RemotePath) async throws -> Bool {
    if let info = entry.info, info.linkCount > 0 { return true }
    // Ask for this file alone: a listing can see an intermediate state of a file that is being created or moved. The
    // answer also has more details.
    do {
      let info = try await self.client.stat(path.text)
      guard info.linkCount == 0 else { return true }
      try self.report.add(
        NameFinding(path: path.text, id: "\(entry.id)", type: "\(entry.type)", problem: .unlinked))
      return true
    } catch let error as BlocktreeError {
      try await self.reportProblem(error, at: path, entry)
      return false
    }
  }

  /// Reads a file if its cluster has reported damage, and reports a failure.
  private func checkContent(of file: FileID, at path: RemotePath, _ entry: DirectoryEntry?) async throws {
    guard await self.damage.mayInclude(file, at: path) else { return }
    do {
      try await self.client.read(path.text) { (parts: FileReader) in for try await _ in parts {} }
    } catch let error as BlocktreeError {
      try await self.reportProblem(error, at: path, entry)
    }
  }

  /// Reports the problem that an error indicates.
  private func reportProblem(_ error: BlocktreeError, at path: RemotePath, _ entry: DirectoryEntry?) async throws {
    let id = entry?.id ?? error.metadata["file"].flatMap { FileID($0) }
    var finding = NameFinding(
      path: path.text, id: id.map { "\($0)" }, type: entry.map { "\($0.type)" }, problem: .unreachable)
    switch error.reason {
    // The file was removed or replaced after it was listed.
    case .notFound, .notDirectory: return
    case .permissionDenied, .noKey: return self.report.countInaccessible()
    case .dataLoss where error.metadata["part"] == "inode":
      finding.problem = .missing
      if self.removesDanglingNames, let id {
        guard let isRemoved = try await self.removeDanglingName(path, of: id) else { return }
        finding.isRemoved = isRemoved ? true : nil
      }
    case .dataLoss:
      finding.problem = .damaged
      finding.detail =
        switch error.metadata["part"] {
        case "record": "its description"
        case "entries": "its list of names"
        case "content": "its content"
        case "key": NameFinding.keyDetail
        default: nil
        }
    default: finding.detail = ErrorText.sentence(for: error)
    }
    try self.report.add(finding)
  }

  /// Removes a name whose file is missing, and reports an error.
  ///
  /// - Returns: whether the name is gone; nil if it leads to another file by now.
  private func removeDanglingName(_ path: RemotePath, of file: FileID) async throws -> Bool? {
    do {
      try await self.client.remove(path.text, ifStill: file, version: 0)
      return true
    } catch let error as BlocktreeError {
      if error.reason == .notFound { return true }
      // If the path still leads nowhere, it is a link to the name.
      if error.reason == .fileChanged { return (try? await self.client.stat(path.text)) == nil ? false : nil }
      CommandOutput.flushQuietly()
      FailureOutput.print(PathFailure(path: path.text, error: error))
      return false
    }
  }
}
