// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Trust

/// Sets and clears the two marks of an item in the trash: its ``KeptNote``, and the flag that freezes it.
enum KeptMarks {
  /// Marks an item. Leaves an existing note as it is.
  ///
  /// - Parameters:
  ///   - former: the entry's previous name. If that was in the trash, too, its note continues.
  ///   - way: the directories from the home to the item's parent.
  static func set(
    on item: DirectoryEntry, formerly former: PathComponent, below way: [InodeRecord], mayBeThinned: Bool = false,
    _ edit: inout Edit
  ) async throws(FilesystemError) {
    guard let name = TrashName(item.name) else { return }
    let hasOtherNames: Bool = try await edit.draft(item.fileID).currentLinks?.count != 1
    if !hasOtherNames { try await edit.setFrozen(true, of: item.fileID) }
    guard item.key != nil, var values = try await edit.extendedAttributes(of: item) else { return }
    let attributes: AttributesPart = try await edit.attributes(of: item.fileID)
    let earlier: KeptNote? = TrashName(former).flatMap { KeptNote(of: $0, attributes, values) }
    if earlier?.number == name.uniqueNumber { return }
    if !former.isInTrash, !hasOtherNames { values.hold = nil }
    let above: [InodeRecord] = edit.filesystem.ancestors.ancestorRecords?.reversed() ?? []
    var note: KeptNote =
      earlier
      ?? KeptNote(name.uniqueNumber, for: attributes, below: (above + way).map(\.attributes.part), by: edit.caller)
    (note.number, note.hadOtherNames, note.mayBeThinned) = (name.uniqueNumber, hasOtherNames, mayBeThinned)
    // Across clusters, the note is stored even if the rename fails. So the earlier one must stay.
    let others: [KeptNote] =
      hasOtherNames ? Array(values.keptNotes.suffix(KeptNote.countMax - 1)) : [earlier].compactMap(\.self)
    for note in [note, note.limited(to: [attributes.rules.owner, edit.caller.path].compactMap(\.self))] {
      values.keptNotes = others + [note]
      do throws(FilesystemError) { return try await edit.setExtendedAttributes(values, of: item) } catch {
        guard case .limitReached = error else { throw error }
      }
    }
  }

  /// Removes the marks of an item that leaves the trash.
  static func clear(on item: DirectoryEntry, in directory: InodeState, _ edit: inout Edit) async throws(FilesystemError)
  {
    try await edit.setFrozen(false, of: item.fileID)
    // An inode in another cluster would lose its note even if the directory's commit fails.
    guard item.fileID.generation == directory.fileID.generation, let name = TrashName(item.name),
      var values = try await edit.extendedAttributes(of: item), !values.keptNotes.isEmpty || values.hold != nil
    else { return }
    let hasOtherNames: Bool = try await edit.draft(item.fileID).currentLinks?.count != 1
    // A full list shows that other names may have lost their notes.
    if hasOtherNames, values.keptNotes.count == KeptNote.countMax { return }
    values.keptNotes.removeAll { !hasOtherNames || $0.number == name.uniqueNumber }
    if values.keptNotes.isEmpty { values.hold = nil }
    try await edit.setExtendedAttributes(values, of: item)
  }
}
