// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// The rules for renames and hard links that enter or leave a share. They do not bind the owner of the root directory.
enum ShareConsent {
  /// Requires that the edit's caller may move an entry.
  ///
  /// - Throws: `shareRefused`.
  static func requireMovable(
    _ entry: DirectoryEntry, _ rename: Rename, _ scan: ConsentScan, _ edit: inout Edit
  ) async throws(FilesystemError) {
    guard rename.from.fileID != rename.to.fileID else { return }
    let owner: TreePath = try await edit.attributes(of: entry.fileID).rules.owner
    let hasOtherNames: Bool = try await edit.draft(entry.fileID).currentLinks?.count ?? 0 > 1
    guard entry.type == .directory || hasOtherNames || owner != edit.caller.path,
      let crossing = try await ShareCrossing.between(
        rename.sourceAncestors, rename.targetAncestors, isBinding: true, &edit)
    else { return }
    guard entry.type == .directory else {
      return try await Self.require(crossing, of: entry.name, owner, hasOtherNames: hasOtherNames, edit)
    }
    let directory: InodeState = try await edit.filesystem.state(of: entry)
    try await scan.require(crossing, of: directory, named: entry.name, rename.sourceAccess, &edit)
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
          try await Self.requireMovable(entry, side, scan, &edit)
        }
      }
    }
  }

  /// Requires that the edit's caller may give a file another name.
  ///
  /// - Throws: `shareRefused`.
  static func requireLinkable(
    _ entry: DirectoryEntry, from source: [FileID], to target: [FileID], _ edit: inout Edit
  ) async throws(FilesystemError) {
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
    guard let crossing = try await ShareCrossing.between(source, target, isBinding: isBinding, &edit) else { return }
    try await Self.require(crossing, of: entry.name, owner, hasOtherNames: true, edit)
  }

  /// Whether a new hard link must conflict with concurrent changes of the directories in which its two paths differ.
  static func bindsLink(
    from source: [FileID], to target: [FileID], by caller: CallerIdentity, _ core: Filesystem
  ) async throws(FilesystemError) -> Bool {
    guard source != target, core.member.map({ $0.formatLevel >= .shares }) ?? true else { return false }
    return try await !core.ownsRootDirectory(caller)
  }

  private static func require(
    _ crossing: ShareCrossing, of name: PathComponent, _ owner: TreePath, hasOtherNames: Bool, _ edit: Edit
  ) async throws(FilesystemError) {
    guard let caller = edit.caller.path else { throw .permissionDenied }
    if try await edit.filesystem.ownsRootDirectory(edit.caller) { return }
    let file: String = (TrashName(name)?.original ?? name).description
    if crossing.needsConsent, owner != caller { throw .shareRefused(.consent(file: file, owner: owner)) }
    if hasOtherNames, !crossing.allowsOtherNames(by: caller) { throw .shareRefused(.otherNames(file: file)) }
  }
}
