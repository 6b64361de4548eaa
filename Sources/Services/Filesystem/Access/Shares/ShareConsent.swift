// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// The rules for renames and hard links that enter or leave a share. They never refuse the root directory's owner.
enum ShareConsent {
  /// Requires that the edit's caller may move an entry, by the rules of shares and keys. The caller must apply the
  /// result.
  ///
  /// - Throws: `moreReaders` in preference to `shareRefused`, because clients can then copy.
  static func requireMovable(
    _ entry: DirectoryEntry, _ rename: Rename, _ scan: ConsentScan, _ edit: inout Edit
  ) async throws(FilesystemError) -> CrossingEffect {
    let effect: Result<CrossingEffect, FilesystemError>
    do throws(FilesystemError) { effect = .success(try await Self.effect(of: entry, rename, scan, &edit)) } catch {
      guard case .shareRefused = error else { throw error }
      effect = .failure(error)
    }
    try await KeyReaders.requireNoMoreReaders(
      of: entry.fileID, from: rename.sourceAncestors, to: rename.targetAncestors, rename.sourceAccess,
      isAccepted: rename.acceptsReaders, besides: try? effect.get().readers, &edit)
    return try effect.get()
  }

  private static func effect(
    of entry: DirectoryEntry, _ rename: Rename, _ scan: ConsentScan, _ edit: inout Edit
  ) async throws(FilesystemError) -> CrossingEffect {
    guard rename.from.fileID != rename.to.fileID else { return CrossingEffect() }
    let owner: TreePath = try await edit.attributes(of: entry.fileID).rules.owner
    let hasOtherNames: Bool = try await edit.draft(entry.fileID).currentLinks?.count ?? 0 > 1
    guard entry.type == .directory || hasOtherNames || owner != edit.caller.path else {
      return CrossingEffect(readers: rename.targetAccess.share)
    }
    guard
      let crossing = try await ShareCrossing.between(
        rename.sourceAncestors, rename.targetAncestors, isBinding: true, &edit)
    else { return CrossingEffect() }
    // The share may be newer than the lookup that checked the caller's rights.
    let source: Share? = await StandIn(edit.filesystem, for: edit.caller).applied(to: crossing.from)
    guard let caller = edit.caller.path, source?.hasWriter(caller) != false else { throw .permissionDenied }
    var effect: CrossingEffect
    if entry.type == .directory {
      let directory: InodeState = try await edit.filesystem.state(of: entry)
      effect = try await scan.require(crossing, of: directory, named: entry.name, rename.sourceAccess, &edit)
    } else {
      effect = try await Self.require(crossing, of: entry, owner, hasOtherNames: hasOtherNames, &edit)
    }
    try await effect.findReceiver(of: crossing, on: rename.targetAncestors, &edit)
    return effect
  }

  /// Scans the directories that a rename moves before it blocks any queue. The rename itself reports refusals.
  static func prepare(_ rename: Rename, _ scan: ConsentScan, for caller: CallerIdentity, in core: Filesystem) async {
    guard rename.sourceAccess.share != nil || rename.targetAccess.share != nil else { return }
    try? await core.reading(rename.from, as: caller) { edit throws(FilesystemError) in
      try await edit.openDirectory(rename.to)
      try edit.requirePermission([.write, .execute], in: rename.from, rename.sourceAccess)
      try edit.requirePermission([.write, .execute], in: rename.to, rename.targetAccess)
      for side in rename.exchanges ? [rename, rename.reversed] : [rename] {
        if let entry = try await edit.entry(side.fromName, in: side.from) {
          _ = try await Self.effect(of: entry, side, scan, &edit)
        }
      }
    }
  }

  /// Requires that the edit's caller may give a file another name.
  ///
  /// - Returns: the effect that the caller must apply if it adds the name.
  /// - Throws: `shareRefused`.
  @discardableResult
  static func requireLinkable(
    _ entry: DirectoryEntry, from source: [FileID], to target: [FileID], _ edit: inout Edit
  ) async throws(FilesystemError) -> CrossingEffect {
    // The file may have been moved into or out of a share since its path was resolved.
    if let parent = source.last, parent.generation == entry.fileID.generation,
      let parents = try await edit.draft(entry.fileID).currentLinks?.parents, !parents.isEmpty,
      !parents.contains(parent)
    {
      throw .contended
    }
    let owner: TreePath = try await edit.attributes(of: entry.fileID).rules.owner
    let isBinding: Bool = try await Self.bindsLink(from: source, to: target, by: edit.caller, edit.filesystem)
    if isBinding, let parent = source.last, parent.generation == entry.fileID.generation {
      // A `ConsentScan` has conditions only on directories. The new version makes it see the file's new name.
      var draft = try await edit.draft(parent)
      guard let attributes = draft.currentAttributes else { throw .contended }
      draft.change(attributes, at: attributes.changed, actingFor: edit.actingFor)
      edit.put(draft)
    }
    guard let crossing = try await ShareCrossing.between(source, target, isBinding: isBinding, &edit) else {
      return CrossingEffect()
    }
    return try await Self.require(crossing, of: entry, owner, hasOtherNames: true, &edit)
  }

  /// Whether a new hard link must conflict with concurrent changes of the directories in which its two paths differ.
  static func bindsLink(
    from source: [FileID], to target: [FileID], by caller: CallerIdentity, _ core: Filesystem
  ) async throws(FilesystemError) -> Bool {
    guard source != target else { return false }
    return try await !core.ownsRootDirectory(caller)
  }

  private static func require(
    _ crossing: ShareCrossing, of entry: DirectoryEntry, _ owner: TreePath, hasOtherNames: Bool, _ edit: inout Edit
  ) async throws(FilesystemError) -> CrossingEffect {
    guard let caller = edit.caller.path else { throw .permissionDenied }
    if try await !edit.filesystem.ownsRootDirectory(edit.caller) {
      let file: String = (TrashName(of: entry)?.original ?? entry.name).description
      if crossing.needsConsent(by: caller), owner != caller { throw .shareRefused(.consent(file: file, owner: owner)) }
      if hasOtherNames, !crossing.allowsOtherNames(by: caller) { throw .shareRefused(.otherNames(file: file)) }
    }
    guard crossing.to == nil, owner != caller else { return CrossingEffect(readers: crossing.to) }
    // Under a name outside shares, the owner's rights count already, and the caller must not take them away.
    let parents: [FileID] = try await edit.draft(entry.fileID).currentLinks?.parents ?? []
    for parent in Set(parents).sorted() where parents.count > 1 {
      if try await Self.isUnshared(parent, &edit) { return CrossingEffect() }
    }
    return CrossingEffect(newOwner: caller)
  }

  /// Whether a directory is known to lie outside all shares.
  private static func isUnshared(_ directory: FileID, _ edit: inout Edit) async throws(FilesystemError) -> Bool {
    var way: [FileID] = [directory]
    while let last = way.last, last != edit.filesystem.home.fileID {
      guard way.count <= SectorLimits.ancestorsMax,
        let parent = try await edit.originalRecord(last)?.links.part.parents.first
      else { return false }
      way.append(parent)
    }
    return try await ShareCrossing.innermostShare(on: way.reversed(), binding: nil, &edit) == nil
  }
}
