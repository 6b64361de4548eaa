// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc
private import Support
package import Trust

/// The copy of a mounted directory on this machine's disk. Answers the requests of a mount without a connection.
package final class OfflineCopy: Sendable {
  /// A file or directory of the copy.
  struct Item: Sendable {
    var id: FileID
    /// The newest description whose content is in the copy; nil if the domain gave none.
    var info: FileInfo?
    var linkTarget: String?
  }

  private struct Cache {
    var directories: [FileID: OfflineDirectory] = [:]
    var nameCount = 0
  }

  /// Maximum number of names in the cache, unless a single directory has more.
  private static let cachedNamesMax = 32_768

  package let store: OfflineStore
  /// The mounted directory.
  package let root: TreePath
  /// The command that gives the user the files that are set aside.
  package let rescueCommand: String
  let completion = WriteCompletion()
  private let cache = Mutex(Cache())

  package init(_ store: OfflineStore, of root: TreePath, rescueCommand: String = "") {
    self.rescueCommand = rescueCommand
    self.store = store
    self.root = root
  }

  /// Whether there is anything to show without a connection. Blocks.
  package var isEmpty: Bool { (try? self.rootID()) == nil }

  // MARK: Directories. These methods block.

  /// The mounted directory's id; nil if nothing was copied yet.
  func rootID() throws -> FileID? {
    try self.store.read(.root).flatMap { FileID(String(decoding: $0, as: UTF8.self)) }
  }

  func setRootID(_ id: FileID) throws {
    if try self.rootID() != id { try self.store.write(Array(id.description.utf8), as: .root) }
  }

  /// The names in a directory; nil if they are not in the copy.
  func directory(_ id: FileID) throws -> OfflineDirectory? {
    if let known = self.cache.withLock({ $0.directories[id] }) { return known }
    guard let bytes = try self.store.read(.directory(id)) else { return nil }
    guard let directory = try? OfflineDirectory(encoded: bytes) else {
      // Another release has written it in another format.
      self.store.remove(.directory(id))
      return nil
    }
    self.addToCache(directory)
    return directory
  }

  func setDirectory(_ directory: OfflineDirectory) throws {
    try self.store.write(directory.encoded(), as: .directory(directory.info.id))
    self.addToCache(directory)
  }

  func removeDirectory(_ id: FileID) {
    self.store.remove(.directory(id))
    self.forget(id)
  }

  /// Empties the copy after a recovery; see ``SetAsideCopy``. Blocks.
  package func setAside() throws {
    defer { self.cache.withLock { $0 = Cache() } }
    try self.store.setAside()
  }

  /// Prepares a copy that records no incarnations. Its files count as those of the first incarnation. Blocks.
  package func upgrade() throws {
    guard try self.store.read(.incarnations) == nil, let root = try self.rootID() else { return }
    var incarnations = try OfflineIncarnations(of: self.store)
    incarnations.add(root.generation, .init(path: self.root))
    try OfflineDirectory.walk(root, at: self.root, read: self.directory) { path, entry in
      incarnations.add(entry.id.generation, .init(path: path))
      if let info = entry.info { _ = try self.wholeVersion(of: info) }
    }
    try incarnations.write(to: self.store)
  }

  /// The copied version of a listed file. Removes it if the listing shows that it was not whole. Blocks.
  func wholeVersion(of listed: FileInfo) throws -> FileInfo? {
    guard let copied = try self.store.content(of: listed.id)?.info else { return nil }
    guard copied.isEmptyStart(of: listed) else { return copied }
    self.store.removeObject(self.store.fileName(of: .content(listed.id)))
    return nil
  }

  /// The content at a path that begins at the mounted directory. Blocks.
  func content(below path: TreePath) throws -> OfflineContent? {
    try self.store.content(of: self.find(path.components.reduce(self.root) { try $0.appending($1) }).id)
  }

  /// Removes everything that is not set aside. Blocks.
  package func removeAll() throws {
    self.cache.withLock { $0 = Cache() }
    _ = try self.store.removeAll(except: [])
  }

  private func addToCache(_ directory: OfflineDirectory) {
    self.forget(directory.info.id)
    self.cache.withLock { cache in
      if cache.nameCount + directory.entries.count > Self.cachedNamesMax { cache = Cache() }
      cache.directories[directory.info.id] = directory
      cache.nameCount += directory.entries.count
    }
  }

  private func forget(_ id: FileID) {
    self.cache.withLock { $0.nameCount -= $0.directories.removeValue(forKey: id)?.entries.count ?? 0 }
  }

  // MARK: Answers for a mount

  func describe(_ place: PathAndFileID) async throws -> FileInfo {
    try await LocalFile.onThread { try self.info(self.find(place)) }
  }

  func readSymbolicLink(_ place: PathAndFileID) async throws -> String {
    try await LocalFile.onThread {
      guard let target = try self.find(place).linkTarget else { throw MountErrno.notInOfflineCopy }
      return target
    }
  }

  /// All names of a directory at once.
  func list(_ place: PathAndFileID, includesInfo: Bool) async throws -> DirectoryPage {
    try await LocalFile.onThread {
      let item = try self.find(place)
      guard let directory = try self.directory(item.id) else {
        if let info = item.info, info.type != .directory { throw BlocktreeError.offline(.notDirectory) }
        throw MountErrno.notInOfflineCopy
      }
      return DirectoryPage(
        entries: try directory.entries.map { name, entry in
          let shown = includesInfo || entry.replacedID != nil ? try self.item(entry) : nil
          return DirectoryEntry(
            name: name.description, id: shown?.id ?? entry.id, type: entry.type, info: includesInfo ? shown?.info : nil)
        })
    }
  }

  /// A file's content, and its description.
  func open(_ place: PathAndFileID) async throws -> (content: OfflineContent, info: FileInfo) {
    try await LocalFile.onThread {
      let item = try self.find(place)
      if item.info?.type == .directory { throw BlocktreeError.offline(.isDirectory) }
      guard let content = try self.store.content(of: item.id) else { throw MountErrno.notInOfflineCopy }
      // The synchronizer may have just replaced the content.
      let info = item.info.flatMap { $0.size == content.info.size && $0.version >= content.info.version ? $0 : nil }
      return (content, info ?? content.info)
    }
  }

  private func info(_ item: Item) throws -> FileInfo {
    guard let info = item.info else { throw MountErrno.notInOfflineCopy }
    return info
  }

  /// Finds a file by its id if the mount knows it, and otherwise by its path.
  private func find(_ place: PathAndFileID) throws -> Item {
    guard let known = place.knownFile else { return try self.find(place.path) }
    if let name = known.name { return try self.find(name, in: known.file) }
    if !place.hasStalePath, let item = try? self.find(place.path), item.id == known.file { return item }
    if let directory = try self.directory(known.file) { return Item(id: known.file, info: directory.info) }
    guard let content = try self.store.content(of: known.file) else { throw MountErrno.notInOfflineCopy }
    return Item(id: known.file, info: content.info)
  }

  private func find(_ path: TreePath) throws -> Item {
    guard let id = try self.rootID(), let directory = try self.directory(id), self.root.isSameOrAncestor(of: path)
    else { throw MountErrno.notInOfflineCopy }
    var item = Item(id: id, info: directory.info)
    for name in path.components.dropFirst(self.root.depth) { item = try self.find(name, in: item.id) }
    return item
  }

  private func find(_ name: PathComponent, in directory: FileID) throws -> Item {
    guard let directory = try self.directory(directory) else { throw MountErrno.notInOfflineCopy }
    guard let entry = directory.entries[name] else { throw BlocktreeError.offline(.notFound) }
    return try self.item(entry)
  }

  private func item(_ entry: OfflineDirectory.Entry) throws -> Item {
    if let id = entry.replacedID, !self.store.contains(.content(entry.id)), let content = try self.store.content(of: id)
    {
      return Item(id: id, info: content.info)
    }
    var info = entry.info
    if entry.type == .directory {
      info = self.cache.withLock { $0.directories[entry.id]?.info } ?? info
    } else if entry.hasContent, let latest = info, let content = try self.store.content(of: entry.id),
      content.info.version != latest.version, content.info.version != entry.sameContentVersion
    {
      // The copy has another version than the one that was listed.
      info = content.info
    }
    return Item(id: entry.id, info: info, linkTarget: entry.linkTarget)
  }

  // MARK: Cleaning up

  /// The number of files in the copy, and of those without content.
  struct FileCounts: Hashable, Sendable {
    var fileCount = 0
    var missingCount = 0
    /// The number of removed objects.
    var removedCount = 0
  }

  /// Counts the files in all directories of the copy, and removes objects that are in none of them. Blocks.
  ///
  /// - Parameter abandoned: files that will not be copied. The files that they have replaced are removed, too.
  func removeUnused(abandoning abandoned: Set<FileID>) throws -> FileCounts {
    var (fileCounts, names, seen) = (FileCounts(), Set<String>(), Set<FileID>())
    guard let root = try self.rootID() else { return fileCounts }
    names = [self.store.fileName(of: .root), self.store.fileName(of: .incarnations)]
    var queue = [root]
    while let id = queue.popLast() {
      guard seen.insert(id).inserted else { continue }
      guard let directory = try self.directory(id) else { continue }
      names.insert(self.store.fileName(of: .directory(id)))
      for entry in directory.entries.values {
        if let replaced = entry.replacedID, !abandoned.contains(entry.id), !self.store.contains(.content(entry.id)) {
          names.insert(self.store.fileName(of: .content(replaced)))
        }
        if entry.type == .directory {
          queue.append(entry.id)
        } else if entry.hasContent, seen.insert(entry.id).inserted {
          fileCounts.fileCount += 1
          names.insert(self.store.fileName(of: .content(entry.id)))
          if !self.store.contains(.content(entry.id)) { fileCounts.missingCount += 1 }
        }
      }
    }
    fileCounts.removedCount = try self.store.removeAll(except: names)
    return fileCounts
  }
}

extension MountErrno {
  /// The file is not on this machine, and no process can be reached.
  static let notInOfflineCopy = MountErrno(ENETUNREACH)
}

extension BlocktreeError {
  fileprivate static func offline(_ reason: Reason) -> BlocktreeError {
    BlocktreeError(
      code: reason == .notFound ? .notFound : .failedPrecondition, reason: reason,
      message: "This is the state of the copy on this machine.")
  }
}
