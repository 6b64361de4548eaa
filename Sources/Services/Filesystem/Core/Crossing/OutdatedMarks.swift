// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors

/// Recognizes the marks of changes that the loss and restore of the directory's cluster have interrupted.
///
/// Cleanup takes a marked inode without an entry for a removed file. After a restore, the backup may just be older.
struct OutdatedMarks: Sendable {
  let core: Filesystem

  /// A restore moves the term by billions. Elections never move it this far while a mark exists.
  private static let termDistanceMin: UInt64 = 1 << 16

  /// The term for a new mark; 0 if the directory's cluster does not tell it.
  func term(of directory: FileID) async throws(FilesystemError) -> UInt64 {
    let volume: any Volume = try await self.core.volumes.volume(of: directory)
    do { return try await volume.appliedTerm() } catch {
      guard case .permissionDenied = error else { throw .sector(error) }
      return 0
    }
  }

  /// Removes an outdated mark, so that the copy of the entry decides; see ``EntryCopies``.
  ///
  /// - Returns: whether the mark was outdated. The caller must then read the record again.
  func removeIfOutdated(from record: InodeRecord) async throws(FilesystemError) -> Bool {
    guard let mark = record.links.part.pending, mark.directoryTerm != 0, record.entryCopy != nil else { return false }
    let present: UInt64 = try await self.term(of: mark.directory)
    let distance: UInt64 = max(present, mark.directoryTerm) - min(present, mark.directoryTerm)
    guard present != 0, distance >= Self.termDistanceMin else { return false }
    try await self.core.verify(record)
    var links: LinksPart = record.links.part
    links.pending = nil
    var edit: Edit = Edit(self.core, of: [Edit.RecordDraft(record).changing(links, actingFor: nil)])
    _ = try await self.core.commit(&edit)
    self.core.entryCopyState.noteOmission()
    return true
  }
}
