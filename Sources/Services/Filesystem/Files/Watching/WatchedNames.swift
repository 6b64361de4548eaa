// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The names that a watch covers, as its caller knows them. Compares them with the present names of a directory to find
/// changes.
struct WatchedNames: Sendable {
  /// A name in a directory.
  struct Location: Hashable, Sendable {
    let directory: FileID
    let name: PathComponent
  }

  /// The inode that a name leads to.
  struct NamedInode: Hashable, Sendable {
    let fileID: FileID
    let type: FileType
  }

  /// A name that was added to a directory or removed from it, with its path at that time.
  struct NameChange: Hashable, Sendable {
    let location: Location
    let inode: NamedInode
    let path: TreePath
  }

  /// The inode to which each changed name leads now; nil if the name was removed.
  typealias Changes = [PathComponent: NamedInode?]

  private struct Directory: Sendable {
    /// The name of this directory; nil for the watched directory itself.
    var location: Location?
    /// Nil if the names are unknown, because they were not read yet, or because the caller may not list the directory.
    var names: [PathComponent: NamedInode]?
    /// The version of the directory's content from which `names` was read.
    var contentVersion = Version.absent
  }

  let root: FileID
  /// The path that the caller has requested.
  private let rootPath: TreePath
  private var directories: [FileID: Directory] = [:]
  /// The names of each inode.
  private var locations: [FileID: [Location]] = [:]
  /// The number of all names.
  private(set) var count = 0
  private let generation: Generation
  /// Directories that other clusters store.
  private(set) var otherClusterDirectories: Set<FileID> = []
  /// Everything else that other clusters store.
  private(set) var otherClusterFiles: Set<FileID> = []

  /// - Parameter generation: the generation of the process's own cluster.
  init(root: FileID, at path: TreePath, in generation: Generation) {
    self.root = root
    self.rootPath = path
    self.generation = generation
    self.directories[root] = Directory()
    if root.generation != generation { self.otherClusterDirectories.insert(root) }
  }

  // MARK: Looking up

  func isWatchedDirectory(_ file: FileID) -> Bool { self.directories[file] != nil }

  /// Whether changes of an inode concern this watch.
  func covers(_ file: FileID) -> Bool { self.locations[file] != nil || self.directories[file] != nil }

  func locations(of file: FileID) -> [Location] { self.locations[file] ?? [] }

  /// The inode at a location; nil if the name does not exist.
  func inode(at location: Location) -> NamedInode? { self.directories[location.directory]?.names?[location.name] }

  /// The known names of a directory and their inodes as bytes, which are the same at every node.
  func encodedNames(of directory: FileID) -> [UInt8] {
    guard let names = self.directories[directory]?.names else { return [] }
    // No name contains this byte, so it separates directories, even empty ones.
    var bytes: [UInt8] = [0]
    for (name, inode) in names.sorted(by: { $0.key < $1.key }) {
      bytes += name.bytes
      bytes += "/\(inode.fileID.generation.rawValue)/\(inode.fileID.inode.rawValue)/".utf8
    }
    return bytes
  }

  /// The version of the directory's content from which the known names were read; nil if its names are unknown.
  func contentVersion(of directory: FileID) -> Version? {
    guard let directory = self.directories[directory], directory.names != nil else { return nil }
    return directory.contentVersion
  }

  /// Watched directories whose names are unknown, because the caller could not list them.
  var unlistableDirectories: [FileID] { self.directories.filter { $0.value.names == nil }.keys.sorted() }

  /// The path of a watched directory; nil if it is not watched.
  func path(of directory: FileID) -> TreePath? {
    var names: [PathComponent] = []
    var next = directory
    while next != self.root {
      // While several directories are being moved, the known names can form a loop for a moment. The limit ends it.
      guard let location = self.directories[next]?.location, names.count < TreePath.byteCountMax else { return nil }
      names.append(location.name)
      next = location.directory
    }
    return names.isEmpty ? self.rootPath : TreePath(found: self.rootPath.components + names.reversed())
  }

  func path(of location: Location) -> TreePath? {
    self.path(of: location.directory).map { TreePath(found: $0.components + [location.name]) }
  }

  // MARK: Changes

  /// Names in the trash count as removed.
  static func changes(from names: [PathComponent: NamedInode], to entries: [DirectoryEntry]) -> Changes {
    var (changes, keptCount): (Changes, Int) = ([:], 0)
    for entry in entries where !entry.name.isInTrash {
      let (inode, former): (NamedInode, NamedInode?) = (
        .init(fileID: entry.fileID, type: entry.type), names[entry.name]
      )
      if former != nil { keptCount += 1 }
      if former != inode { changes[entry.name] = inode }
    }
    if keptCount < names.count {
      let present: Set<PathComponent> = Set(entries.map(\.name))
      for name in names.keys where !present.contains(name) { changes.updateValue(nil, forKey: name) }
    }
    return changes
  }

  /// Replaces the known names of a directory, and returns the differences.
  mutating func setNames(
    of directory: FileID, to entries: [DirectoryEntry], at version: Version
  ) -> (added: [NameChange], removed: [NameChange]) {
    self.apply(Self.changes(from: self.directories[directory]?.names ?? [:], to: entries), to: directory, at: version)
  }

  /// Changes the known names of a directory, and returns the differences.
  mutating func apply(
    _ changes: Changes, to directory: FileID, at version: Version
  ) -> (added: [NameChange], removed: [NameChange]) {
    guard let path = self.path(of: directory) else { return ([], []) }
    let location = self.directories[directory]?.location
    // Take the names out of the dictionary, so that changing them copies nothing.
    var names = self.directories[directory]?.names.take() ?? [:]
    var (added, removed): ([NameChange], [NameChange]) = ([], [])
    func change(_ name: PathComponent, _ inode: NamedInode) -> NameChange {
      NameChange(
        location: Location(directory: directory, name: name), inode: inode,
        path: TreePath(found: path.components + [name]))
    }
    for (name, inode) in changes where names[name] != inode {
      if let former = names[name] { removed.append(change(name, former)) }
      if let inode { added.append(change(name, inode)) }
    }
    for item in removed {
      names[item.location.name] = nil
      self.forget(item)
    }
    for item in added {
      names[item.location.name] = item.inode
      self.locations[item.inode.fileID, default: []].append(item.location)
      guard item.inode.fileID.generation != self.generation else { continue }
      if item.inode.type == .directory {
        self.otherClusterDirectories.insert(item.inode.fileID)
      } else {
        self.otherClusterFiles.insert(item.inode.fileID)
      }
    }
    self.count += added.count - removed.count
    self.directories[directory] = Directory(location: location, names: names, contentVersion: version)
    return (added.sorted { $0.path < $1.path }, removed.sorted { $0.path < $1.path })
  }

  private mutating func forget(_ change: NameChange) {
    var remaining = self.locations[change.inode.fileID] ?? []
    remaining.removeAll { $0 == change.location }
    self.locations[change.inode.fileID] = remaining.isEmpty ? nil : remaining
    if remaining.isEmpty, change.inode.fileID.generation != self.generation {
      self.otherClusterDirectories.remove(change.inode.fileID)
      self.otherClusterFiles.remove(change.inode.fileID)
    }
  }

  /// Adds a directory whose names are not known yet, or updates the location of a known one.
  mutating func setLocation(of directory: FileID, to location: Location) {
    self.directories[directory, default: Directory()].location = location
  }

  /// Forgets the names in a directory, and everything below it, because the caller may no longer list it.
  mutating func close(_ directory: FileID) {
    for (name, inode) in self.takeNames(of: directory) {
      self.removeDirectory(inode.fileID, namedIn: Location(directory: directory, name: name))
    }
  }

  /// Forgets a directory that has lost its name, and everything below it. Does nothing if it has another name now.
  mutating func removeDirectory(_ directory: FileID, namedIn location: Location) {
    var queue = [(directory, location)]
    while let (next, location) = queue.popLast() {
      guard self.directories[next]?.location == location else { continue }
      for (name, inode) in self.takeNames(of: next) {
        queue.append((inode.fileID, Location(directory: next, name: name)))
      }
      self.directories[next] = nil
    }
  }

  private mutating func takeNames(of directory: FileID) -> [PathComponent: NamedInode] {
    guard let names = self.directories[directory]?.names else { return [:] }
    self.directories[directory]?.names = nil
    for (name, inode) in names {
      self.forget(
        NameChange(location: Location(directory: directory, name: name), inode: inode, path: self.rootPath))
    }
    self.count -= names.count
    return names
  }
}
