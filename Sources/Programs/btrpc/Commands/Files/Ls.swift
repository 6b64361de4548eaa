// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import FoundationEssentials
private import Support
internal import Trees

/// `btrpc ls`
struct Ls: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "ls",
    abstract: "List directories.",
    discussion: """
      EXAMPLES:
        btrpc ls
        btrpc ls -lh /home/ann
        btrpc --json ls / | jq -r '.[] | select(.size > 1000000) | .path'

      Users and nodes appear beside your files, because each is a credential file. At a terminal, names have marks and \
      colours; NO_COLOR=1 turns colours off.
      """,
    helpNames: .long)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .short, help: "Also show the mode, hard links, owner, group, size and modification time.")
  var long = false

  @Flag(
    name: [.customShort("d"), .customLong("directory")], help: "Describe directories themselves, not their contents.")
  var listsDirectoryItself = false

  @Flag(
    name: [.customShort("a"), .customShort("A"), .customLong("all")],
    help: "Has no effect: names that begin with a dot are always listed.")
  var listsAll = false

  @OptionGroup var sizes: HumanReadableOption

  @Flag(name: .customShort("t"), help: "Sort by time, newest first.")
  var byTime = false

  @Flag(name: .customShort("S"), help: "Sort by size, largest first.")
  var bySize = false

  @Flag(name: .customShort("r"), help: "Reverse the order.")
  var reversed = false

  @Flag(name: [.customShort("R"), .long], help: "Also list all subdirectories. Follows no symbolic links.")
  var recursive: Bool = false

  @Argument(help: "Directories and files.", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath] = []

  private static let concurrentLinksMax: Int = 16

  struct Row {
    let path: String
    let entry: DirectoryEntry
    var target: String?
  }

  func run(_ client: Client) async throws {
    var array = JSONArrayWriter()
    let paths = self.paths.isEmpty ? RemotePath(argument: "/").map { [$0] } ?? [] : self.paths
    var isFirst = true
    /// Returns the subdirectories to list next, the first one last.
    func list(_ path: RemotePath) async throws -> [RemotePath] {
      let isStale = LatchingFlag()
      let rows = try await self.rows(client, path, isStale)
      defer { if isStale.isSet { CommandOutput.noteStale(path.text) } }
      defer { if self.needsInfo { for row in rows { ListingGaps.check(row.entry, at: row.path) } } }
      let below: [RemotePath] = rows.filter { self.recursive && $0.entry.type == .directory && $0.path != path.text }
        .reversed().map { RemotePath(text: $0.path) }
      if self.options.json {
        for row in rows {
          var file: FileJSON = FileJSON(path: row.path, entry: row.entry, target: row.target)
          if isStale.isSet { file.isStale = true }
          try array.append(file)
        }
        return below
      }
      if paths.count > 1 || self.recursive {
        if !isFirst { try CommandOutput.printLine("") }
        try CommandOutput.printLine("\(path):")
      }
      isFirst = false
      if Terminal.isOutputTerminal {
        try await self.printStyled(rows, client)
      } else {
        for line in self.long ? Self.table(rows) : rows.map(\.entry.name) { try CommandOutput.printLine(line) }
      }
      return below
    }
    try await self.forEach(paths) { top in
      let walk: DirectoryWalk = DirectoryWalk(from: top, client, reportGap: ListingGaps.report)
      var pending: [RemotePath] = try await withErrorPath(top.text) { try await list(top) }
      while let path = pending.popLast() { try await walk.reportingGap(at: path) { pending += try await list(path) } }
    }
    if self.options.json { try array.finish() }
  }

  private func printStyled(_ rows: [Row], _ client: Client) async throws {
    let style: NameStyle = NameStyle(environment: ProcessInfo.processInfo.environment)
    let credentials: [Row] = rows.filter { $0.entry.type == .credential }
    let roles: [String: CredentialRole] = await CredentialRole.find(
      credentials.map { (RemotePath(text: $0.path), $0.entry.id) }, client)
    let details: [String] = self.long ? Self.table(rows) { _ in "" } : rows.map { _ in "" }
    for (row, detail) in zip(rows, details) {
      let name: String = style.text(row.entry.name, type: row.entry.type, role: roles[row.path], target: row.target)
      try CommandOutput.write("\(Terminal.escaped(detail))\(name)\n")
    }
  }

  private var needsInfo: Bool { self.long || self.byTime || self.bySize || self.options.json }

  private func rows(_ client: Client, _ path: RemotePath, _ isStale: LatchingFlag) async throws -> [Row] {
    var rows: [Row] = []
    do {
      if self.listsDirectoryItself {
        throw BlocktreeError(code: .failedPrecondition, reason: .notDirectory, message: "")
      }
      let listing = client.list(path.text, includesInfo: self.needsInfo) { isStale.set() }
      for try await entry in listing {
        let place: String = path.appending(entry.name).text
        rows.append(Row(path: place, entry: entry))
      }
    } catch let error as BlocktreeError where error.reason == .notDirectory {
      let info = try await client.stat(path.text, followsLink: !self.long)
      if info.isStale { isStale.set() }
      rows = [
        Row(path: path.text, entry: DirectoryEntry(name: path.text, id: info.id, type: info.type, info: info))
      ]
    }
    if self.long || self.options.json {
      let links: [Int] = rows.indices.filter { rows[$0].entry.info?.type == .symbolicLink }
      let targets: Mutex<[Int: String]> = Mutex([:])
      try await Parallel.forEach(links, limit: Self.concurrentLinksMax) { [rows] index in
        let target: String? = try await ListingGaps.target(ofLink: rows[index].path, client)
        targets.withLock { $0[index] = target }
      }
      for (index, target) in targets.withLock({ $0 }) { rows[index].target = target }
    }
    rows.sort { left, right in
      let (first, second) = (left.entry.info, right.entry.info)
      if self.byTime, let first, let second, first.modified != second.modified {
        return first.modified > second.modified
      }
      if self.bySize, let first, let second, first.size != second.size { return first.size > second.size }
      return left.entry.name.utf8.lexicographicallyPrecedes(right.entry.name.utf8)
    }
    return self.reversed ? rows.reversed() : rows
  }

  static func table(_ rows: [Row]) -> [String] {
    self.table(rows) { row in
      Terminal.escaped(row.entry.name) + (row.target.map { " -> \(Terminal.escaped($0))" } ?? "")
    }
  }

  private static func table(_ rows: [Row], lastCell: (Row) -> String) -> [String] {
    let cells = rows.map { row -> [String] in
      let name = lastCell(row)
      guard let info = row.entry.info else {
        return [Format.mode(0, row.entry.type).prefix(1) + "?????????", "?", "?", "?", "?", "?", name]
      }
      return [
        Format.mode(info.mode, info.type, hasAccessList: !info.access.isEmpty || info.share != nil),
        "\(info.linkCount)", info.owner, info.group, Format.size(info.size), Format.time(info.modified), name,
      ]
    }
    return Format.table(cells, right: [1, 4])
  }
}

/// Shows the type of each name that `ls` prints at a terminal. A suffix tells the type, and colour only repeats it.
struct NameStyle {
  let usesColor: Bool

  /// Follows https://no-color.org: an empty `NO_COLOR` counts as unset.
  init(environment: [String: String]) {
    self.usesColor = environment["NO_COLOR", default: ""].isEmpty && environment["TERM"] != "dumb"
  }

  /// The name with its suffix, safe to write to a terminal.
  ///
  /// - Parameters:
  ///   - role: for a credential, its holder; nil if unknown.
  ///   - target: for a symbolic link, the target to show instead of `@`.
  func text(_ name: String, type: FileType, role: CredentialRole? = nil, target: String? = nil) -> String {
    let (color, suffix): (String?, String) =
      switch type {
      case .directory: ("1;34", name.utf8.last == UInt8(ascii: "/") ? "" : "/")
      case .symbolicLink: ("1;36", target.map { " -> \(Terminal.escaped($0))" } ?? "@")
      case .credential: (role == .node ? "1;35" : "1;33", " (\(role?.rawValue ?? "credential"))")
      default: (nil, "")
      }
    guard self.usesColor, let color else { return Terminal.escaped(name) + suffix }
    return "\u{1b}[\(color)m\(Terminal.escaped(name))\u{1b}[0m\(suffix)"
  }
}
