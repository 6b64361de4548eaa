// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

// Passes a file's `Lineage` on in a save. One request replaces the file; or an editor renames it aside and writes it
// again; or it writes a new file, removes the old one and renames the new one. This process's own work, such as a
// drain, changes no lineage.
extension Edit {
  /// Call this before removing a name.
  mutating func noteVacated(_ name: PathComponent, in directory: InodeState) async throws(FilesystemError) {
    guard let caller = self.actingFor, !name.isInTrash else { return }
    let location: VacatedName.Location = .init(directory: directory.fileID, name: name)
    self.filesystem.savesInProgress.forget(location)
    guard let entry = try await self.entry(name, in: directory), entry.type == .file,
      let draft = self.knownDraft(entry.fileID), let links = draft.currentLinks, let content = draft.currentContent,
      let attributes = draft.currentAttributes
    else { return }
    let vacated: VacatedName = .init(
      location: location, file: entry.fileID, lineage: Lineage(links, attributes, content))
    self.vacatedNames.append(vacated)
    self.filesystem.savesInProgress.note(.init(vacated: vacated, temporaryName: nil, caller: caller, time: self.time))
  }

  /// Call this after adding a name.
  mutating func updateLineage(of entry: DirectoryEntry, in directory: InodeState) async throws(FilesystemError) {
    guard let caller = self.actingFor, let draft = self.knownDraft(entry.fileID), var links = draft.currentLinks
    else { return }
    if let vacated = self.vacatedNames.first(where: { $0.file == entry.fileID }) {
      self.filesystem.savesInProgress.forget(vacated.location)
      if entry.name.isInTrash {
        self.filesystem.savesInProgress.note(
          .init(vacated: vacated, temporaryName: nil, caller: caller, time: self.time, nameInTrash: entry.name))
      } else if vacated.location.directory == directory.fileID {
        self.filesystem.savesInProgress.note(
          .init(vacated: vacated, temporaryName: entry.name, caller: caller, time: self.time))
      }
    }
    guard let lineage = try await self.newLineage(of: draft, named: entry.name, in: directory) else { return }
    links.lineage = lineage.rawValue
    self.put(draft.changing(links, actingFor: caller))
  }

  /// Nil if the inode keeps its lineage.
  private mutating func newLineage(
    of file: RecordDraft, named name: PathComponent, in directory: InodeState
  ) async throws(FilesystemError) -> Lineage? {
    guard let links = file.currentLinks, let content = file.currentContent, let attributes = file.currentAttributes
    else { return nil }
    if name.isInTrash { return links.count > 1 ? nil : Lineage(at: self.time, content) }
    // A lineage belongs to all names of a file. But some programs save a new file through a hard link.
    guard attributes.type == .file, links.count <= 1 || EditorSave.areClose(attributes.created, self.time)
    else { return nil }
    let location: VacatedName.Location = .init(directory: directory.fileID, name: name)
    if let replaced = self.vacatedNames.first(where: { $0.location == location }) { return replaced.lineage }
    let isNew: Bool = (file.old?.links.part.count ?? 0) == 0
    // A long upload counts from its beginning.
    let times: [Int64] = isNew ? [self.time, attributes.created] : [self.time]
    if let save = self.filesystem.savesInProgress.save(at: location), save.caller == self.actingFor,
      times.contains(where: { EditorSave.areClose(save.time, $0) })
    {
      if let aside = save.temporaryName {
        if try await self.entry(aside, in: directory)?.fileID == save.vacated.file { return save.vacated.lineage }
      } else if !isNew, file.fileID != save.vacated.file, attributes.rules.owner == save.caller,
        attributes.created <= save.time, let source = self.vacatedNames.first(where: { $0.file == file.fileID }),
        EditorSave.isWorkingName(source.location.name.description, of: name.description),
        EditorSave.areClose(attributes.created, save.time)
          || EditorSave.originalNames(ofTemporary: source.location.name.description).contains(name.description)
      {
        return save.vacated.lineage
      }
    }
    return isNew && links.lineage == 0 ? Lineage(at: self.time, content) : nil
  }
}
