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
    /// Whether the names come from a cached copy: true or nil.
    var isStale: Bool?
    var children: [Node]?
  }

  private struct Item {
    let path: RemotePath
    let type: FileType
    var node: Node
    var level: Int = 0
    /// The start of the item's own line, and of the lines below it.
    var prefix: (own: String, below: String) = ("", "")
  }

  func run(_ client: Client) async throws {
    guard let path = self.path ?? RemotePath(argument: "/") else { return }
    let info = try await withErrorPath(path.text) { try await client.stat(path.text) }
    let top = Item(path: path, type: info.type, node: Node(name: path.text, type: "\(info.type)", size: info.size))
    var (directories, files) = (0, 0)
    let tree: Node = try await TreeWalk.depthFirst(from: top) { item in
      if !self.options.json { try CommandOutput.printLine(await self.line(item, client)) }
      if item.level > 0 { if item.type == .directory { directories += 1 } else { files += 1 } }
      return item.type == .directory && item.level < self.depth ?? .max ? try await self.list(&item, client) : []
    } leave: { (item, children: [Node]) in
      var node = item.node
      if self.options.json { node.children? = children }
      return node
    }
    if self.options.json { return try JSONOutput.print(tree) }
    try CommandOutput.printLine("")
    try CommandOutput.printLine(
      "\(directories) \(directories == 1 ? "directory" : "directories"), \(files) \(files == 1 ? "file" : "files")")
  }

  private func line(_ item: Item, _ client: Client) async throws -> String {
    if item.level == 0 { return item.path.text }
    var text = Terminal.escaped(item.node.name)
    if self.sizes, let size = item.node.size { text = "[\(Format.size(size))] \(text)" }
    if item.type == .symbolicLink, let target = try await ListingGaps.target(ofLink: item.path.text, client) {
      text += " -> \(Terminal.escaped(target))"
    }
    return item.prefix.own + text
  }

  /// The items in a directory. If a subdirectory cannot be read, the error appears in their place.
  private func list(_ item: inout Item, _ client: Client) async throws -> [Item] {
    var entries: [DirectoryEntry] = []
    let prefix: String = item.prefix.below
    item.node.children = []
    let needsInfo: Bool = self.sizes || self.options.json
    let isStale: LatchingFlag = LatchingFlag()
    do {
      let listing: DirectoryListing<Client> = client.list(item.path.text, includesInfo: needsInfo) { isStale.set() }
      for try await entry in listing where !self.directoriesOnly || entry.type == .directory {
        let place: String = item.path.appending(entry.name).text
        if needsInfo { ListingGaps.check(entry, at: place) }
        entries.append(entry)
      }
    } catch let error as BlocktreeError where item.level > 0 && error.code != .unavailable {
      item.node.error = error.reason?.rawValue ?? error.code.description
      if !self.options.json { try CommandOutput.printLine("\(prefix)└── [\(ErrorText.sentence(for: error))]") }
      ListingGaps.check(error, at: item.path.text)
      return []
    } catch {
      throw self.options.json ? error : PathFailure(path: item.path.text, error: error)
    }
    if isStale.isSet {
      item.node.isStale = true
      CommandOutput.noteStale(item.path.text)
    }
    return entries.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }.enumerated().map { index, entry in
      Item(
        path: item.path.appending(entry.name), type: entry.type,
        node: Node(name: entry.name, type: "\(entry.type)", size: entry.info?.size), level: item.level + 1,
        prefix: index == entries.count - 1 ? ("\(prefix)└── ", "\(prefix)    ") : ("\(prefix)├── ", "\(prefix)│   "))
    }
  }
}
