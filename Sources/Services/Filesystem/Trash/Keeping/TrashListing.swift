// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Describes the entries of a directory's trash that a caller may see.
struct TrashListing: Sendable {
  private let core: Filesystem
  private let directory: InodeState
  private let record: InodeRecord
  private let place: ResolvedPath
  private let caller: CallerIdentity
  private let keptSeconds: UInt32?

  /// - Throws: `permissionDenied` unless the caller may change the directory.
  init(
    _ trash: Trash, of directory: InodeState, _ record: InodeRecord, at place: ResolvedPath, for caller: CallerIdentity
  ) async throws(FilesystemError) {
    guard place.access.permitsEntering(record.attributes.part, with: .write, for: caller) else {
      throw .permissionDenied
    }
    self.keptSeconds = try await trash.retentionSeconds(at: place)
    self.core = trash.filesystem
    self.directory = directory
    self.record = record
    self.place = place
    self.caller = caller
  }

  /// Reads the records of one batch of entries, and returns the visible items by their names.
  ///
  /// - Parameter withInfo: whether to verify the records, and to find items that were changed.
  func read(_ entries: [DirectoryEntry], withInfo: Bool) async throws(FilesystemError)
    -> (batch: EntryBatch, items: [PathComponent: TrashItem])
  {
    let kept: KeptAccess = KeptAccess(self.core, for: self.caller)
    let rights: RemovalRights = RemovalRights(filesystem: self.core)
    let access: PathAccess = self.place.access.entering(self.record.attributes.part, for: self.caller)
    return try await self.core.reading(self.directory, as: self.caller) { edit throws(FilesystemError) in
      let batch: EntryBatch = await EntryBatch(reading: entries, of: self.record, verifies: withInfo, in: self.core)
      edit.adoptRecords(of: batch)
      await self.readPresentFiles(of: entries, &edit)
      var standings: TrashStandings = TrashStandings(in: self.directory)
      var items: [PathComponent: TrashItem] = [:]
      for read in batch.items {
        let entry: DirectoryEntry = read.entry
        // Items that are being deleted cannot be restored.
        guard let name = TrashName(of: entry), !name.isCondemned,
          try await rights.mayRemove(entry, with: read.record, in: self.record, self.place.access, self.caller)
        else { continue }
        guard try await kept.isOpen(entry, in: self.directory, access, &edit) else { continue }
        let hold: TrashRule? = try? await edit.extendedAttributes(of: entry)?.hold
        var item: TrashItem = TrashItem(name, under: self.keptSeconds, hold: hold)
        if case .version(let file) = try await standings.standing(of: entry, &edit) { item.versionOf = file.name }
        if withInfo, entry.type == .file, let stored = try? await edit.originalRecord(entry.fileID) {
          item.noteChanges(of: stored)
        }
        items[entry.name] = item
      }
      return (batch, items)
    }
  }

  /// Reads the records of the files whose versions are among the entries, because each file lists its versions.
  private func readPresentFiles(of entries: [DirectoryEntry], _ edit: inout Edit) async {
    var files: [DirectoryEntry] = []
    for name in Set(entries.compactMap { TrashName(of: $0) }.filter { $0.kind != .removed }.map(\.original)) {
      // An error comes again when the standing of the version is needed.
      if let file = try? await edit.entry(name, in: self.directory) { files.append(file) }
    }
    edit.adoptRecords(of: await EntryBatch(reading: files, of: self.record, verifies: false, in: self.core))
  }
}
