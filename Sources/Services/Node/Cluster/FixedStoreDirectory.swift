// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import SectorStore
internal import Support

/// Moves stores into and out of a directory that must not be renamed: a mount point, or a symbolic link.
///
/// The header leaves first and arrives last, so a partial store never counts as a store. Each operation begins by
/// creating a name from which ``finishInterruptedMove()`` continues after a crash. Files of other programs stay.
struct FixedStoreDirectory: Sendable {
  let path: String
  let files: any FileLayer

  /// The beginning of the paths of all other stores, which are inside the directory.
  var prefix: String { self.path + "/" + OwnerOnlyFiles.split(self.path).name }
  /// The header of a store that is being deleted.
  private var deletedHeader: String { self.prefix + ".deleting" }
  /// The rest of a store that is being moved in.
  private var arriving: String { self.prefix + ".arriving" }
  /// Ends the name of the directory into which the store is being moved.
  private static let leavingSuffix: String = ".leaving"

  /// Nil for an ordinary directory, and if nothing has this path.
  init?(_ path: String, files: any FileLayer) {
    var (own, parent): (stat, stat) = (stat(), stat())
    guard lstat(path, &own) == 0, stat(OwnerOnlyFiles.split(path).parent, &parent) == 0,
      own.st_mode & S_IFMT == S_IFLNK || own.st_dev != parent.st_dev || Self.isBindMount(path)
        || Self.containsOtherStores(path, files)
    else { return nil }
    self.path = path
    self.files = files
  }

  /// True for a copy of such a directory, too. Replacing it as a whole would delete these stores.
  private static func containsOtherStores(_ path: String, _ files: any FileLayer) -> Bool {
    (try? files.list(path))?.contains { $0.hasPrefix(OwnerOnlyFiles.split(path).name + ".") } ?? false
  }

  /// Linux refuses a rename between two mounts before it looks for the file, which does not exist.
  private static func isBindMount(_ path: String) -> Bool {
    rename(path + "/.mount-probe", path + ".mount-probe") != 0 && errno == EXDEV
  }

  /// Deletes the store. Needs no free space.
  func deleteStore() throws(FileError) {
    if try self.files.list(self.path).contains(SectorStore.headerName) {
      try self.files.rename(self.path + "/" + SectorStore.headerName, to: self.deletedHeader)
    }
    try self.files.syncDirectory(self.path)
    for name in try self.contentNames(in: self.path) { OwnerOnlyFiles.removeTree(self.path + "/" + name) }
    guard try self.contentNames(in: self.path).isEmpty else { throw .failed(operation: "remove", code: ENOTEMPTY) }
    try self.files.syncDirectory(self.path)
    if OwnerOnlyFiles.exists(self.deletedHeader) { try self.files.remove(self.deletedHeader) }
    try self.files.syncDirectory(self.path)
  }

  /// Replaces the store by the complete one in a subdirectory.
  func replaceStore(by source: String) throws(FileError) {
    // A process that was killed may not have synced the new header.
    try self.files.syncDirectory(source)
    try self.deleteStore()
    try self.files.rename(source, to: self.arriving)
    try self.finishArrival()
  }

  /// Moves the store into a new subdirectory, whose path begins with ``prefix``.
  func moveStore(to target: String) throws(FileError) {
    let leaving: String = target + Self.leavingSuffix
    try self.files.makeDirectory(leaving)
    try self.files.syncDirectory(self.path)
    try self.move(from: self.path, to: leaving) { $0 == SectorStore.headerName }
    try self.move(from: self.path, to: leaving, where: SectorStore.isContentName)
    try self.files.rename(leaving, to: target)
    try self.files.syncDirectory(self.path)
  }

  func finishInterruptedMove() throws(FileError) {
    for path in try self.files.list(self.path).map({ self.path + "/" + $0 }) where path.hasPrefix(self.prefix) {
      if path == self.deletedHeader { try self.deleteStore() }
      if path == self.arriving { try self.finishArrival() }
      if path.hasSuffix(Self.leavingSuffix) { try self.moveStore(to: String(path.dropLast(Self.leavingSuffix.count))) }
    }
  }

  private func finishArrival() throws(FileError) {
    try self.files.syncDirectory(self.path)
    try self.move(from: self.arriving, to: self.path, where: SectorStore.isContentName)
    try self.move(from: self.arriving, to: self.path) { $0 == SectorStore.headerName }
    OwnerOnlyFiles.removeTree(self.arriving)
  }

  private func contentNames(in directory: String) throws(FileError) -> [String] {
    try self.files.list(directory).filter(SectorStore.isContentName)
  }

  private func move(from source: String, to target: String, where isMoved: (String) -> Bool) throws(FileError) {
    for name in try self.files.list(source) where isMoved(name) {
      try self.files.rename(source + "/" + name, to: target + "/" + name)
    }
    try self.files.syncDirectory(target)
    try self.files.syncDirectory(source)
  }
}
