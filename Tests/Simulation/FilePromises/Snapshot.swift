// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// All files, directories, versions and removed files below one directory.
struct Snapshot: Sendable {
  /// The properties of a file or directory that a rename, a drain and a backup must keep.
  struct State: Hashable, Sendable, CustomStringConvertible {
    var type: FileType = .file
    var content: Content = .empty
    var rights: Rights
    var trashRule: TrashRule = .asAbove

    var description: String {
      let rule: String = self.trashRule == .asAbove ? "" : " \(self.trashRule)"
      return "\(self.type == .file ? self.content.description : self.type.description) \(self.rights)\(rule)"
    }
  }

  enum Standing: Hashable, Sendable {
    case named
    case removed
    case version(of: String)
    case stayedBehind
  }

  struct Entry: Sendable, CustomStringConvertible {
    let path: String
    let directory: String
    /// The path in its directory under the name that it had outside the trash.
    let originalPath: String
    let info: FileInfo
    let state: State
    let standing: Standing
    /// Whether neither the entry nor a directory above it is in the trash.
    let isLive: Bool
    /// The holders of its own key, or of the key of a directory above.
    let keyHolders: Set<String>

    var id: FileID { self.info.id }
    var content: Content { self.state.content }
    var rights: Rights { self.state.rights }
    var isFile: Bool { self.state.type == .file }
    var isDirectory: Bool { self.state.type == .directory }
    var isVersion: Bool { self.standing != .named && self.standing != .removed }
    var description: String { "\(self.path) [\(self.id)] \(self.state) \(self.standing)" }

    /// Whether the entry's own rights or a key let a user read it.
    func admits(_ user: String) -> Bool { self.rights.permits(Rights.read, to: user) || self.keyHolders.contains(user) }
  }

  /// In the order of their creation, because the names in the trash differ between runs of one seed.
  private(set) var entries: [Entry] = []
  private var byPath: [String: Entry] = [:]

  /// The target of all symbolic links.
  static let linkTarget: String = "a"

  init() {}

  /// - Parameters:
  ///   - client: must hold the directory's key, and be permitted to remove everything in it.
  ///   - former: has the contents of the files that have not changed.
  init(of root: String, by client: Client, after former: Snapshot) async throws {
    var directories: [String] = [root]
    while let directory = directories.popLast() {
      async let trash = client.trash(of: directory, includesInfo: true)
      var listed: [DirectoryEntry] = []
      for try await entry in client.list(directory, includesInfo: true) { listed.append(entry) }
      for entry in try await listed + trash {
        let path = "\(directory)/\(entry.name)"
        let info: FileInfo = if let info = entry.info { info } else { try await client.stat(path, followsLink: false) }
        var state = State(type: info.type, rights: Rights(info), trashRule: info.trash ?? .asAbove)
        if let known = former.entries.first(where: { $0.id == info.id && $0.info.version == info.version }) {
          state.content = known.content
        } else if info.type == .file, info.size > 0 {
          state.content = try await Content(
            (info.size > Client.transferByteCountMax ? client.readAll(path) : client.readBytes(path)).bytes)
        }
        self.byPath[path] = Entry(
          path: path, directory: directory, originalPath: "\(directory)/\(entry.trash?.originalName ?? entry.name)",
          info: info, state: state, standing: Self.standing(of: entry.trash, in: directory),
          isLive: entry.trash == nil && self[directory]?.isLive != false,
          keyHolders: state.rights.keyHolders.union(self[directory]?.keyHolders ?? []))
        if info.type == .directory { directories.append(path) }
      }
    }
    self.entries = self.byPath.values.sorted { $0.id == $1.id ? $0.path < $1.path : $0.id < $1.id }
  }

  private static func standing(of item: TrashItem?, in directory: String) -> Standing {
    guard let item else { return .named }
    guard item.kind == .version else { return .removed }
    return item.versionOf.map { .version(of: "\(directory)/\($0)") } ?? .stayedBehind
  }

  subscript(path: String) -> Entry? { self.byPath[path] }

  var liveStates: [String: State] { self.byPath.compactMapValues { $0.isLive ? $0.state : nil } }

  /// Follows a symbolic link at the end of a path.
  func resolved(_ path: String) -> String {
    self[path]?.state.type == .symbolicLink ? "\(path.parentPath)/\(Self.linkTarget)" : path
  }

  func file(of version: Entry) -> Entry? {
    if case .version(let path) = version.standing { self[path] } else { nil }
  }

  func versions(of path: String) -> [Entry] { self.entries.filter { $0.standing == .version(of: path) } }

  /// The innermost directory comes first.
  func directories(above entry: Entry) -> [Entry] {
    self[entry.directory].map { [$0] + self.directories(above: $0) } ?? []
  }

  /// An entry and everything below it, without the trash of its directories. Directories precede their entries.
  func tree(at path: String) -> [Entry] {
    guard let top = self[path] else { return [] }
    guard top.isDirectory else { return [top] }
    return [top]
      + self.entries.filter { $0.directory == path && $0.standing == .named }.flatMap { self.tree(at: $0.path) }
  }

  /// Whether the trash rules keep an entry when it is removed or replaced.
  func hasTrash(for entry: Entry) -> Bool {
    self.directories(above: entry).map(\.state.trashRule).first { $0 != .asAbove } != .kept(seconds: 0)
  }

  /// The entries that another snapshot lacks, or has in another state. Ignores ids, which a drain changes.
  func entries(notIn other: Snapshot) -> [Entry] {
    self.entries.filter { other[$0.path]?.state != $0.state || other[$0.path]?.standing != $0.standing }
  }
}
