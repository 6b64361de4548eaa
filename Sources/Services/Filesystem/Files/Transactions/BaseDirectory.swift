// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Transport
internal import Trust

/// The base directory of a snapshot or a transaction, and the directories between it and the request's names.
///
/// Only the directories are resolved in advance. The names are looked up in an edit, so that a file which is replaced
/// meanwhile causes no new lookup.
///
/// A caller must not learn which directories exist inside a closed one. So each refusal waits until
/// ``entry(at:_:)`` reaches its path, and a request asks for all of its entries before it fails for another reason.
struct BaseDirectory: Sendable {
  struct Directory: Sendable {
    let state: InodeState
    /// The way into the directory, and the caller's access there.
    let inside: ResolvedPath

    /// Whether the caller may know which names exist here.
    var showsNames: Bool { self.inside.access.isOpen || self.inside.callerHoldsKey }

    /// The place of a name in the directory.
    func place(of name: PathComponent, _ found: ResolvedPath.Found? = nil) -> ResolvedPath {
      var place: ResolvedPath = self.inside
      (place.nameWithinHome, place.found) = (name, found)
      place.path = TreePath(found: place.path.components, then: name)
      if let found, found.entry?.key == nil { place.callerHoldsKey = false }
      return place
    }
  }

  private struct Subdirectory: Sendable {
    let parent: InodeState
    let name: PathComponent
    /// The file that had this name, which need not be a directory.
    let file: FileID?
    /// Nil if the name is free.
    let directory: Result<Directory?, FilesystemError>
  }

  /// The most directories below the base that the paths of one request may name.
  static let directoryCountMax: Int = 1_000

  private let core: Filesystem
  private let caller: CallerIdentity
  let top: Directory
  /// Parents first.
  private var subdirectories: [Subdirectory] = []
  /// The index in `subdirectories` of each path. Paths below an absent or refused directory have the index of that.
  private var indexes: [[PathComponent]: Int] = [:]

  /// - Parameter keys: `ofDirectories` if the request adds names.
  /// - Throws: `keyOutdated` if the paths must be resolved again.
  init(
    _ path: TreePath, holding names: [RelativePath], rotating keys: Filesystem.PathKeysToRotate,
    for caller: CallerIdentity, in core: Filesystem
  ) async throws(FilesystemError) {
    (self.core, self.caller) = (core, caller)
    let (state, inside): (InodeState, ResolvedPath) = try await core.resolveInside(path, for: caller, rotating: keys)
    self.top = Directory(state: state, inside: inside)
    guard !inside.isInTrash else { throw self.top.showsNames ? .invalid(field: "directory") : .permissionDenied }
    try self.requireOneCluster(self.top)
    for names in names.map(\.directory) where !names.isEmpty && self.indexes[names] == nil {
      for depth in 1...names.count { try await self.add(Array(names.prefix(depth)), rotating: keys) }
    }
  }

  /// The directories that ``open(in:)`` opens.
  var states: [InodeState] { [self.top.state] + self.subdirectories.compactMap { (try? $0.directory.get())?.state } }

  /// The directory that holds a name; nil if it does not exist.
  func directory(of path: RelativePath) throws(FilesystemError) -> Directory? {
    guard let index = self.indexes[path.directory] else { return self.top }
    return try self.subdirectories[index].directory.get()
  }

  // MARK: Resolving

  private mutating func add(_ names: [PathComponent], rotating keys: Filesystem.PathKeysToRotate)
    async throws(FilesystemError)
  {
    guard self.indexes[names] == nil, let name = names.last else { return }
    guard self.indexes.count < Self.directoryCountMax else {
      throw .tooLarge("directories", limit: Self.directoryCountMax, found: self.indexes.count + 1)
    }
    var parent: Directory = self.top
    if let index = self.indexes[names.dropLast()] {
      guard case .success(let found?) = self.subdirectories[index].directory else { return self.indexes[names] = index }
      parent = found
    }
    await LongWork.pauseIfNeeded()
    guard let looked = try await self.core.newestEntry(name, in: parent.state) else {
      throw .keyOutdated(parent.state.fileID)
    }
    var directory: Result<Directory?, FilesystemError>
    do throws(FilesystemError) { directory = .success(try await self.enter(looked.entry, in: parent, keys)) } catch {
      guard error.concernsOnePath else { throw error }
      directory = .failure(parent.showsNames ? error : .permissionDenied)
    }
    self.indexes[names] = self.subdirectories.count
    self.subdirectories.append(
      Subdirectory(parent: parent.state, name: name, file: looked.entry?.fileID, directory: directory))
  }

  private func enter(_ entry: DirectoryEntry?, in parent: Directory, _ keys: Filesystem.PathKeysToRotate)
    async throws(FilesystemError) -> Directory?
  {
    guard let entry else {
      guard parent.showsNames else { throw .permissionDenied }
      return nil
    }
    guard entry.type == .directory else { throw entry.type == .symbolicLink ? .wrongType : .notDirectory }
    let directory: Directory
    do throws(FilesystemError) {
      let (state, inside): (InodeState, ResolvedPath) = try await self.core.resolveInside(
        parent.place(of: entry.name).path, for: self.caller, rotating: keys, redirects: false)
      directory = Directory(state: state, inside: inside)
    } catch {
      switch error {
      case .redirected: throw .crossGeneration
      // A directory on the way was renamed meanwhile.
      case .notFound, .notDirectory, .loop: throw .keyOutdated(entry.fileID)
      default: throw error
      }
    }
    guard directory.state.fileID == entry.fileID else { throw .keyOutdated(entry.fileID) }
    try self.requireOneCluster(directory)
    return directory
  }

  /// Requires that the base's cluster stores a directory, and the new files in it.
  private func requireOneCluster(_ directory: Directory) throws(FilesystemError) {
    let generation: Generation = self.top.state.fileID.generation
    guard directory.state.fileID.generation == generation,
      directory.inside.wayRecords.last?.attributes.part.servedByGeneration ?? generation == generation
    else { throw directory.inside.access.mayPass ? .crossGeneration : .permissionDenied }
  }

  // MARK: Edits

  /// Opens all directories from the base down, and makes their versions conditions of the commit.
  ///
  /// - Throws: `keyOutdated` if a name leads elsewhere by now.
  func open(in edit: inout Edit) async throws(FilesystemError) {
    try await Self.open(self.top, &edit)
    for subdirectory in self.subdirectories {
      guard try await edit.entry(subdirectory.name, in: subdirectory.parent)?.fileID == subdirectory.file else {
        throw .keyOutdated(subdirectory.parent.fileID)
      }
      if case .success(let directory?) = subdirectory.directory { try await Self.open(directory, &edit) }
    }
  }

  private static func open(_ directory: Directory, _ edit: inout Edit) async throws(FilesystemError) {
    do throws(FilesystemError) { try await edit.openDirectory(directory.state) } catch {
      throw error == .notFound ? .keyOutdated(directory.state.fileID) : error
    }
    try await edit.requireSameName(directory.state, directory.inside.parentName)
    _ = try await edit.requireUnchanged(directory.state.fileID)
  }

  /// The entry at a path, after the edit's earlier changes; nil if there is none. Requires the permissions of `Stat`.
  /// The base's own entry has a placeholder for its name.
  func entry(at path: RelativePath, _ edit: inout Edit) async throws(FilesystemError) -> DirectoryEntry? {
    guard let directory = try self.directory(of: path) else { return nil }
    let state: InodeState = directory.state
    guard let name = path.name else {
      if !directory.showsNames { _ = try await self.core.stat(directory.inside.path, follow: false, for: self.caller) }
      return DirectoryEntry(name: try .placeholder, fileID: state.fileID, type: .directory, key: state.key)
    }
    guard let entry = try await edit.entry(name, in: state) else {
      guard directory.showsNames else { throw .permissionDenied }
      return nil
    }
    try await self.core.requireNotDrainStaging(entry, in: state, for: self.caller)
    if !directory.inside.access.isOpen, !directory.inside.callerHoldsKey || entry.key == nil {
      guard let file = try await edit.intactDraft(entry.fileID)?.currentAttributes,
        directory.inside.access.reveals(file, to: self.caller)
      else { throw .permissionDenied }
    }
    guard entry.fileID.generation == state.fileID.generation else { throw .crossGeneration }
    return entry
  }

  /// Runs `body`, and names an element of the request in its refusal, unless that would show that the base exists.
  func about<Value>(
    _ element: RequestElement, _ body: () async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    do throws(FilesystemError) { return try await body() } catch {
      throw error == .permissionDenied && !self.top.showsNames ? error : error.about(element)
    }
  }
}
