// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

// Notes the steps of saves, and passes a file's `Lineage` on as `Continuation` decides. This node's own work, such as a
// drain, changes no lineage.
extension Edit {
  /// Nil for this node's own work.
  var saveStep: Continuation.Step? { self.actingFor.map { .init(caller: $0, origin: self.origin, time: self.time) } }

  /// Call this before removing a name.
  mutating func noteVacated(_ name: PathComponent, in directory: InodeState) async throws(FilesystemError) {
    guard let step = self.saveStep, !name.isInTrash else { return }
    let location: VacatedName.Location = .init(directory: directory.fileID, name: name)
    self.filesystem.savesInProgress.forget(location)
    guard let entry = try await self.entry(name, in: directory), entry.type == .file,
      let draft = self.knownDraft(entry.fileID), let links = draft.currentLinks, let content = draft.currentContent,
      let attributes = draft.currentAttributes
    else { return }
    let vacated: VacatedName = .init(
      location: location, file: entry.fileID, lineage: Lineage(links, attributes, content))
    self.vacatedNames.append(vacated)
    self.filesystem.savesInProgress.note(.init(vacated: vacated, temporaryName: nil, step: step))
  }

  /// Call this after adding a name.
  mutating func updateLineage(of entry: DirectoryEntry, in directory: InodeState) async throws(FilesystemError) {
    guard let step = self.saveStep, let draft = self.knownDraft(entry.fileID) else { return }
    if let vacated = self.vacatedNames.first(where: { $0.file == entry.fileID }) {
      self.filesystem.savesInProgress.forget(vacated.location)
      if entry.name.isInTrash {
        self.filesystem.savesInProgress.note(
          .init(vacated: vacated, temporaryName: nil, step: step, nameInTrash: entry.name))
      } else if vacated.location.directory == directory.fileID {
        self.filesystem.savesInProgress.note(.init(vacated: vacated, temporaryName: entry.name, step: step))
      }
    }
    if let lineage = try await self.newLineage(of: draft, named: entry.name, in: directory) {
      self.setLineage(lineage, of: draft)
    }
  }

  mutating func setLineage(_ lineage: Lineage, of file: RecordDraft) {
    guard var links = file.currentLinks else { return }
    links.lineage = lineage.rawValue
    self.put(file.changing(links, actingFor: self.actingFor))
  }

  /// The save that a file may complete by taking a free name in this request; nil if the name had no other file.
  mutating func save(
    completedBy file: RecordDraft, named name: PathComponent, in directory: InodeState
  ) async throws(FilesystemError) -> (save: SavesInProgress.Save, continuation: Continuation)? {
    guard let step = self.saveStep, let attributes = file.currentAttributes, !attributes.isHeld,
      let save = self.filesystem.savesInProgress.save(at: .init(directory: directory.fileID, name: name)),
      save.vacated.file != file.fileID
    else { return nil }
    if let aside = save.temporaryName, try await self.entry(aside, in: directory)?.fileID != save.vacated.file {
      return nil
    }
    let next: Continuation.NextFile = .init(
      owner: attributes.rules.owner, created: attributes.created, isNew: file.getsFirstName,
      source: self.vacatedNames.first { $0.file == file.fileID }?.location.name)
    return (save, Continuation(of: save, by: next, at: .naming, step))
  }

  /// Nil if the inode keeps its lineage.
  private mutating func newLineage(
    of file: RecordDraft, named name: PathComponent, in directory: InodeState
  ) async throws(FilesystemError) -> Lineage? {
    guard let links = file.currentLinks, let content = file.currentContent, let attributes = file.currentAttributes
    else { return nil }
    if name.isInTrash { return links.count > 1 ? nil : Lineage(at: self.time, content) }
    // A lineage belongs to all names of a file. But some programs save a new file through a hard link.
    guard attributes.type == .file, links.count <= 1 || Continuation.areClose(attributes.created, self.time)
    else { return nil }
    let location: VacatedName.Location = .init(directory: directory.fileID, name: name)
    if let replaced = self.vacatedNames.first(where: { $0.location == location }) { return replaced.lineage }
    if case (let save, .versionsAndLinks)? = try await self.save(completedBy: file, named: name, in: directory) {
      return save.vacated.lineage
    }
    return file.getsFirstName && links.lineage == 0 ? Lineage(at: self.time, content) : nil
  }
}

extension Edit.RecordDraft {
  var getsFirstName: Bool { (self.old?.links.part.count ?? 0) == 0 }
}

/// Identifies a file across saves, which give it new inodes. `LinksPart.lineage` stores it.
struct Lineage: Hashable, Sendable {
  let rawValue: Int64

  /// A lineage that begins at a time, in nanoseconds since 1970 UTC.
  init(at time: Int64, _ content: ContentPart) {
    // The files of one commit have the same time.
    let offset: Int64 = content.stableContentID.prefix(2).reduce(0) { $0 << 8 | Int64($1) }
    self.rawValue = max(time, offset + 1) - offset
  }

  /// The lineage of a file. If its record has none, it begins with this inode.
  init(_ links: LinksPart, _ attributes: AttributesPart, _ content: ContentPart) {
    self.rawValue = links.lineage != 0 ? links.lineage : -Lineage(at: attributes.created, content).rawValue
  }

  init(of file: InodeRecord) { self.init(file.links.part, file.attributes.part, file.content.part) }

  /// Whether this can be the file that had its name at an earlier time.
  ///
  /// - Parameter former: the raw value at that time; 0 if it was not noted.
  func continues(_ former: Int64, at time: Int64) -> Bool {
    guard former != 0 else { return self.rawValue <= time }
    // Each later inode without a lineage may be a save.
    return self.rawValue == former || self.rawValue < 0 && self.rawValue.magnitude > time
  }
}
