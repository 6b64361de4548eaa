// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// The rules for a file that a rename takes out of the trash. Restoring opens no content to more readers.
enum Restoration {
  /// Checks the caller's access, and gives the item the rules and keys that it has after the rename.
  ///
  /// - Parameter item: gets a mark if a principal loses its key.
  /// - Returns: whether the item counts as a version, not as a removed file.
  static func prepare(
    _ item: inout DirectoryEntry, at place: ResolvedPath, _ rename: Rename, _ edit: inout Edit
  ) async throws(FilesystemError) -> Bool {
    try await KeptMarks.clear(on: item, in: rename.from, &edit)
    guard item.type == .file, let name = TrashName(of: item) else { return false }
    var standing = try await TrashStanding.requireAccess(to: item, at: place, in: rename.from, &edit)
    let present = try await edit.entry(name.original, in: rename.from).flatMap { $0.type == .file ? $0 : nil }
    let replaced = rename.from.fileID == rename.to.fileID && rename.toName == name.original && !rename.noReplace
    if standing != .removed || replaced && present != nil { try await edit.requireReadable(item.fileID, at: place) }
    let own = try await edit.attributes(of: item.fileID)
    let takesOwner = replaced && standing == present.map { .version(of: $0) }
    if standing == .removed, name.kind == nil, replaced, let present {
      // The item has no kind, and the caller treats it as a version.
      try await edit.requireReadable(present.fileID, at: place)
      standing = .version(of: present)
    }
    switch standing {
    case .removed: return false
    case .stayedBehind: try await Self.setAccess(of: &item, own.rules.forOwnerAlone, [], &edit)
    case .version(let entry):
      _ = try await edit.requireUnchanged(entry.fileID)
      let file = try await edit.attributes(of: entry.fileID)
      if place.access.share != nil {
        // The item gets the grants that count for both inodes.
        let present: AttributesPart = OwnerChange.transfer(place.access.effective(file), to: own.rules.owner)
        let former: AttributesPart = place.access.effective(own)
        var rules = present.rules.limited(toReadersOf: former.rules)
        (rules.owner, rules.mode) = (own.rules.owner, file.rules.mode.withoutEffectiveSetID)
        var next: AttributesPart = own
        (next.rules, next.readcaps) = (rules, present.readcaps.filter { former.isReadable(by: $0.principal) })
        // Restoring in place is a save. A file with another name must keep its owner.
        if takesOwner, let writer = edit.caller.path, try await edit.draft(item.fileID).currentLinks?.count == 1 {
          next = OwnerChange.transfer(next, to: writer)
        }
        try await Self.setAccess(of: &item, next.rules, next.readcaps, &edit)
        return true
      }
      var rules = file.rules
      if rules.owner != own.rules.owner {
        // The file has changed hands. In place, it must keep its owner, and that owner must not gain any content.
        let maySave = rules.permits(.write, caller: edit.caller) && own.isReadable(by: rules.owner)
        guard !takesOwner || maySave || rules.owner == edit.caller.path else { throw .permissionDenied }
        if !takesOwner { rules.owner = own.rules.owner }
        rules.mode = rules.mode.withoutEffectiveSetID
      }
      try await Self.setAccess(
        of: &item, rules.limited(toReadersOf: own.rules), file.readcaps.filter { own.isReadable(by: $0.principal) },
        &edit)
    }
    return true
  }

  /// - Parameter readcaps: readcaps of any file. Their holders get the key of the item, and all others lose it.
  private static func setAccess(
    of item: inout DirectoryEntry, _ rules: AccessRules, _ readcaps: [Readcap], _ edit: inout Edit
  ) async throws(FilesystemError) {
    let own = try await edit.attributes(of: item.fileID)
    let holders = Set(readcaps.map(\.principal))
    let losesHolders = own.readcaps.contains { !holders.contains($0.principal) }
    // An inode with another name is also a present file. It gains nothing, and only its owner can close it.
    let isShared = try await edit.draft(item.fileID).currentLinks?.count != 1
    let rules = isShared ? own.rules.limited(toReadersOf: rules) : rules
    if rules != own.rules || losesHolders {
      guard !isShared || own.rules.owner == edit.caller.path else { throw .permissionDenied }
      try await edit.changeAttributes(of: item.fileID) { attributes in
        attributes.rules = rules
        attributes.readcaps.removeAll { !holders.contains($0.principal) }
      }
    }
    if losesHolders { item.isMarkedCompromised = true }
    if !isShared { try await ReadcapChanges.shareKey(of: item, withHoldersOf: readcaps, &edit) }
  }
}
