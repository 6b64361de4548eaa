// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Finds a file's versions, or the items below a directory that this cluster serves.
struct KeptWalk: Sendable {
  let ledger: TrashLedger
  /// Whether to leave out subdirectories with a trash rule of their own.
  var stopsAtRules: Bool = false

  private var core: Filesystem { self.ledger.filesystem }

  func visit(
    _ place: ResolvedPath, _ body: (KeptBatch) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) {
    guard let top = place.found?.state, try self.mayFindItems(below: top.fileID) else { return }
    guard top.type == .directory else {
      if let versions = try await self.versions(at: place) { try await body(versions) }
      return
    }
    var marked: MarkedDirectories?
    if let member = self.core.role.replica(of: self.core.sectors.generation) {
      marked = try? await MarkedDirectories(member.store, within: MarkedDirectories.timeInCallMax)
    }
    var waiting: [(InodeState, [InodeRecord])] = [(top, place.wayRecords.filter { $0.fileID != top.fileID })]
    while let (directory, above) = waiting.popLast() {
      guard directory.key != nil, above.count < TreePath.byteCountMax / 2,
        let record = try await KeptAccess.intactRecord(directory, in: self.core),
        record.attributes.part.servedByGeneration == nil || record.fileID == self.core.home.fileID
      else { continue }
      if self.stopsAtRules, record.fileID != top.fileID, self.core.info(of: record, key: directory.key).trash != nil {
        continue
      }
      let way: [InodeRecord] = above + [record]
      var scan: DirectoryScan = DirectoryScan(directory)
      while let entries = try await self.intactEntries(&scan) {
        try await body(KeptBatch(among: entries, in: directory, below: way, self.core))
        for entry in entries where entry.type == .directory {
          let isStoredHere: Bool = entry.fileID.generation == self.core.sectors.generation
          if isStoredHere, marked?.mustEnter(entry.fileID.inode.rawValue) == false { continue }
          try await WalkStep.begin()
          waiting.append((try await self.core.state(of: entry), way))
        }
      }
    }
  }

  private func mayFindItems(below top: FileID) throws(FilesystemError) -> Bool {
    // The ledger knows nothing of items that the parent cluster has kept in a folder from before the delegation.
    guard self.core.role.stores(top.generation), try self.ledger.record == nil else { return true }
    return try self.ledger.hasChangeReport
  }

  private func versions(at place: ResolvedPath) async throws(FilesystemError) -> KeptBatch? {
    guard let file = place.found?.entry, let parent = place.parentWithinHome else { return nil }
    let entries: [DirectoryEntry] = try await self.core.reading(parent, as: .anonymous) {
      edit throws(FilesystemError) in
      guard let entry = try await edit.entry(file.name, in: parent) else { return [] }
      return try await FileHistory(of: entry, in: parent, &edit).versions.map(\.entry)
    }
    return try await KeptBatch(among: entries, in: parent, below: place.wayRecords, self.core)
  }

  /// A damaged directory must not block changes above it.
  private func intactEntries(_ scan: inout DirectoryScan) async throws(FilesystemError) -> [DirectoryEntry]? {
    do throws(FilesystemError) { return try await self.core.nextPage(of: &scan)?.entries } catch {
      switch error {
      case .dataLoss, .sector(.dataLoss): return nil
      default: throw error
      }
    }
  }
}
