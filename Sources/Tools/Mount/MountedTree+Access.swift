// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Support
internal import Trust

// Programs set modes on the assumption that a file's group is that of their user. In the domain, a new file has the
// group of its directory, which can contain every principal. A file that a program has closed to others must be closed
// in the domain at every moment.
extension MountedTree {
  /// The mode with which a file is created. It lacks permissions that only the group gets, unless the directory is
  /// known to have a group other than `/`. They are added later, when the file's group is known.
  ///
  /// - Parameter mode: the final mode.
  func modeUntilGroupKnown(_ mode: FileMode, in directory: FUSENode) -> FileMode {
    let hasGroup = self.state.withLock { state in
      state.nodes.file(directory).map { state.accessListCache.hasGroup($0) } ?? false
    }
    return hasGroup ? mode : mode.withoutGroupOnlyPermissions
  }

  /// Whether a file may have been created by the call that opened it.
  func isProbablyNew(_ info: FileInfo, _ creation: FileCreation) -> Bool {
    info.size == 0 && info.mode == creation.mode && info.linkCount == 1
      && self.options.ownership.isOwnedByProfile(info)
  }

  /// Sets the mode of a new file, and the group and access list of a former version with its name.
  func finishCreation(_ made: FileInfo, mode: FileMode, at place: EntryName) async throws -> FileInfo {
    var info = made
    info.mode = mode.withoutGroupOnlyPermissions
    var changes = info.changes(toMode: mode)
    info.mode = mode
    info.group = changes.group ?? info.group
    if made.mode == mode { changes.mode = nil }
    if info.type == .file, let former = self.state.withLock({ $0.accessListCache.takeFormerFile(place, at: .now) }),
      let inherited = InheritedAccess(from: former, .groupAndAccessList).changes(for: info)
    {
      changes.group = inherited.group ?? changes.group
      changes.access = inherited.access
    }
    guard changes != AttributeChanges() else { return made }
    return try await self.tree.setAttributes(try self.path(of: place), changes)
  }

  /// Calls `body`, which gives a file a name. Before that, the file gets the group and access list of a former version
  /// with that name. If this or `body` fails, the file gets its own ones back.
  func inheritingFormerAccess<Result>(
    _ node: FUSENode?, at place: EntryName, _ body: () async throws -> Result
  ) async throws -> Result {
    guard let former = self.state.withLock({ $0.accessListCache.takeFormerFile(place, at: .now) }) else {
      return try await body()
    }
    do {
      // Only the owner may change the group and the access list.
      guard let node, case let info = try await self.describe(node), info.type == .file,
        self.options.ownership.isOwnedByProfile(info)
      else { return try await body() }
      return try await InheritedAccess(from: former, .groupAndAccessList)
        .apply(to: info, with: { _ = try await self.setAttributes(node, $0) }, before: body)
    } catch {
      // The program may try again, or copy the file instead.
      self.state.withLock { $0.accessListCache.addFormerFile(former, at: place, now: .now) }
      throw error
    }
  }

  /// The file that the kernel knows by this name.
  func file(at place: EntryName) -> FileID? {
    self.state.withLock { state in state.nodes.node(at: place).flatMap { state.nodes.file($0) } }
  }

  /// Notes that a file has lost a name, so that a new file with this name can get its group and access list.
  func rememberAccessForReplacement(_ place: EntryName, of file: FileID?) {
    guard let file else { return }
    self.state.withLock { $0.accessListCache.recordNameRemoval(place, of: file, at: .now) }
  }
}
