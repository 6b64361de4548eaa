// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Sectors
internal import Traces
internal import Transport
package import Trust

/// The result of resolving a path.
struct ResolvedPath: Sendable {
  /// The directory that holds the last component; nil for the home.
  var parentWithinHome: InodeState?
  /// The last component. Nil if the path leads to the home, or if a symbolic link leads back to a directory that was
  /// already passed.
  var nameWithinHome: PathComponent?
  /// The file at the path; nil when it does not exist.
  var found: Found?
  /// The caller's access by the directories on the way. If it is not open, the caller can still reach the files that it
  /// reveals. For all other names, path resolution throws the same error, whether they exist or not.
  var access: PathAccess
  /// The directories from the home to the parent; for the home itself, only the home.
  var way: [InodeState]
  /// The path with all symbolic links on the way resolved.
  var path: TreePath
  /// Whether the caller has the key of a directory on the way, and this key opens the file.
  var callerHoldsKey = false
  /// The first entry on the way whose key is compromised.
  var firstCompromisedEntry: CompromisedEntry?
  /// Whether the key in the entry of the found file is compromised.
  var isFoundKeyCompromised = false
  /// The name of the parent directory, for `Edit.requireSameName(_:_:)`.
  var parentName: FoundDirectoryName?
  /// Nil outside shared folders, and without `nameWithinHome`.
  var shareLocation: ShareLocation?
  /// The records of the directories in `way`; empty without `nameWithinHome`.
  var wayRecords: [InodeRecord] = []
  /// Whether the found entry is an item in the trash, or lies below one.
  var isInTrash: Bool = false
  /// Whether such an item is closed to the caller, who can only read it with the key of a directory.
  var isClosedInTrash: Bool = false
  /// Whether the caller may know the found directory only because one of its shares lies below.
  var leadsToShare: Bool = false
  /// The symbolic links that were followed.
  var links: [FileID] = []

  /// The ids of the directories on the way. Used to check that a directory is not moved into itself.
  var directories: [FileID] { self.way.map(\.fileID) }

  /// Whether a reference to a name has led here without a symbolic link.
  func isNamedDirectly(by reference: FileReference) -> Bool {
    guard let known = reference.fileByID else { return self.path == reference.path }
    return known.file == self.parentWithinHome?.fileID && known.name == self.nameWithinHome
  }

  struct Found: Sendable {
    var state: InodeState
    var entry: DirectoryEntry?
  }
}

extension Filesystem {
  /// Resolves a path. Follows symbolic links on the way and, with `follow`, as the last component.
  ///
  /// - Parameters:
  ///   - entersLastEvenIfDelegated: whether to look into the last directory although another cluster serves it.
  ///     Used for files that the parent cluster stores, such as credentials.
  ///   - needsMember: whether the operation needs a member of the cluster. If a directory has only gateways, this
  ///     process resolves the path itself instead of redirecting to them.
  ///   - keys: which compromised keys to replace before the path is returned.
  /// - Throws: `notFound` when a directory on the way does not exist; `permissionDenied` when the caller may not know
  ///   that, and for anonymous callers as soon as a directory on the way does not let everyone read it.
  func resolvedPath(
    of name: some FileReferenceConvertible, for caller: CallerIdentity, follow: Bool,
    entersLastEvenIfDelegated: Bool = false,
    needsMember: Bool = false, rotating keys: PathKeysToRotate = .none
  ) async throws(FilesystemError) -> ResolvedPath {
    let walk = WalkOptions(
      caller: caller, follow: follow, entersLastEvenIfDelegated: entersLastEvenIfDelegated, needsMember: needsMember)
    return try await self.retryingPathLookup { () throws(FilesystemError) -> ResolvedPath? in
      try await self.attemptResolution(of: name.fileReference, walk, rotating: keys)
    }
  }

  /// Resolves a directory, and returns the place of the names in it, whose `path` is that of the directory. The caller
  /// may have no access there, and must then not learn that the directory exists.
  ///
  /// - Parameter redirects: false to enter directories that other processes serve, if this one has their keys.
  /// - Throws: `keyOutdated` when another change has interfered.
  func resolveInside(
    _ directory: TreePath, for caller: CallerIdentity, rotating keys: PathKeysToRotate, redirects: Bool = true
  ) async throws(FilesystemError) -> (directory: InodeState, inside: ResolvedPath) {
    let walk: WalkOptions = WalkOptions(
      caller: caller, follow: false, entersLastEvenIfDelegated: false, needsMember: false, redirects: redirects,
      ignoresLastName: true)
    let name: FileReference = FileReference(TreePath(found: directory.components, then: try .placeholder))
    do throws(FilesystemError) {
      return try await Retry.whileNil { () throws(FilesystemError) -> (InodeState, ResolvedPath)? in
        let place: ResolvedPath? = try await self.attemptResolution(of: name, walk, rotating: keys)
        return place.flatMap { place in place.parentWithinHome.map { ($0, place) } }
      }
    } catch {
      guard case .redirected(var redirection) = error else { throw error }
      redirection.resolvedPath = redirection.resolvedPath?.parent
      throw .redirected(redirection)
    }
  }

  /// Resolves a path and replaces compromised keys on the way. Returns nil when another change has interfered.
  private func attemptResolution(
    of file: FileReference, _ walk: WalkOptions, rotating keys: PathKeysToRotate
  ) async throws(FilesystemError) -> ResolvedPath? {
    RecordedSpan.current?.notePathIfEnabled("\(file.path)")
    // Replace keys from the top down: after a directory's key is replaced, the keys in its entries are compromised,
    // too. These rounds are no retries, because each one replaces a key.
    for _ in 0..<TreePath.byteCountMax {
      let resolved = try await ReadConfirmation.groupReads { () async throws(FilesystemError) in
        try await self.attemptResolution(of: file, walk)
      }
      guard let place = resolved, let compromised = self.firstEntryToRotate(at: place, keys) else { return resolved }
      guard try await self.hooks.replaceKey(of: compromised, in: self) else { return nil }
    }
    return nil
  }

  /// Which compromised keys to replace before a path is used.
  enum PathKeysToRotate: Sendable {
    /// None, because the caller adds no entry and writes no content.
    case none
    /// Those of the directories on the way, because an entry will be added to the last one.
    case ofDirectories
    /// Those of the directories on the way and of the file, because the file will be written.
    case ofDirectoriesAndFile
  }

  private func firstEntryToRotate(at place: ResolvedPath, _ keys: PathKeysToRotate) -> CompromisedEntry? {
    switch keys {
    case .none: return nil
    case .ofDirectories: return place.firstCompromisedEntry
    case .ofDirectoriesAndFile:
      if let compromised = place.firstCompromisedEntry { return compromised }
      guard place.isFoundKeyCompromised, let parent = place.parentWithinHome, let entry = place.found?.entry else {
        return nil
      }
      return CompromisedEntry(directory: parent, name: entry.name)
    }
  }

  /// Resolves a path once. Returns nil when something on the way was removed meanwhile, and possibly replaced.
  func attemptResolution(
    of path: TreePath, _ walk: WalkOptions, _ expectedTarget: inout ExpectedTarget
  ) async throws(FilesystemError) -> ResolvedPath? {
    let (caller, needsMember) = (walk.caller, walk.needsMember)
    try await self.requireNoPendingSwitchOver()
    // Only the processes that serve a path can check permissions for it.
    guard self.home.path.isSameOrAncestor(of: path) else { throw self.parentRedirection(upTo: nil) }
    let above: PathAccess = try await self.accessToHome(for: caller)
    var way = PathWalk(
      path, root: self.homeDirectory, home: self.home.path, access: walk.byModes ? above.byModes : above,
      isUnlimited: expectedTarget.known != nil)
    if self.holdsAncestorReadcap(caller) { way.setCallerHoldsKey() }
    /// The entry of the current directory, and the directory that holds the entry.
    var step: (parent: InodeState, entry: DirectoryEntry)?
    /// Whether the caller may pass all directories that lead to the symbolic links followed so far.
    var mayFollow = true
    let standIn: StandIn = StandIn(self, for: caller)
    var isClosedInTrash: Bool = false
    var links: [FileID] = []
    /// Checks the permissions of the current directory.
    func pass(_ record: InodeRecord, _ access: inout PathAccess) throws(FilesystemError) -> (
      mayKnowNames: Bool, isLetIn: Bool
    ) {
      // The directory's key opens everything below, regardless of the modes. Writing still needs permission.
      if self.holdsReadcap(caller, record) { way.setCallerHoldsKey() }
      way.setRecord(record)
      access = access.entering(record.attributes.part, for: caller)
      if !mayFollow { access.way = .closed }
      if !access.isOpen, caller == .anonymous { throw .permissionDenied }
      let mayKnowNames = access.isOpen || way.callerHoldsKey
      // A caller with a permission of its own for this directory may know the names in it.
      return (mayKnowNames, mayKnowNames || access.permits(.execute, by: record.attributes.part, for: caller))
    }
    func follow(_ target: [UInt8]?, mayPass: Bool) throws(FilesystemError) {
      (mayFollow, step) = (mayPass, nil)
      guard let outside = try way.follow(target) else { return }
      // Do not reveal the target of a link that lies in a directory closed to the caller.
      throw mayPass ? self.parentRedirection(upTo: try Self.path(outside)) : .permissionDenied
    }
    while true {
      let directory = way.directory
      var access: PathAccess = way.accessToDirectory
      if !mayFollow { access.way = .closed }
      let (names, isLast) = (way.position.names, way.position.isAtLastName)
      // Without the directory's key, the names before ".." cannot be looked up.
      if way.position.willAscend, names.isEmpty || directory.key == nil {
        guard let record = try await self.newestVersionOrStaleHome(directory)?.known.record else {
          if let step { try await self.requireEntryRemoved(step.entry, from: step.parent) }
          return nil
        }
        access = await standIn.applied(to: access, meeting: record.attributes.part.share)
        let (mayKnowNames, isLetIn) = try pass(record, &access)
        guard isLetIn || access.mayPass else { throw .permissionDenied }
        try follow(nil, mayPass: mayKnowNames || access.mayPass)
        continue
      }
      guard let name = names.first else {
        if caller == .anonymous { try await self.requireReadableByEveryone(directory) }
        // The path leads to the home. Its entry is in the directory above, so check that directory as the parent.
        if let above = self.ancestors.ancestorRecords?.first, way.directories.count == 1 {
          try expectedTarget.checkParent(above.fileID, mayKnowNames: true)
        }
        return ResolvedPath(
          parentWithinHome: way.directories.dropLast().last, nameWithinHome: nil,
          found: .init(state: directory, entry: nil),
          access: access, way: way.directories, path: try way.path(),
          callerHoldsKey: way.callerHoldsKey, firstCompromisedEntry: way.firstCompromisedEntry, links: links)
      }
      if directory.key == nil {
        try await self.redirectForMissingKey(
          directory, at: way, then: Array(names), asked: expectedTarget.isNamed ? path : nil, for: caller, access,
          needsMember: needsMember)
      }
      guard let looked = try await self.recordAndEntry(for: name, in: directory) else {
        if let step, step.entry.fileID == directory.fileID {
          try await self.requireEntryRemoved(step.entry, from: step.parent)
        }
        return nil
      }
      expectedTarget.recordServingGeneration(looked.record)
      let parentName = FoundDirectoryName(
        linksVersion: looked.record.links.part.version,
        name: step.flatMap { $0.entry.fileID == directory.fileID ? ($0.parent, $0.entry.name) : nil })
      if let share = looked.record.attributes.part.share { access = await standIn.applied(to: access, meeting: share) }
      let (mayKnowNames, isLetIn) = try pass(looked.record, &access)
      let mayPass: Bool = mayKnowNames || access.mayPass
      if isLast { try expectedTarget.checkParent(directory.fileID, mayKnowNames: mayKnowNames) }
      if way.position.willAscend, self.isServedElsewhere(looked.record),
        let generation = looked.record.attributes.part.servedByGeneration
      {
        guard mayPass else { throw .permissionDenied }
        self.volumes.note(generation, serving: try way.path(), directory.fileID)
        way.hasDeferredRedirect = true
      } else if walk.redirects, !isLast || !walk.entersLastEvenIfDelegated {
        // Credential files are stored where the directory itself is stored, so do not redirect for them.
        if way.position.linkCount > 0 || !expectedTarget.isNamed, !mayPass, self.isServedElsewhere(looked.record) {
          throw .permissionDenied
        }
        try await self.redirectIfServedElsewhere(
          looked.record, at: way, then: names, asked: expectedTarget.isNamed ? path : nil,
          needsMember: needsMember)
      }
      let endsHere: Bool = isLast && walk.ignoresLastName
      guard let entry = looked.entry, !endsHere else {
        if !mayKnowNames, !endsHere { throw .permissionDenied }
        guard isLast, !way.position.needsDirectory else { throw .notFound }
        return ResolvedPath(
          parentWithinHome: directory, nameWithinHome: name, found: nil,
          access: access,
          way: way.directories, path: try way.path(endsHere ? nil : name),
          callerHoldsKey: way.callerHoldsKey, firstCompromisedEntry: way.firstCompromisedEntry,
          parentName: parentName, shareLocation: way.shareLocation(access), wayRecords: way.records,
          isInTrash: endsHere && way.isInTrash, links: links)
      }
      try await self.requireNotDrainStaging(entry, in: directory, for: caller)
      let state = try await self.state(of: entry)
      let isCompromised = entry.isCompromised(in: looked.record.content.part.keyEpoch)
      let isInTrash: Bool = way.isInTrash || name.isInTrash
      func place() throws(FilesystemError) -> ResolvedPath {
        ResolvedPath(
          parentWithinHome: directory, nameWithinHome: name, found: .init(state: state, entry: entry),
          access: access,
          way: way.directories, path: try way.path(name), callerHoldsKey: way.callerHoldsKey && entry.key != nil,
          firstCompromisedEntry: way.firstCompromisedEntry, isFoundKeyCompromised: isCompromised,
          parentName: parentName, shareLocation: way.shareLocation(access), wayRecords: way.records,
          isInTrash: isInTrash, isClosedInTrash: isClosedInTrash, links: links)
      }
      if isInTrash, try await !self.hooks.isOpenInTrash(place(), to: caller, in: self) {
        guard way.callerHoldsKey, entry.key != nil else { throw .permissionDenied }
        isClosedInTrash = true
      }
      switch entry.type {
      case .directory where !isLast:
        guard way.directories.count < TreePath.byteCountMax / 2 else { throw .loop }
        way.enter(state, entry, isCompromised: isCompromised, access: access)
        step = (directory, entry)
      case .symbolicLink where !isLast || walk.follow:
        if !isLetIn, try await !self.requireCallerSpecificPermission(for: state, entry, in: directory, access, caller) {
          return nil
        }
        guard let target = try await self.symbolicLinkTargetIfPresent(of: state) else {
          try await self.requireEntryRemoved(entry, from: directory)
          return nil
        }
        links.append(state.fileID)
        try follow(target, mayPass: mayPass)
      default:
        guard isLast, entry.type == .directory || !way.position.needsDirectory else {
          throw mayKnowNames ? .notDirectory : .permissionDenied
        }
        var found: ResolvedPath = try place()
        if isLetIn { return found }
        do throws(FilesystemError) {
          let exists: Bool = try await self.requireCallerSpecificPermission(
            for: state, entry, in: directory, access, caller)
          return exists ? found : nil
        } catch {
          // A mount looks up each directory on the way to a share.
          guard case .permissionDenied = error, access.onlyPasses, entry.type == .directory,
            try await self.hooks.leadsToShare(found, of: caller, in: self)
          else { throw error }
          found.leadsToShare = true
          return found
        }
      }
    }
  }

  /// Requires that the caller owns the file, or has a permission of its own for it. For any other file in a closed
  /// directory, this throws the same error as if the file did not exist.
  ///
  /// - Returns: false when the file was removed after its entry was read, and possibly replaced.
  private func requireCallerSpecificPermission(
    for state: InodeState, _ entry: DirectoryEntry, in directory: InodeState, _ access: PathAccess,
    _ caller: CallerIdentity
  ) async throws(FilesystemError) -> Bool {
    guard let record = try await self.newestVersion(state)?.record else {
      do throws(FilesystemError) { try await self.requireEntryRemoved(entry, from: directory) } catch {
        // Do not reveal that the file is damaged.
        if case .dataLoss = error { throw .permissionDenied }
        throw error
      }
      return false
    }
    guard access.reveals(record.attributes.part, to: caller) else { throw .permissionDenied }
    return true
  }

  /// Requires that everyone may read a directory. Needed for a path that ends before any name was looked up in the
  /// directory: only such a lookup checks the permission.
  private func requireReadableByEveryone(_ directory: InodeState) async throws(FilesystemError) {
    guard let record = try await self.newestVersionOrStaleHome(directory)?.known.record,
      PathAccess.open.entering(record.attributes.part, for: .anonymous).isOpen
    else { throw .permissionDenied }
  }

  /// Throws the error for a directory whose key this process does not have: a redirect to the directory's own
  /// processes, if any, otherwise `noKey`.
  private func redirectForMissingKey(
    _ directory: InodeState, at way: PathWalk, then names: [PathComponent], asked: TreePath?,
    for caller: CallerIdentity,
    _ access: PathAccess, needsMember: Bool
  ) async throws(FilesystemError) {
    guard let known = try await self.newestVersion(directory) else { return }
    let isLetIn = access.entering(known.record.attributes.part, for: caller).mayPass
    guard isLetIn || self.holdsReadcap(caller, known.record) else { throw .permissionDenied }
    // Clients take another path in a redirect for a symbolic link, and then refuse a rename.
    let path: TreePath = try Self.path(way.walkedComponents + names)
    try await self.redirectIfServedElsewhere(
      known.record, at: way.path(), then: path == asked ? nil : path, needsMember: needsMember)
    throw .noKey(directory.fileID)
  }

  /// Whether the caller has a readcap for a directory above the home that also opens the home.
  func holdsAncestorReadcap(_ caller: CallerIdentity) -> Bool {
    guard !self.home.path.isRoot, caller != .anonymous, let home = self.ancestors.home,
      let ancestors = self.ancestors.ancestorRecords
    else { return false }
    // From the home upwards, until a directory is cut off from its parent's key.
    var isCutOff = home.attributes.part.isCutOff
    for record in ancestors {
      if isCutOff { return false }
      if self.holdsReadcap(caller, record) { return true }
      isCutOff = record.attributes.part.isCutOff
    }
    return false
  }

  private static func path(_ components: some Sequence<PathComponent>) throws(FilesystemError) -> TreePath {
    do { return try TreePath(components) } catch { throw .invalidPath(error) }
  }

  // MARK: Other clusters

  /// The error for a path outside this process's home: a redirect to the parent cluster.
  ///
  /// - Parameter resolvedPath: the path after following symbolic links, which the caller must request there; nil for
  ///   the path in the request.
  func parentRedirection(upTo resolvedPath: TreePath?) -> FilesystemError {
    guard var redirection = self.remoteLookups.parent() else { return .parentUnreachable }
    redirection.resolvedPath = resolvedPath
    return .redirected(redirection)
  }

  /// The caller's access by the directories above the home. Refuses an anonymous caller that may not pass them.
  private func accessToHome(for caller: CallerIdentity) async throws(FilesystemError) -> PathAccess {
    let access: PathAccess = try await self.accessAboveHome(for: caller)
    if !access.mayPass, caller == .anonymous { throw .permissionDenied }
    return access
  }

  private func isServedElsewhere(_ record: InodeRecord) -> Bool {
    record.attributes.part.servedByGeneration != nil && record.fileID != self.home.fileID
  }

  /// Redirects to the processes of a directory that another cluster serves, if there are any. Remembers the directory,
  /// because marks refer to it by id.
  ///
  /// - Parameters:
  ///   - names: the remaining names below the directory.
  ///   - asked: the path in the caller's request; nil if the path being resolved is not from the request.
  private func redirectIfServedElsewhere(
    _ record: InodeRecord, at way: PathWalk, then names: some Sequence<PathComponent>, asked: TreePath?,
    needsMember: Bool
  ) async throws(FilesystemError) {
    guard record.attributes.part.servedByGeneration != nil, record.fileID != self.home.fileID else { return }
    self.pendingCrossClusterInodes.addDelegated(directory: way.directory)
    let path = try Self.path(way.walkedComponents + Array(names))
    try await self.redirectIfServedElsewhere(
      record, at: try way.path(), then: path == asked ? nil : path, needsMember: needsMember, hasKey: true)
  }

  /// Redirects to the processes of a directory that another cluster serves, if there are any.
  ///
  /// - Parameters:
  ///   - directory: the path of the directory with this record.
  ///   - path: the path that the caller must request there; nil for the same path.
  ///   - needsMember: whether only members of the cluster count, not gateways.
  ///   - hasKey: whether this process has the directory's key, so that it can serve in place of gateways that are down.
  func redirectIfServedElsewhere(
    _ record: InodeRecord, at directory: TreePath, then path: TreePath?, needsMember: Bool = false, hasKey: Bool = false
  ) async throws(FilesystemError) {
    guard let generation = record.attributes.part.servedByGeneration, record.fileID != self.home.fileID else { return }
    self.volumes.note(generation, serving: directory, record.fileID)
    let nodes: [KnownProcess] = await self.processes(in: directory, record.fileID)
    let processes: [KnownProcess] = nodes.filter { process in
      process.services.contains(.filesystem) && (!needsMember || process.services.contains(.sector))
    }
    guard !processes.isEmpty else { return }
    if hasKey, await self.gatewayFallback.isNeeded(at: record.fileID, nodes: nodes) { return }
    // Clients try them in this order. A gateway needs a further hop, and grants no leases.
    let ordered: [KnownProcess] = processes.filter { $0.hosts(.sector) } + processes.filter { !$0.hosts(.sector) }
    throw .redirected(Redirection(directory: directory, processes: ordered, path: path))
  }

  /// The volume that stores new inodes named in a directory; nil when the directory was removed.
  func volumeForChildrenIfPresent(of directory: InodeState) async throws(FilesystemError) -> (any Volume)? {
    guard let known = try await self.newestVersion(directory) else { return nil }
    return try await self.volumes.volume(
      of: known.record.attributes.part.servedByGeneration ?? directory.fileID.generation)
  }

  /// Call this when the inode of an entry does not exist. Throws `dataLoss` if the entry still does.
  func requireEntryRemoved(_ entry: DirectoryEntry, from parent: InodeState) async throws(FilesystemError) {
    let present: DirectoryEntry?
    do throws(FilesystemError) { present = try await self.newestEntry(entry.name, in: parent)?.entry } catch {
      throw self.convertToParentUnreachable(error, about: [parent])
    }
    if present?.fileID == entry.fileID { throw .dataLoss(entry.fileID, .missing) }
  }

  /// The target of a symbolic link; nil when the link was removed.
  func symbolicLinkTargetIfPresent(of state: InodeState) async throws(FilesystemError) -> [UInt8]? {
    guard state.type == .symbolicLink else { throw .wrongType }
    guard var known = try await self.newestVersion(state) else { return nil }
    let content = known.record.content.part
    guard content.size <= UInt64(RecordLimits.inlineContentByteCountMax) else { throw .dataLoss(state.fileID, .record) }
    return try await self.content.read(
      0..<content.size, of: content, tree: &known.tree, key: state.key, version: known.record.version)
  }

  /// An existing file at a resolved path, with its record.
  typealias ResolvedFile = (place: ResolvedPath, state: InodeState, known: InodeState.VerifiedVersion, isStale: Bool)

  /// Resolves an existing file and reads its record. Throws `notFound` or, to hide that, `permissionDenied`.
  func resolveExistingFile(
    _ path: some FileReferenceConvertible, for caller: CallerIdentity, follow: Bool, needsMember: Bool = false,
    rotating keys: PathKeysToRotate = .none
  ) async throws(FilesystemError) -> ResolvedFile {
    try await self.retryingPathLookup { () throws(FilesystemError) -> ResolvedFile? in
      try await self.attemptFileLookup(path, for: caller, follow: follow, needsMember: needsMember, rotating: keys)
    }
  }

  /// One attempt of `resolveExistingFile`, for the body of ``retryingPathLookup(_:)``. Returns nil when the path must
  /// be resolved again.
  func attemptFileLookup(
    _ path: some FileReferenceConvertible, for caller: CallerIdentity, follow: Bool, needsMember: Bool = false,
    rotating keys: PathKeysToRotate = .none, byModes: Bool = false
  ) async throws(FilesystemError) -> ResolvedFile? {
    let walk = WalkOptions(
      caller: caller, follow: follow, entersLastEvenIfDelegated: false, needsMember: needsMember, byModes: byModes)
    guard var place = try await self.attemptResolution(of: path.fileReference, walk, rotating: keys) else { return nil }
    guard let found = place.found else { throw .notFound }
    try await self.hooks.requireAccess(at: place, for: caller, in: self)
    if let (known, isStale) = try await self.newestVersionOrStaleHome(found.state) {
      if let share = known.record.attributes.part.share {
        place.access = await StandIn(self, for: caller).applied(to: place.access, meeting: share)
      }
      return (place, found.state, known, isStale)
    }
    if let parent = place.parentWithinHome, let entry = found.entry {
      try await self.requireEntryRemoved(entry, from: parent)
    }
    return nil
  }

  /// One attempt to find a file that will be changed in place. The returned record is from a time when the file had
  /// this name, so the change must depend on its links part. Otherwise it could reach a replaced file in the trash.
  func attemptLookupForChange(
    _ path: some FileReferenceConvertible, for caller: CallerIdentity, follow: Bool, needsMember: Bool = false,
    rotating keys: PathKeysToRotate = .none
  ) async throws(FilesystemError) -> ResolvedFile? {
    guard
      let file = try await self.attemptFileLookup(
        path, for: caller, follow: follow, needsMember: needsMember, rotating: keys)
    else { return nil }
    // The lookup reads the name before the record. A file with its first links part was not renamed in between.
    guard file.state.type == .file, file.known.record.links.part.version > 1, let parent = file.place.parentWithinHome,
      let name = file.place.nameWithinHome
    else { return file }
    do throws(FilesystemError) {
      return try await self.confirmsName(name, in: parent, of: file.known.record, key: file.state.key) ? file : nil
    } catch {
      throw self.convertToParentUnreachable(error, about: [parent])
    }
  }

  /// Whether a file has a name for as long as its links part is that of this record.
  private func confirmsName(
    _ name: PathComponent, in directory: InodeState, of record: InodeRecord, key: FileKey?
  ) async throws(FilesystemError) -> Bool {
    // A marked file can lose its name in another cluster, without a further change of its record.
    if directory.fileID.generation != record.fileID.generation, record.links.part.pending?.directory == directory.fileID
    {
      _ = try await self.reconcileMark(record.fileID, in: directory, mayDeleteNameless: false)
      return false
    }
    // The files in a site's top directory know their names, so changing them does not need the parent cluster.
    guard record.foreignParent == directory.fileID, let key, let copied = record.copiedName(key: key) else {
      return try await self.recordAndEntry(for: name, in: directory)?.entry?.fileID == record.fileID
    }
    if copied == name { return true }
    return try await self.newestEntry(name, in: directory)?.entry?.fileID == record.fileID
  }

  /// Runs `body`. Returns nil if it throws `notFound` because one of the inodes in `states` was removed.
  func nilIfRemoved<Result>(
    _ states: [InodeState], _ body: () async throws(FilesystemError) -> Result
  ) async throws(FilesystemError) -> Result? {
    do throws(FilesystemError) { return try await body() } catch {
      guard case .notFound = error else { throw error }
      for state in states where try await self.newestRecord(state.fileID) == nil { return nil }
      throw error
    }
  }

  /// Resolves the directory and name for a new entry. The directory must exist.
  func resolveParentAndName(
    _ path: some FileReferenceConvertible, for caller: CallerIdentity, follow: Bool,
    entersLastEvenIfDelegated: Bool = false,
    needsMember: Bool = false
  ) async throws(FilesystemError) -> (parent: InodeState, name: PathComponent, place: ResolvedPath) {
    let place = try await self.resolvedPath(
      of: path, for: caller, follow: follow, entersLastEvenIfDelegated: entersLastEvenIfDelegated,
      needsMember: needsMember, rotating: .ofDirectories)
    // Having the key lets the caller see that the name is free, but not add an entry.
    guard place.access.isOpen || place.found != nil else { throw .permissionDenied }
    try Filesystem.requireOutsideTrash(place.path)
    guard let parent = place.parentWithinHome, let name = place.nameWithinHome else {
      // The parent cluster stores the entry of the home.
      guard self.home.path.isRoot || place.path != self.home.path else { throw self.parentRedirection(upTo: nil) }
      // The root directory has no name.
      throw .alreadyExists
    }
    return (parent, name, place)
  }

  /// Runs `body`, which resolves paths, and runs it again while it returns nil or throws `keyOutdated`.
  ///
  /// Use this when a name may have changed: the file was removed, replaced or rekeyed after its path was resolved.
  /// Retry here, because the layers below do not know the path. Conflicts between writers of a directory are retried by
  /// ``onConflict(_:)``, without resolving the path again.
  func retryingPathLookup<Result>(
    _ body: () async throws(FilesystemError) -> Result?
  ) async throws(FilesystemError) -> Result {
    try await Retry.whileNil { () async throws(FilesystemError) -> Result? in
      do throws(FilesystemError) { return try await body() } catch {
        guard case .keyOutdated(let file) = error else { throw error }
        self.names.forget(file)
        try await EntryCopies(core: self).repairKey(of: file, unless: self.inodes.key(of: file))
        return nil
      }
    }
  }

  /// Runs `body`, and runs it again when a key turns out to be outdated.
  func retryingOutdatedKeys<Result>(
    _ body: () async throws(FilesystemError) -> Result
  ) async throws(FilesystemError) -> Result {
    try await self.retryingPathLookup { () throws(FilesystemError) -> Result? in .some(try await body()) }
  }

  /// Describes a file.
  package func stat(_ path: some FileReferenceConvertible, follow: Bool, for caller: CallerIdentity)
    async throws(FilesystemError)
    -> FileInfo
  {
    let place = try await self.resolveExistingFile(path, for: caller, follow: follow)
    try self.requirePermission([], of: place.known.record, at: place.place, for: caller)
    let isReadable: Bool = self.permits(.read, of: place.known.record, at: place.place, for: caller)
    var info = self.info(of: place.known.record, key: place.state.key, isReadable: isReadable && !place.isStale)
    info.isStale = place.isStale
    return info.seen(by: caller, place.place.access)
  }

  /// The error for removing a directory whose name is not stored here: the root directory or the home.
  func errorForRootOrHome(_ place: ResolvedPath) -> FilesystemError {
    self.home.path.isRoot || place.path != self.home.path ? .permissionDenied : self.parentRedirection(upTo: nil)
  }

  /// The directories of `first` below the last one that both paths have in common.
  static func unsharedAncestors(_ first: [FileID], for second: [FileID]) -> [FileID] {
    Array(first.dropFirst(zip(first, second).prefix { $0 == $1 }.count))
  }

  /// Requires that a new path is outside the trash. A file in the trash would be invisible, and deleted after some
  /// time.
  static func requireOutsideTrash(_ path: TreePath) throws(FilesystemError) {
    if path.components.contains(where: \.isInTrash) { throw .invalid(field: "path") }
  }
}

extension PathComponent {
  /// Stands where a name is needed, but does not matter.
  static var placeholder: PathComponent {
    get throws(FilesystemError) { do { return try PathComponent("_") } catch { throw .invalidPath(error) } }
  }
}

/// An entry whose key may be known to principals who must not read future data.
struct CompromisedEntry: Sendable {
  let directory: InodeState
  let name: PathComponent
}
