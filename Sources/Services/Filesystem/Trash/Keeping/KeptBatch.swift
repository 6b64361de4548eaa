// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Transport
internal import Trust

/// Some items of one directory's trash, with their marks.
struct KeptBatch: Sendable {
  struct Item: Sendable {
    let entry: DirectoryEntry
    let name: TrashName
    let record: InodeRecord
    /// Nil if they cannot be decrypted.
    let values: ExtendedAttributes?

    var note: KeptNote? { KeptNote(of: self.name, self.record.attributes.part, self.values) }
    var needsNote: Bool { self.entry.key != nil && self.note == nil }

    /// Nil outside the trash, and for a missing or damaged record.
    init?(_ entry: DirectoryEntry, in core: Filesystem) async throws(FilesystemError) {
      guard let name = TrashName(entry.name) else { return nil }
      let state: InodeState = try await core.state(of: entry)
      guard let record = try await KeptAccess.intactRecord(state, in: core) else { return nil }
      let cipher: SectorCipher? = state.key.map { .init(key: $0, contentID: record.content.part.stableContentID) }
      (self.entry, self.name, self.record) = (entry, name, record)
      self.values = cipher.flatMap {
        try? ExtendedAttributes(opening: record.attributes.part.extendedAttributes, with: $0)
      }
    }
  }

  /// Keeps a commit below its size limit, even if all records have the largest size.
  private static let itemsPerCommitMax: Int = 32

  private let core: Filesystem
  private let directory: InodeState
  /// The records from the home to the directory.
  let way: [InodeRecord]
  let items: [Item]

  init(
    among entries: [DirectoryEntry], in directory: InodeState, below way: [InodeRecord], _ core: Filesystem
  ) async throws(FilesystemError) {
    (self.core, self.directory, self.way) = (core, directory, way)
    self.items = try await ReadConfirmation.groupReads { () async throws(FilesystemError) -> [Item] in
      var items: [Item] = []
      for entry in entries where entry.name.isInTrash {
        await LongWork.pauseIfNeeded()
        if let item = try await Item(entry, in: core) { items.append(item) }
      }
      return items
    }
  }

  /// Adds the missing marks to items, as if they were kept now.
  func mark(_ items: [Item]) async throws(FilesystemError) {
    try await self.change(items) { entry, edit throws(FilesystemError) in
      try await KeptMarks.set(on: entry, formerly: entry.name, below: self.way, &edit)
    }
  }

  /// Changes items in this process's name, unless they have left the trash.
  func change(
    _ items: [Item], _ body: @Sendable (DirectoryEntry, inout Edit) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) {
    let core: Filesystem = self.core
    for (_, items) in Dictionary(grouping: items.map(\.entry), by: \.fileID.generation).sorted(by: { $0.key < $1.key })
    {
      for start in stride(from: 0, to: items.count, by: Self.itemsPerCommitMax) {
        _ = try await Retry.onConflict { () throws(FilesystemError) -> Bool? in
          var edit: Edit = Edit(core, caller: .principal(core.identity.path))
          for item in items[start...].prefix(Self.itemsPerCommitMax) {
            // Restoring changes the record, so the commit fails unless the name that is read after it still exists.
            guard let links = try await edit.intactDraft(item.fileID)?.currentLinks, links.pending == nil,
              let entry = try await core.newestEntry(item.name, in: self.directory)?.entry, entry.fileID == item.fileID
            else { continue }
            try await body(entry, &edit)
          }
          if edit.drafts.isEmpty { return true }
          return try await core.commit(&edit) == nil ? nil : true
        }
      }
    }
  }
}
