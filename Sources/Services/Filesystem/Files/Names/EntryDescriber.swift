// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Turns the entries of one directory into those of a caller's listing, one batch at a time.
struct EntryDescriber: Sendable {
  private enum Description {
    case info(FileInfo)
    case damaged
    /// Another cluster stores the file, and cannot be reached.
    case unreachable
  }

  private let core: Filesystem
  private let directory: InodeState
  private let record: InodeRecord
  private let withInfo: Bool
  private let caller: CallerIdentity
  private let trash: TrashListing?
  private let holdsKey: Bool
  private var access: PathAccess

  /// - Parameter trash: nil unless the entries are in the trash.
  init(
    _ core: Filesystem, in directory: InodeState, _ record: InodeRecord, at place: ResolvedPath, withInfo: Bool,
    for caller: CallerIdentity, trash: TrashListing?
  ) {
    self.core = core
    self.directory = directory
    self.record = record
    self.withInfo = withInfo
    self.caller = caller
    self.trash = trash
    self.holdsKey = place.callerHoldsKey || core.holdsReadcap(caller, record)
    self.access = place.access.entering(record.attributes.part, for: caller)
  }

  /// Describes at most `EntryBatch.entryCountMax` entries, in order. Leaves out entries that were removed meanwhile,
  /// and items in the trash that the caller may not see.
  mutating func describe(_ entries: [DirectoryEntry]) async throws(FilesystemError) -> [ListedEntry] {
    let batch: EntryBatch
    var trashItems: [PathComponent: TrashItem]?
    if let trash {
      (batch, trashItems) = try await trash.read(entries, withInfo: self.withInfo)
    } else if self.withInfo {
      batch = await EntryBatch(reading: entries, of: self.record, verifies: true, in: self.core)
    } else {
      return entries.map { ListedEntry(name: $0.name, fileID: $0.fileID, type: $0.type, info: nil) }
    }
    var described: [ListedEntry] = []
    described.reserveCapacity(entries.count)
    for item in batch.items {
      let entry: DirectoryEntry = item.entry
      var listed: ListedEntry = ListedEntry(name: entry.name, fileID: entry.fileID, type: entry.type, info: nil)
      if let trashItems {
        guard let trashItem = trashItems[entry.name] else { continue }
        listed.trash = trashItem
      }
      if self.withInfo {
        guard let description = try await self.description(of: item, caches: batch.caches) else { continue }
        // Add a description only if the caller could get it with `stat`.
        let isShown: Bool = self.access.isOpen || self.holdsKey && entry.key != nil
        switch description {
        case .info(var info):
          if let share = info.share {
            self.access = await StandIn(self.core, for: self.caller).applied(to: self.access, meeting: share)
          }
          // Items in the trash have further rules for reading.
          if self.trash != nil || !self.access.permits(.read, by: info, for: self.caller) {
            info.hasExtendedAttributes = nil
          }
          // In a directory that the caller only passes, the entries were filtered.
          if isShown || self.access.onlyPasses || self.access.reveals(info, to: self.caller) {
            listed.info = info.seen(by: self.caller, self.access)
          }
          listed.isWithheld = listed.info == nil
        case .damaged: (listed.isDamaged, listed.isWithheld) = (isShown, !isShown)
        case .unreachable: break
        }
      }
      described.append(listed)
    }
    return described
  }

  /// Describes the file of an entry; nil when both were removed. Errors of one file do not fail the whole listing.
  private func description(of item: EntryBatch.Item, caches: Bool) async throws(FilesystemError) -> Description? {
    let entry: DirectoryEntry = item.entry
    do throws(FilesystemError) {
      if let record = try item.read.get() {
        let key: FileKey? = try await self.core.key(of: entry, with: record, isVerified: true)
        // A wrong type or key takes the usual way, which throws its error.
        if caches || record.attributes.part.type != entry.type || key.map(record.accepts) == false {
          let state: InodeState = self.core.inodes.state(entry.fileID, type: entry.type, key: key)
          _ = try await self.core.version(of: state, with: record, isVerified: true)
        }
        return .info(self.core.info(of: record, key: key, isReadable: true))
      }
      let state: InodeState = try await self.core.state(of: entry)
      if let known = try await self.core.newestVersion(state) {
        return .info(self.core.info(of: known.record, key: state.key, isReadable: true))
      }
      try await self.core.requireEntryRemoved(entry, from: self.directory)
      return nil
    } catch {
      switch error {
      case .dataLoss, .sector(.dataLoss): return .damaged
      case .sector(.unreachable): return .unreachable
      // The key was replaced after the directory was read. Without the key, the description lacks only the encrypted
      // attributes.
      case .keyOutdated: return try await self.core.newestRecord(entry.fileID).map { .info(self.core.info(of: $0)) }
      default: throw error
      }
    }
  }
}
