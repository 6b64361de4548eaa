// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// Gives the next version of a file the access rules of the former one, because WebDAV clients set no modes.
struct ProgramSaves: Sendable {
  let client: Client
  let names: NameLookup
  /// Nil for the page: a person who removes a file there is not saving it.
  let formerFiles: FormerFiles?

  /// - Parameter write: writes the file with the given mode, which permits no more than the inherited rules.
  func write(
    at path: WebPath, over present: FileInfo?, _ write: (FileMode) async throws -> FileInfo
  ) async throws -> FileInfo {
    // The mode counts only if the file is removed meanwhile. Then the new one must not be more open.
    if let present { return try await write(present.initialCopyMode) }
    return try await self.withFormerVersion(of: .file, at: path, nil) { inherited in
      guard let access = inherited == nil ? try await self.access(ofTemporary: path) : inherited else {
        return try await write(0o644)
      }
      let info: FileInfo = try await write(access.former.initialCopyMode)
      guard let changes = access.changes(completing: info) else { return info }
      return try await self.client.setAttributes(path.text, changes)
    }
  }

  func move(
    _ info: FileInfo, from source: WebPath, to path: WebPath, over present: FileInfo?,
    _ move: () async throws -> FileInfo
  ) async throws -> FileInfo {
    try await self.withFormerVersion(of: info.type, at: path, present) { access in
      guard let access else { return try await move() }
      return try await access.apply(to: info, with: { try await self.set($0, at: source) }, before: move)
    }
  }

  func copy(_ info: FileInfo, to path: WebPath, over present: FileInfo?, _ copy: () async throws -> Void) async throws {
    try await self.withFormerVersion(of: info.type, at: path, present) { access in
      try await copy()
      if let changes = access?.changes(for: info) { try await self.set(changes, at: path) }
    }
  }

  /// Closes the folder in which macOS writes the next version of a private package, which is a folder itself.
  func mode(ofNewDirectory path: WebPath) async throws -> FileMode {
    guard let document = path.macOSDocument,
      let info = try await self.client.statIfExists(self.names.stored(document), followsLink: false),
      info.type == .directory, info.initialCopyMode.rawValue & 0o005 != 0o005
    else { return 0o755 }
    return 0o700
  }

  /// Passes nil for a file that replaces a present one, because the domain handles that.
  private func withFormerVersion<Result>(
    of type: FileType, at path: WebPath, _ present: FileInfo?, _ body: (InheritedAccess?) async throws -> Result
  ) async throws -> Result {
    guard present == nil || type == .directory else { return try await body(nil) }
    var found: FileInfo? = present ?? self.formerFiles?.take(path)
    if found == nil { found = try await self.aside(of: path)?.info }
    guard let former = found, former.type == type else { return try await body(nil) }
    do {
      let result: Result = try await body(InheritedAccess(from: self.listingOwner(of: former), .all))
      self.formerFiles?.forgetAside(of: path)
      return result
    } catch {
      // The client may try again.
      self.formerFiles?.add(former, at: path)
      throw error
    }
  }

  /// The former version of a path, if it still lies where a program has put it.
  func aside(of path: WebPath) async throws -> FormerFiles.Aside? {
    guard var aside = self.formerFiles?.aside(of: path),
      let info = try await self.client.statIfExists(aside.path, followsLink: false), info.id == aside.info.id
    else { return nil }
    aside.info = info
    return aside
  }

  private func access(ofTemporary path: WebPath) async throws -> InheritedAccess? {
    let folder: WebPath = path.parent ?? .root
    let temporary: WebPath = folder.macOSDocument == nil ? path : folder
    guard self.formerFiles != nil, let name = temporary.name, let parent = temporary.parent else { return nil }
    return try await InheritedAccess.forTemporaryFile(named: name) { original in
      do {
        let stored: WebPath = try await self.names.stored(parent.appending(original))
        return self.listingOwner(of: try await self.client.stat(stored.text, followsLink: false))
      } catch let error where LookupFailure(error) != .unknown {
        return nil
      }
    }
  }

  /// Adds the owner to the access list of a file that a grantee saves, because the next version is the grantee's.
  private func listingOwner(of former: FileInfo) -> FileInfo {
    guard former.sharePermission == nil, !former.access.isEmpty, former.owner != self.client.profile.person else {
      return former
    }
    var listed: FileInfo = former
    listed.access.removeAll { !$0.isGroup && $0.path.utf8.elementsEqual(former.owner.utf8) }
    listed.access.append(.init(path: former.owner, isGroup: false, permission: UInt8(former.mode.rawValue >> 6 & 7)))
    return listed
  }

  private func set(_ changes: AttributeChanges, at path: WebPath) async throws {
    do {
      try await self.client.setAttributes(path.text, changes, followsLink: false)
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      // A file of another principal keeps its own access rules.
    }
  }
}
