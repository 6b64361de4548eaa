// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
private import Synchronization

/// `btrpc ls`
struct Ls: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "ls",
    abstract: "List directories.",
    discussion: """
      EXAMPLES:
        btrpc ls
        btrpc ls -l /home/ann
        btrpc --json ls -l / | jq -r '.[] | select(.size > 1000000) | .path'
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .short, help: "Long: mode, links, owner, group, size, time and name.")
  var long = false

  @Flag(
    name: [.customShort("d"), .customLong("directory")], help: "Describe directories themselves, not their contents.")
  var listsDirectoryItself = false

  @Flag(name: .customShort("t"), help: "Sort by time, newest first.")
  var byTime = false

  @Flag(name: .customShort("S"), help: "Sort by size, largest first.")
  var bySize = false

  @Flag(name: .customShort("r"), help: "Reverse the order.")
  var reversed = false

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
    try await self.forEach(paths) { path in
      let isStale = LatchingFlag()
      let rows = try await withErrorPath(path.text) { try await self.rows(client, path, isStale) }
      defer { if isStale.isSet { CommandOutput.noteStale(path.text) } }
      defer { if self.needsInfo { for row in rows { ListingGaps.check(row.entry, at: row.path) } } }
      if self.options.json {
        for row in rows {
          var file: FileJSON = FileJSON(path: row.path, entry: row.entry, target: row.target)
          if isStale.isSet { file.isStale = true }
          try array.append(file)
        }
        return
      }
      if paths.count > 1 {
        if !isFirst { try CommandOutput.printLine("") }
        try CommandOutput.printLine("\(path):")
      }
      isFirst = false
      for line in self.long ? Self.table(rows) : rows.map(\.entry.name) { try CommandOutput.printLine(line) }
    }
    if self.options.json { try array.finish() }
  }

  private var needsInfo: Bool { self.long || self.byTime || self.bySize || self.options.json }

  private func rows(_ client: Client, _ path: RemotePath, _ isStale: LatchingFlag) async throws -> [Row] {
    var rows: [Row] = []
    do {
      if self.listsDirectoryItself {
        throw BlocktreeError(code: .failedPrecondition, reason: .notDirectory, message: "")
      }
      let listing = client.list(path.text, includesInfo: self.needsInfo) { isStale.set() }
      var withheld: WithheldEntries = WithheldEntries(client)
      for try await entry in listing {
        let place: String = path.appending(entry.name).text
        rows.append(Row(path: place, entry: self.needsInfo ? await withheld.marked(entry, at: place) : entry))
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
    let cells = rows.map { row -> [String] in
      let name = Terminal.escaped(row.entry.name) + (row.target.map { " -> \(Terminal.escaped($0))" } ?? "")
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
