// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support
internal import Trees
internal import Trust

/// Gives the next version of a file the access rules of the former one, because WebDAV clients set no modes.
struct ProgramSaves: Sendable {
  let client: Client
  let names: NameLookup
  /// Nil for the page: a person who removes a file there is not saving it.
  let formerFiles: FormerFiles?

  private static let newFileMode: FileMode = 0o644

  /// - Parameter write: writes the file with the given mode, which permits no more than the inherited rules.
  func write(
    at path: WebPath, over present: FileInfo?, _ write: (FileMode) async throws -> FileInfo
  ) async throws -> FileInfo {
    // The mode counts only if the file is removed meanwhile. Then the new one must not be more open.
    if let present {
      let info: FileInfo = try await write(present.initialCopyMode)
      if self.isDraft(present, at: path) { self.formerFiles?.addDraft(info) }
      return info
    }
    return try await self.withFormerVersion(of: .file, at: path, nil) { inherited in
      guard let access = inherited == nil ? try await self.access(ofTemporary: path) : inherited else {
        guard let formerFiles = self.formerFiles, try await OfficeDraft.mayBePrivate(path, self.client) else {
          return try await write(Self.newFileMode)
        }
        let draft: FileInfo = try await write(0o600)
        formerFiles.addDraft(draft)
        return draft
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
    if self.isDraft(info, at: source) {
      return try await self.moveDraft(info, from: source, to: path, over: present, move)
    }
    if let present, present.type == .file, present.size == 0, self.isDraft(present, at: path) {
      // Windows reserves the name for the former version with an empty file, whose mode the document would inherit.
      try await self.set(AttributeChanges(mode: Self.newFileMode), at: path)
    }
    return try await self.withFormerVersion(of: info.type, at: path, present) { access in
      guard let access else { return try await move() }
      return try await access.apply(to: info, with: { try await self.set($0, at: source) }, before: move)
    }
  }

  /// Call this before removing or renaming a file.
  func prepareToVacate(_ path: WebPath, by info: FileInfo) async {
    // Office reuses the names of its drafts and backups for other documents.
    guard !self.isDraft(info, at: path), !KnownNames.name(path.name ?? "", is: .numbered) else { return }
    await self.formerFiles?.interrupted?.begin(info, at: path)
  }

  /// Gives a draft the rules of its document, or those of a new file.
  private func moveDraft(
    _ info: FileInfo, from source: WebPath, to path: WebPath, over present: FileInfo?,
    _ move: () async throws -> FileInfo
  ) async throws -> FileInfo {
    if KnownNames.name(path.name ?? "", is: .draft) { return try await move() }
    return try await self.withFormerVersion(of: info.type, at: path, present) { vacated in
      var access: InheritedAccess? = vacated
      // The domain would take the draft for a file that was closed on purpose.
      if let present, present.type == info.type { access = InheritedAccess(from: self.listingOwner(of: present), .all) }
      if let changes = access?.changes(completing: info) { try await self.set(changes, at: source) }
      // Even if the answer is lost, a later rename must not open the document.
      self.formerFiles?.forgetDraft(info)
      let moved: FileInfo = try await move()
      guard access == nil, present == nil, info.type == .file else { return moved }
      return try await self.client.setAttributes(path.text, AttributeChanges(mode: Self.newFileMode))
    }
  }

  /// False for a file that has got its name in another way, such as on the page.
  private func isDraft(_ info: FileInfo, at path: WebPath) -> Bool {
    self.formerFiles?.isDraft(info) == true && (info.type == .directory || KnownNames.name(path.name ?? "", is: .draft))
  }

  func copy(_ info: FileInfo, to path: WebPath, over present: FileInfo?, _ copy: () async throws -> Void) async throws {
    try await self.withFormerVersion(of: info.type, at: path, present) { access in
      try await copy()
      if let changes = access?.changes(for: info) { try await self.set(changes, at: path) }
    }
  }

  /// Closes the folders in which macOS writes the next version of a private package, which is a folder itself.
  func makeDirectory(_ path: WebPath) async throws -> FileInfo {
    let enclosing: WebPath? = path.parent?.macOSDocument
    guard let document = path.macOSDocument ?? (enclosing?.name == path.name ? enclosing : nil),
      let info = try await self.client.statIfExists(self.names.stored(document), followsLink: false),
      info.type == .directory
    else { return try await self.client.makeDirectory(path.text) }
    // The save cannot succeed, and the people of a surrounding share could read its draft.
    if info.share?.isAutomatic == false { throw PathFailure(path: document.text, error: ChangeError.endsShare) }
    if info.initialCopyMode.rawValue & 0o005 == 0o005 { return try await self.client.makeDirectory(path.text) }
    let draft: FileInfo = try await self.client.makeDirectory(path.text, mode: 0o700)
    self.formerFiles?.addDraft(draft)
    return draft
  }

  /// Passes nil for a file that replaces a present one, because the domain handles that.
  private func withFormerVersion<Result>(
    of type: FileType, at path: WebPath, _ present: FileInfo?, _ body: (InheritedAccess?) async throws -> Result
  ) async throws -> Result {
    guard present == nil || type == .directory else { return try await body(nil) }
    var found: FileInfo? = present ?? self.formerFiles?.take(path)
    if found == nil { found = try await self.aside(of: path)?.inheritedRules }
    if found == nil, type == .file, let noted = await self.formerFiles?.interrupted?.formerVersion(of: path) {
      // The rules of a document may have changed since its temporary file last had this name.
      found = try await self.access(ofTemporary: path)?.former ?? noted
    }
    guard let former = found, former.type == type else { return try await body(nil) }
    do {
      let result: Result = try await body(InheritedAccess(from: self.listingOwner(of: former), .all))
      await self.formerFiles?.endSave(at: path)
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
        var info: FileInfo? = try await self.client.statIfExists(stored, followsLink: false)
        if info == nil { info = try await self.aside(of: stored)?.inheritedRules }
        if info == nil { info = await self.formerFiles?.interrupted?.formerVersion(of: stored) }
        return info.map { self.listingOwner(of: $0) }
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

/// Office writes the next version of a document under a random name, which does not tell the document.
enum OfficeDraft {
  /// Whether a new file may be the next version of a document that not everyone may read.
  static func mayBePrivate(_ path: WebPath, _ client: Client) async throws -> Bool {
    guard KnownNames.name(path.name ?? "", is: .draft), let folder = path.parent?.text else { return false }
    do {
      // Names are cheaper to list, which matters in a folder with thousands of numbered files.
      guard try await client.stat(folder).sharePermission == nil,
        try await client.list(folder).contains(where: { Self.isDocument($0) })
      else { return false }
      for try await entry in client.list(folder, includesInfo: true) where self.isDocument(entry) {
        guard let info = entry.info, info.initialCopyMode.rawValue & 0o004 != 0 else { return true }
      }
      return false
    } catch let error where LookupFailure(error) == .closed {
      return true
    }
  }

  private static func isDocument(_ entry: DirectoryEntry) -> Bool {
    entry.type == .file && KnownNames.name(entry.name, is: .document)
  }
}
