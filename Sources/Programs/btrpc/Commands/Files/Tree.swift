// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc tree`
struct TreeCommand: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "tree",
    abstract: "Show directories and everything in them.",
    discussion: """
      EXAMPLES:
        btrpc tree /home
        btrpc tree -L 2 -s /
      """)

  @OptionGroup var options: GlobalOptions

  @Option(name: .customShort("L"), help: ArgumentHelp("Show this many levels.", valueName: "levels"))
  var depth: Int?

  @Flag(name: .customShort("d"), help: "Show directories only.")
  var directoriesOnly = false

  @Flag(name: .customShort("s"), help: "Show sizes.")
  var sizes = false

  @Argument(help: "Where to begin (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  func validate() throws {
    if let depth, depth < 1 { throw ValidationError("The depth is at least 1.") }
  }

  private struct Node: Encodable {
    var name: String
    var type: String
    var size: UInt64?
    var error: String?
    var children: [Node]?
  }

  private struct Counts {
    var directories = 0
    var files = 0
  }

  func run(_ client: Client) async throws {
    guard let path = self.path ?? RemotePath(argument: "/") else { return }
    let info = try await withErrorPath(path.text) { try await client.stat(path.text) }
    if self.options.json {
      var node = Node(name: path.text, type: info.type.description, size: info.size)
      if info.type == .directory { try await self.fill(&node, path, client, level: 1) }
      return try JSONOutput.print(node)
    }
    try CommandOutput.printLine(path.text)
    var counts = Counts()
    if info.type == .directory { try await self.printDirectory(path, client, prefix: "", level: 1, &counts) }
    try CommandOutput.printLine("")
    try CommandOutput.printLine(
      Self.count(counts.directories, "directory", "directories") + ", " + Self.count(counts.files, "file", "files"))
  }

  private static func count(_ number: Int, _ one: String, _ many: String) -> String {
    "\(number) \(number == 1 ? one : many)"
  }

  private func entries(_ path: RemotePath, _ client: Client) async throws -> [DirectoryEntry] {
    var entries: [DirectoryEntry] = []
    for try await entry in client.list(path.text, includesInfo: self.sizes || self.options.json) {
      if !self.directoriesOnly || entry.type == .directory { entries.append(entry) }
    }
    return entries.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
  }

  /// Prints everything below a directory. If a directory cannot be read, prints the error in its place, and continues.
  private func printDirectory(
    _ path: RemotePath, _ client: Client, prefix: String, level: Int, _ counts: inout Counts
  ) async throws {
    let entries: [DirectoryEntry]
    do {
      entries = try await self.entries(path, client)
    } catch let error as BlocktreeError where level > 1 && error.code != .unavailable {
      return try CommandOutput.printLine("\(prefix)└── [\(ErrorText.sentence(for: error))]")
    } catch {
      throw PathFailure(path: path.text, error: error)
    }
    for (index, entry) in entries.enumerated() {
      let isLast = index == entries.count - 1
      let child = path.appending(entry.name)
      var text = Terminal.escaped(entry.name)
      if self.sizes, let info = entry.info { text = "[\(Format.size(info.size))] \(text)" }
      if entry.type == .symbolicLink, let target = try? await client.readSymbolicLink(child.text) {
        text += " -> \(Terminal.escaped(target))"
      }
      try CommandOutput.printLine("\(prefix)\(isLast ? "└── " : "├── ")\(text)")
      guard entry.type == .directory else {
        counts.files += 1
        continue
      }
      counts.directories += 1
      if self.depth.map({ level < $0 }) ?? true {
        try await self.printDirectory(
          child, client, prefix: prefix + (isLast ? "    " : "│   "), level: level + 1, &counts)
      }
    }
  }

  private func fill(_ node: inout Node, _ path: RemotePath, _ client: Client, level: Int) async throws {
    var children: [Node] = []
    do {
      for entry in try await self.entries(path, client) {
        var child = Node(name: entry.name, type: entry.type.description, size: entry.info?.size)
        if entry.type == .directory, self.depth.map({ level < $0 }) ?? true {
          try await self.fill(&child, path.appending(entry.name), client, level: level + 1)
        }
        children.append(child)
      }
    } catch let error as BlocktreeError where level > 1 && error.code != .unavailable {
      node.error = error.reason?.rawValue ?? error.code.description
    }
    node.children = children
  }
}
