// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

// A request can name a file by its id, wherever the file is now. Permissions still depend on the path that leads there.
// So the id is first converted to a path: records name the parent directories of an inode, and these directories have
// its names.
extension Filesystem {
  /// The expected target of a path.
  struct ExpectedTarget: Sendable {
    /// The file that the path must lead to, or the directory in which the path must lead to a certain name; nil for any
    /// file.
    var known: FileReference.KnownFileID?
    /// Whether the path is from the request. If not, this process has found it, and reveals which cluster serves it
    /// only to callers who may pass the directories on the way.
    let isNamed: Bool
    /// Whether the last name of the path was looked up in the directory that `known` requires. Stays false if `known`
    /// has no name.
    private(set) var isReached = false
    /// The generations that serve directories on the way.
    private(set) var servingGenerations: Set<Generation> = []

    /// Checks the directory that holds the last name of the path.
    ///
    /// - Parameter mayKnowNames: whether the caller may know which names the directory has.
    /// - Throws: an error as if the name did not exist, when this is not the expected directory.
    mutating func checkParent(_ directory: FileID, mayKnowNames: Bool) throws(FilesystemError) {
      guard let known, known.name != nil, !self.isReached else { return }
      guard directory == known.file else { throw mayKnowNames ? .notFound : .permissionDenied }
      self.isReached = true
    }

    mutating func recordServingGeneration(_ directory: InodeRecord) {
      if self.known != nil, let generation = directory.attributes.part.servedByGeneration {
        self.servingGenerations.insert(generation)
      }
    }
  }

  /// Options for following a path; see ``resolvedPath(of:for:follow:entersLastEvenIfDelegated:needsMember:rotating:)``.
  struct WalkOptions: Sendable {
    let caller: CallerIdentity
    var follow: Bool
    let entersLastEvenIfDelegated: Bool
    let needsMember: Bool
    /// Whether mode bits count as in a public domain.
    var byModes: Bool = false
    /// Whether the walk ends with a redirect at a directory that other processes serve.
    var redirects: Bool = true
    /// Whether the walk ends in the directory of the last name, whatever that name leads to.
    var ignoresLastName: Bool = false
  }

  /// Finds a file by its path or id. Tries the path where the caller last saw the file first, because files seldom
  /// move.
  ///
  /// - Returns: nil when a directory or file on the way was removed meanwhile.
  func attemptResolution(of fileReference: FileReference, _ walk: WalkOptions) async throws(FilesystemError)
    -> ResolvedPath?
  {
    var expectedTarget = ExpectedTarget(isNamed: true)
    guard let known = fileReference.fileByID else {
      return try await self.attemptResolution(of: fileReference.path, walk, &expectedTarget)
    }
    var walk = walk
    walk.follow = walk.follow && known.name != nil
    switch try await self.attemptResolution(of: known, at: fileReference.path, walk, isNamed: true) {
    case .reached(let place): return place
    case .missed(let refusal, let servingGenerations):
      guard try self.shouldSearchForFile(known.file, refusal, servingGenerations) else {
        throw Self.errorForMissingFile(refusal)
      }
      return try await self.searchOtherPaths(for: known, notAt: fileReference.path, refusal, walk)
    }
  }

  private enum KnownFileResolution {
    /// The path leads to the expected file. Nil when a directory or file on the way was removed meanwhile.
    case reached(ResolvedPath?)
    /// The path leads to another file, or ends early. Contains the generations that serve directories on the way.
    case missed(FilesystemError, Set<Generation>)
  }

  /// - Throws: errors from the intended file, and errors that do not tell whether the path led to it.
  private func attemptResolution(
    of known: FileReference.KnownFileID, at path: TreePath, _ walk: WalkOptions, isNamed: Bool
  ) async throws(FilesystemError) -> KnownFileResolution {
    var expectedTarget = ExpectedTarget(known: known, isNamed: isNamed)
    do throws(FilesystemError) {
      guard let place = try await self.attemptResolution(of: path, walk, &expectedTarget) else { return .reached(nil) }
      let isFile = known.name == nil && place.found?.state.fileID == known.file
      return isFile || expectedTarget.isReached
        ? .reached(place) : .missed(.notFound, expectedTarget.servingGenerations)
    } catch {
      if expectedTarget.isReached { throw error }
      switch error {
      case .notFound, .notDirectory, .loop, .permissionDenied, .noKey, .redirected:
        return .missed(error, expectedTarget.servingGenerations)
      default: throw error
      }
    }
  }

  /// Whether this process may be able to find a file that is no longer at its last known path.
  ///
  /// A file stays below the directory that its own cluster serves. So a file of another cluster is searched for only if
  /// the last known path led through that cluster's directory. A file of this process's cluster is searched for unless
  /// the directory was taken back: the files are copies with new ids then. The home can also contain older files, from
  /// before it had its own cluster.
  ///
  /// - Throws: a redirect if other processes may find the file.
  private func shouldSearchForFile(
    _ file: FileID, _ refusal: FilesystemError, _ servingGenerations: Set<Generation>
  ) throws(FilesystemError) -> Bool {
    if file == self.home.fileID { return true }
    if file.generation == self.sectors.generation { return !self.role.isRetired }
    if case .redirected = refusal { throw refusal }
    if servingGenerations.contains(file.generation) || file.generation == self.home.fileID.generation { return true }
    guard self.home.path.isRoot else { throw self.parentRedirection(upTo: nil) }
    return false
  }

  /// The error for a file that the caller cannot reach by any path. It is the same as for a removed file, and depends
  /// only on the path that the caller named.
  private static func errorForMissingFile(_ refusal: FilesystemError) -> FilesystemError {
    if case .permissionDenied = refusal { refusal } else { .notFound }
  }

  /// Finds a file that is no longer at its last known path.
  ///
  /// - Parameter refusal: the error for the path that the caller named.
  private func searchOtherPaths(
    for known: FileReference.KnownFileID, notAt path: TreePath, _ refusal: FilesystemError, _ walk: WalkOptions
  ) async throws(FilesystemError) -> ResolvedPath? {
    var isThere = false
    guard let (paths, areAll) = try await self.currentPaths(of: known.file) else { return nil }
    for found in paths {
      let present = known.name.map { TreePath(found: found.components + [$0]) } ?? found
      if present == path {
        isThere = true
        continue
      }
      // A file in the trash counts as removed for callers that found it before. They must not write to it.
      if present.components.contains(where: \.isInTrash) { continue }
      do throws(FilesystemError) {
        switch try await self.attemptResolution(of: known, at: present, walk, isNamed: false) {
        case .reached(let place):
          if try await self.mayFindByID(place, walk.caller) { return place }
        case .missed(.redirected(let redirection), _):
          // The redirect tells the whole path, so check the rest of the way first.
          var whole: WalkOptions = walk
          whole.redirects = false
          switch try await self.attemptResolution(of: known, at: present, whole, isNamed: false) {
          case .reached(let place):
            if try await self.mayFindByID(place, walk.caller) { throw .redirected(redirection) }
          case .missed(.notFound, _): return nil
          case .missed: break
          }
        // The file had this path a moment ago, so it is being moved or removed. Nil makes the caller search again.
        case .missed(.notFound, _): return nil
        case .missed: break
        }
      } catch {
        guard case .permissionDenied = error else { throw error }
        // Report `permissionDenied` only to callers who may know that the directory exists.
        let directory = FileReference.KnownFileID(known.file)
        guard known.name != nil,
          case .reached = try await self.attemptResolution(of: directory, at: found, walk, isNamed: false)
        else { continue }
        throw error
      }
    }
    guard isThere else {
      // The processes of another cluster may know more paths.
      if !areAll, case .redirected = refusal { throw refusal }
      if !areAll, known.file.generation != self.sectors.generation, !self.home.path.isRoot {
        throw self.parentRedirection(upTo: nil)
      }
      throw Self.errorForMissingFile(refusal)
    }
    // The file was moved back to this path meanwhile. Nil makes the caller resolve the path again.
    if case .notFound = refusal { return nil }
    throw refusal
  }

  /// Whether the caller may find a file without knowing its path, which answers can reveal. In a directory that the
  /// caller only passes, the file must name the caller.
  private func mayFindByID(_ place: ResolvedPath?, _ caller: CallerIdentity) async throws(FilesystemError) -> Bool {
    guard let place, place.access.onlyPasses else { return true }
    guard let state = place.found?.state, let record = try await self.newestVersion(state)?.record else { return false }
    return place.access.names(caller, in: record.attributes.part)
  }

  /// The paths of a file at or below the home, one for each parent directory. `areAll` is false when it may have names
  /// that this process cannot reach. Nil when its parent directories changed meanwhile.
  private func currentPaths(of file: FileID) async throws(FilesystemError) -> (paths: [TreePath], areAll: Bool)? {
    if file == self.home.fileID { return ([self.home.path], true) }
    var paths: [TreePath] = []
    var directories: Set<FileID> = []
    do throws(FilesystemError) {
      directories = Set(try await self.newestRecord(file)?.links.part.parents ?? [])
      for directory in directories.sorted() {
        if let path = try await self.currentPathBelowHome(of: file, in: directory) { paths.append(path) }
      }
      if paths.count == directories.count { return (paths, true) }
      guard Set(try await self.newestRecord(file)?.links.part.parents ?? []) == directories else { return nil }
      return (paths, false)
    } catch {
      switch error {
      case .permissionDenied, .noKey: return (paths, false)
      default: throw error
      }
    }
  }

  /// The path of a file through one of its directories; nil when the directory is not at or below the home.
  func currentPathBelowHome(of file: FileID, in directory: FileID) async throws(FilesystemError) -> TreePath? {
    try await self.retryingPathLookup { () throws(FilesystemError) -> TreePath?? in
      var way = [file, directory]
      if let path = try await self.path(along: &way) { return path }
      // A directory on the way may have been moved during the lookup.
      for (child, parent) in zip(way, way.dropFirst()).dropFirst()
      where try await self.newestRecord(child)?.links.part.parents.first != parent { return nil }
      return .some(nil)
    }
  }

  /// - Parameter chain: a file and a directory that holds a name of it. Directories above are appended as they are
  ///   found.
  private func path(along chain: inout [FileID]) async throws(FilesystemError) -> TreePath? {
    // Go up through the parents in the records, then down again, because the names and keys are in the directories'
    // entries.
    while let last = chain.last, last != self.home.fileID {
      guard chain.count <= TreePath.byteCountMax / 2, let record = try await self.newestRecord(last),
        let parent = record.links.part.parents.first
      else { return nil }
      chain.append(parent)
    }
    var (names, directory) = (self.home.path.components, self.homeDirectory)
    for next in chain.dropLast().reversed() {
      guard directory.type == .directory, let entry = try await self.entry(of: next, in: directory) else { return nil }
      names.append(entry.name)
      directory = try await self.state(of: entry)
    }
    return TreePath(found: names)
  }

  /// An entry of a file in a directory, outside the trash if possible. Below a site's top directory, this also works
  /// while the parent cluster cannot be reached.
  private func entry(of file: FileID, in directory: InodeState) async throws(FilesystemError) -> DirectoryEntry? {
    let entries: [DirectoryEntry]?
    do throws(FilesystemError) {
      entries = try await self.newestEntries(in: directory, where: { $0.fileID == file })
    } catch {
      guard case .sector(.unreachable) = error, self.isHomeStoredElsewhere(directory.fileID),
        let cached = try await self.validCachedHomeEntry(of: file)
      else { throw error }
      return cached
    }
    return entries?.first(where: { !$0.name.isInTrash }) ?? entries?.first
  }

  /// Finds a directory and its key by id; nil when it was removed, or is not below this process's home.
  func directory(at directoryID: FileID) async throws(FilesystemError) -> InodeState? {
    var way: [FileID] = []
    var next = directoryID
    while next != self.home.fileID {
      guard way.count <= TreePath.byteCountMax / 2, let record = try await self.newestRecord(next),
        let parent = StagingMark.directory(naming: record, in: self)
      else { return nil }
      way.append(next)
      next = parent
    }
    var state = self.homeDirectory
    for file in way.reversed() {
      guard let entry = try await self.newestEntries(in: state, where: { $0.fileID == file })?.first else {
        return nil
      }
      state = try await self.state(of: entry)
    }
    return state
  }

  /// An inode with its newest key, and one of its directories and entries; nil when the inode was removed or is not
  /// below this process's home.
  func locateInode(
    _ file: FileID
  ) async throws(FilesystemError) -> (state: InodeState, directory: InodeState?, entry: DirectoryEntry?)? {
    if file == self.home.fileID { return (self.homeDirectory, nil, nil) }
    guard let record = try await self.newestRecord(file), let parent = StagingMark.directory(naming: record, in: self)
    else {
      return nil
    }
    guard let directory = try await self.directory(at: parent),
      let entry = try await self.newestEntries(in: directory, where: { $0.fileID == file })?.first
    else {
      // The file is being moved or removed.
      guard let now = try await self.newestRecord(file), now.version == record.version else { throw .contended }
      guard try await self.isBelowHome(parent) else { return nil }
      throw .contended
    }
    return (try await self.state(of: entry), directory, entry)
  }

  /// Whether a directory is at or below this process's home.
  private func isBelowHome(_ directory: FileID) async throws(FilesystemError) -> Bool {
    var next = directory
    for _ in 0..<TreePath.byteCountMax / 2 {
      if next == self.home.fileID { return true }
      guard let parent = try await self.newestRecord(next)?.links.part.parents.first else { return false }
      next = parent
    }
    return false
  }
}
