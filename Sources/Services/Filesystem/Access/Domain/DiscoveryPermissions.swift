// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
package import Trust

/// The decision whether a caller may ask which processes exist at a scope.
package struct DiscoveryPermissionDecision: Hashable, Sendable {
  package let isPermitted: Bool
  /// Number of directories and records that were read for the decision. For one caller and scopes of the same length,
  /// this does not depend on whether the scope exists, if the caller may not know that.
  package let recordReadCount: Int
}

/// Decides who may ask which processes exist at a path.
package struct DiscoveryPermissions: Sendable {
  let core: Filesystem

  /// Decides whether a caller may ask which processes exist at a scope.
  ///
  /// A caller may ask if it may read the scope, or has a readcap for the scope or a directory above it. Everyone may
  /// ask if all directories from the scope to the root are readable by everyone. Mode bits count in a private domain,
  /// too.
  ///
  /// Symbolic links are not followed. A missing scope is treated as if it were in the deepest existing directory on the
  /// way. A missing scope takes as many reads as an existing one, so the duration of a refusal reveals nothing.
  ///
  /// - Parameter scope: at or below the home, and not below a directory that another cluster serves.
  /// - Throws: `parentUnreachable` when the decision needs the permissions of directories above the home, and they are
  ///   unknown.
  package func mayQueryProcesses(
    _ scope: TreePath, by caller: CallerIdentity
  ) async throws(FilesystemError) -> DiscoveryPermissionDecision {
    // Anonymous callers have the permissions of everyone, which are checked later if they matter.
    let access: PathAccess = caller == .anonymous ? .open : try await self.core.accessAboveHome(for: caller).byModes
    var walk = DiscoveryPermissionWalk(caller: caller, access: access, holdsKey: self.core.holdsAncestorReadcap(caller))
    var lookCount = 0
    var state = self.core.homeDirectory
    var isThere = true
    let names = scope.components.dropFirst(self.core.home.path.depth)
    for (index, name) in names.enumerated() {
      lookCount += 1
      let known = try await self.inodeIfAvailable(state, entering: true)
      guard isThere else { continue }
      guard let known, known.directory != nil else {
        // The directory was removed meanwhile, or cannot be reached. Treat the rest as missing.
        isThere = false
        continue
      }
      walk.addDirectory(known.record)
      // The rest of the path cannot change the decision.
      guard walk.mayStillPermit else {
        return DiscoveryPermissionDecision(isPermitted: false, recordReadCount: lookCount)
      }
      if let entry = try await self.entryIfAvailable(name, in: state, known),
        entry.type == .directory || index == names.count - 1
      {
        state = try await self.core.state(of: entry)
      } else {
        isThere = false
      }
    }
    lookCount += 1
    let record = try await self.inodeIfAvailable(state, entering: false)?.record
    let permission = isThere ? record.map { walk.permission($0) } : nil
    let isPermitted: Bool
    switch permission ?? walk.permissionForMissing {
    case .own: isPermitted = true
    // Everyone may ask only if the directories above the home permit that, too.
    case .others: isPermitted = try await self.ancestorsPermitTraversal(.anonymous)
    case nil: isPermitted = false
    }
    return DiscoveryPermissionDecision(isPermitted: isPermitted, recordReadCount: lookCount)
  }

  /// Requires that a caller may know the file at a path. Mode bits count in a private domain, too, so that users can
  /// tell a removed user from a hidden one.
  ///
  /// - Throws: the errors of `stat`.
  package func requireVisible(_ path: TreePath, to caller: CallerIdentity) async throws(FilesystemError) {
    let file: Filesystem.ResolvedFile = try await self.core.retryingPathLookup {
      () throws(FilesystemError) -> Filesystem.ResolvedFile? in
      try await self.core.attemptFileLookup(path, for: caller, follow: false, byModes: true)
    }
    try self.core.requirePermission([], of: file.known.record, at: file.place, for: caller)
  }

  /// The entry with this name; nil if it does not exist, or its cluster cannot be reached.
  private func entryIfAvailable(
    _ name: PathComponent, in state: InodeState, _ known: InodeState.VerifiedVersion
  ) async throws(FilesystemError) -> DirectoryEntry? {
    do throws(FilesystemError) { return try await self.core.entry(name, in: state, known) } catch {
      if case .sector(.unreachable) = error { return nil }
      guard error.isConflict else { throw error }
      return try await self.core.newestEntry(name, in: state)?.entry
    }
  }

  /// An inode for a decision about a query; nil when it was removed, when its cluster cannot be reached, or when this
  /// process has no key for it.
  ///
  /// - Parameter entering: whether the entries of a directory are needed.
  private func inodeIfAvailable(
    _ state: InodeState, entering: Bool
  ) async throws(FilesystemError) -> InodeState.VerifiedVersion? {
    if self.core.isHomeStoredElsewhere(state.fileID) {
      // Do the same for every name. Asking the other cluster only for some names would reveal which names exist.
      if let copy = self.core.ancestors.home, let known = state.lastCachedVersion, known.directory != nil,
        known.record.version == copy.version
      {
        return known
      }
      return try await self.core.newestDirectoryOrStaleHome(state)?.known
    }
    do throws(FilesystemError) {
      return entering ? try await self.core.newestDirectory(state) : try await self.core.newestVersion(state)
    } catch {
      switch error {
      case .sector(.unreachable), .noKey, .keyOutdated: return nil
      default: throw error
      }
    }
  }

  /// Whether every directory above the home lets the caller pass and, for anonymous callers, read.
  ///
  /// - Throws: `parentUnreachable` when the permissions of these directories are unknown.
  package func ancestorsPermitTraversal(_ caller: CallerIdentity) async throws(FilesystemError) -> Bool {
    try await self.core.accessAboveHome(for: caller).mayPass
  }
}

/// The permissions found on the way to a scope, for deciding who may ask about it.
struct DiscoveryPermissionWalk: Sendable {
  let caller: CallerIdentity
  /// Whether everyone may read all directories so far.
  private var othersMayRead = true
  /// The caller's access by the directories so far.
  private var access: PathAccess
  /// Whether the caller may read the last directory, and pass all above it.
  private var callerMayReadLast = false
  /// Whether a readcap gives the caller the key of the last directory.
  private var callerCanDecryptLast: Bool

  /// - Parameters:
  ///   - access: the caller's access by the directories above the first one.
  ///   - holdsKey: whether the caller has the key of one of these directories.
  init(caller: CallerIdentity, access: PathAccess, holdsKey: Bool) {
    self.caller = caller
    self.access = access
    self.callerCanDecryptLast = holdsKey
  }

  /// Whether the rest of the path can still permit the query. Below a closed directory, it cannot for anonymous
  /// callers; other callers may own a file there.
  var mayStillPermit: Bool { self.othersMayRead || self.caller != .anonymous }

  /// Adds the permissions of the next directory on the way.
  mutating func addDirectory(_ record: InodeRecord) {
    let directory: AttributesPart = record.attributes.part
    self.othersMayRead =
      self.othersMayRead && PathAccess.open.permits([.read, .execute], by: directory, for: .anonymous)
    self.callerCanDecryptLast = self.canDecrypt(directory)
    let isReached: Bool = self.access.isOpen || directory.share != nil
    self.callerMayReadLast = isReached && self.access.permits(.read, by: directory, for: self.caller)
    if isReached { self.access = self.access.entering(directory, for: self.caller) }
  }

  /// The reason why a caller may ask.
  enum PermissionGrantee: Hashable, Sendable {
    /// A permission or readcap of the caller's own.
    case own
    /// Everyone may ask, by the directories checked so far.
    case others
  }

  /// Whether the caller may ask about the inode at the end of the path.
  func permission(_ record: InodeRecord) -> PermissionGrantee? {
    let file: AttributesPart = record.attributes.part
    let others: Trust.Permission = file.type == .directory ? [.read, .execute] : .read
    if self.caller != .anonymous, self.canDecrypt(file) || self.access.permits(.read, by: file, for: self.caller) {
      return .own
    }
    return self.othersMayRead && PathAccess.open.permits(others, by: file, for: .anonymous) ? .others : nil
  }

  /// Whether the caller may ask about a missing name in the last directory.
  var permissionForMissing: PermissionGrantee? {
    if self.caller != .anonymous, self.callerCanDecryptLast || self.callerMayReadLast { return .own }
    return self.othersMayRead ? .others : nil
  }

  private func canDecrypt(_ file: AttributesPart) -> Bool {
    self.callerCanDecryptLast && !file.isCutOff || self.access.holdsKey(of: file, self.caller)
  }
}
