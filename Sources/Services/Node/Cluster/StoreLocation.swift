// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import SectorStore
internal import Support

/// The location of a node's store, and of a new one that replaces it when a snapshot is complete.
struct StoreLocation: Sendable {
  let path: String
  let files: any FileLayer
  /// Nil if the store's directory can be renamed.
  private let fixed: FixedStoreDirectory?

  init(_ path: String, files: any FileLayer) {
    self.path = path
    self.files = files
    self.fixed = FixedStoreDirectory(path, files: files)
  }

  /// The beginning of the paths of other stores. They are on the store's disk.
  private var prefix: String { self.fixed?.prefix ?? self.path }

  /// The location where a snapshot is received.
  var incomingStorePath: String { self.prefix + ".incoming" }
  private var replacedStorePath: String { self.prefix + ".outgoing" }

  var hasStore: Bool { self.isStore(self.path) }
  var hasIndex: Bool { OwnerOnlyFiles.exists(self.path + "/index.sqlite") }
  var hasIncomingData: Bool { OwnerOnlyFiles.exists(self.incomingStorePath + "/index.sqlite") }

  /// Replaces the store by a complete new one, if there is one. A crash at any point leaves one of the two, and the
  /// next start continues from there. Call it while no store is open.
  func installIncomingStore() throws(NodeError) {
    if let fixed {
      try self.installIncomingStore(in: fixed)
    } else if self.isStore(self.incomingStorePath) {
      if OwnerOnlyFiles.exists(self.path) { try self.removeReplacedStore() }
      do throws(FileError) {
        if OwnerOnlyFiles.exists(self.path) { try self.files.rename(self.path, to: self.replacedStorePath) }
        try self.files.rename(self.incomingStorePath, to: self.path)
        try self.files.syncDirectory(self.parent)
      } catch {
        throw .inconsistent("\(self.incomingStorePath) cannot replace \(self.path): \(error)")
      }
    }
    try self.removeReplacedStore()
  }

  func requireReachable() throws(NodeError) {
    guard self.fixed == nil || OwnerOnlyFiles.exists(self.path) else {
      throw .inconsistent(
        "\(self.path) links to a directory that cannot be reached; mount its disk, or remove the link")
    }
  }

  private func installIncomingStore(in fixed: FixedStoreDirectory) throws(NodeError) {
    try self.requireReachable()
    do throws(FileError) {
      try fixed.finishInterruptedMove()
      if self.isStore(self.incomingStorePath) { try fixed.replaceStore(by: self.incomingStorePath) }
      // An unfinished upgrade can have left a snapshot beside the directory, on the wrong disk.
      let stranded: String = self.path + ".incoming"
      if self.isStore(stranded) {
        try self.files.rename(stranded, to: Self.unusedPath(self.path + ".superseded"))
        try self.files.syncDirectory(self.parent)
      }
      OwnerOnlyFiles.removeTree(stranded)
    } catch {
      throw .inconsistent("the store in \(self.path) cannot be replaced: \(error)")
    }
  }

  /// Deletes the store, and an incomplete new one. Renames each first, so that a crash leaves it whole or not at all.
  /// Call it after ``installIncomingStore()``, while no store is open.
  func deleteStore() throws(NodeError) { try self.delete([self.incomingStorePath, self.path]) }

  /// Deletes a snapshot that was being received, even if it is complete. Call it while no store is open.
  func deleteIncomingStore() throws(NodeError) { try self.delete([self.incomingStorePath]) }

  private func delete(_ stores: [String]) throws(NodeError) {
    for path in stores where OwnerOnlyFiles.exists(path) {
      do throws(FileError) {
        if let fixed, path == self.path { return try fixed.deleteStore() }
        try self.files.rename(path, to: self.replacedStorePath)
        try self.files.syncDirectory(OwnerOnlyFiles.split(path).parent)
      } catch {
        throw .inconsistent("\(path) cannot be removed: \(error)")
      }
      try self.removeReplacedStore()
    }
  }

  // MARK: Restored stores

  var restoringStorePath: String { self.prefix + ".restoring" }

  /// The directories with data that a new store would replace.
  var occupiedPaths: [String] {
    [self.path, self.incomingStorePath].filter { path in
      guard OwnerOnlyFiles.exists(path) else { return false }
      // A mount point keeps the files of other programs.
      return (try? self.files.list(path))?.contains {
        self.fixed == nil || $0 == SectorStore.headerName || SectorStore.isContentName($0)
      } ?? true
    }
  }

  func isAt(_ other: String) -> Bool {
    URL(filePath: other).resolvingSymlinksInPath().path == URL(filePath: self.path).resolvingSymlinksInPath().path
  }

  /// Sets aside all data here, and returns the new location of the store, if there was one.
  func vacate() throws(NodeError) -> String? {
    var location: String?
    for taken in self.occupiedPaths.reversed() {
      location = try (taken == self.path ? self : StoreLocation(taken, files: self.files)).setStoreAside("replaced")
    }
    return location
  }

  /// Completes a move into or out of a mount point that a crash has interrupted.
  func finishInterruptedMove() throws(NodeError) {
    try self.requireReachable()
    do { try self.fixed?.finishInterruptedMove() } catch {
      throw .inconsistent("the store in \(self.path) cannot be moved: \(error)")
    }
  }

  /// Sets aside all data here, and hands the store at ``restoringStorePath`` to ``installIncomingStore()``.
  func makeRestoredStoreIncoming() throws {
    try ImportSavepoint(in: self.restoringStorePath).remove()
    _ = try self.vacate()
    do { try self.files.rename(self.restoringStorePath, to: self.incomingStorePath) } catch {
      throw NodeError.inconsistent("\(self.restoringStorePath) cannot be renamed: \(error)")
    }
  }

  // MARK: Stores that were set aside

  /// A process with this many damaged stores set aside does not set aside another one: a person must check its disk.
  static let damagedStoresMax = 3

  /// Whether a store counts for ``damagedStoresMax``. A disk that loses synced writes looks rolled back each time.
  static func countsAsDamaged(_ name: String) -> Bool { name.contains(".damaged-") || name.contains(".rolled-back-") }

  /// The paths of the stores that were set aside, relative to the node's directory. Only people remove them.
  var setAsideStoreNames: [String] {
    let (parent, name) = OwnerOnlyFiles.split(self.path)
    func stores(in directory: String) -> [String] {
      ((try? self.files.list(directory)) ?? []).filter { found in
        guard found.hasPrefix(name + "."), found.count > name.count + 1 else { return false }
        return found != name + ".incoming" && found != name + ".outgoing"
      }
    }
    return stores(in: parent) + stores(in: self.path).map { name + "/" + $0 }
  }

  /// Adds `.<why>-<time>` to the name of the store's directory, without changing its content. Durable when it returns.
  /// Call it while no store is open.
  ///
  /// - Parameter why: one word, for the name.
  /// - Returns: the new location.
  func setStoreAside(_ why: String) throws(NodeError) -> String {
    let target: String = Self.unusedPath("\(self.prefix).\(why)")
    do throws(FileError) {
      if let fixed {
        try fixed.moveStore(to: target)
      } else {
        try self.files.rename(self.path, to: target)
        try self.files.syncDirectory(self.parent)
      }
    } catch {
      throw .inconsistent("\(self.path) cannot be set aside as \(target): \(error)")
    }
    return target
  }

  /// Appends the time to a path, and a number if necessary.
  static func unusedPath(_ start: String) -> String {
    let time = WallClock.date().formatted(Date.ISO8601FormatStyle(dateSeparator: .omitted, timeSeparator: .omitted))
    var target = "\(start)-\(time)"
    var number = 1
    while OwnerOnlyFiles.exists(target) {
      number += 1
      target = "\(start)-\(time)-\(number)"
    }
    return target
  }

  private func removeReplacedStore() throws(NodeError) {
    guard OwnerOnlyFiles.exists(self.replacedStorePath) else { return }
    do { try FileManager.default.removeItem(atPath: self.replacedStorePath) } catch {
      throw .inconsistent("\(self.replacedStorePath) cannot be removed: \(error)")
    }
  }

  private func isStore(_ path: String) -> Bool {
    OwnerOnlyFiles.exists(path) && SectorStore.exists(at: path, files: self.files)
  }

  private var parent: String { String(self.path[..<(self.path.lastIndex(of: "/") ?? self.path.startIndex)]) }
}
