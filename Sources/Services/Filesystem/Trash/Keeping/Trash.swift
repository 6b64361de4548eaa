// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// The trash of a filesystem service: its rules, and the items in it.
///
/// An item stays in its directory, under a ``TrashName``. So removing and restoring are renames within the directory,
/// and the trash moves together with its directory.
struct Trash: Sendable {
  let filesystem: Filesystem
  let ledger: TrashLedger
  let copyType: any TrashCopy.Type

  // MARK: Rules

  /// How long files removed at a place are kept, in seconds, by the rule of the nearest directory. The search goes from
  /// the removed directory up to the home. 0 if that rule keeps nothing; nil if no directory has a rule.
  func retentionSeconds(at place: ResolvedPath) async throws(FilesystemError) -> UInt32? {
    var directories = place.way
    if let found = place.found?.state, found.type == .directory { directories.append(found) }
    for directory in directories.reversed() {
      // The directory was removed meanwhile. Resolve the path again.
      guard let record = try await self.filesystem.newestVersionOrStaleHome(directory)?.known.record else {
        throw .keyOutdated(directory.fileID)
      }
      let rule: TrashRule? = try Self.trashRule(of: directory, record)?.applying(to: record, in: self.filesystem.home)
      if let seconds = rule?.keptSeconds { return seconds }
    }
    return nil
  }

  /// The trash rule of a directory; nil if it has none.
  ///
  /// - Throws: when the rule cannot be read, so that files are not deleted by mistake.
  static func trashRule(of directory: InodeState, _ record: InodeRecord) throws(FilesystemError) -> TrashRule? {
    let sealed = record.attributes.part.extendedAttributes
    if sealed.isEmpty { return nil }
    guard let key = directory.key else { throw .noKey(directory.fileID) }
    let cipher = SectorCipher(key: key, contentID: record.content.part.stableContentID)
    do { return try ExtendedAttributes(opening: sealed, with: cipher).trash } catch {
      throw .dataLoss(record.fileID, .record)
    }
  }

  /// Prepares an operation that takes the name or the content of the file at a place.
  ///
  /// - Parameter restored: the item that takes the name. Its time applies if no rule keeps files.
  func displacement(
    at place: ResolvedPath, _ retention: Retention, restoring restored: TrashName? = nil, _ request: OperationContext
  ) async -> Displacement {
    var keptSeconds: Result<UInt32?, FilesystemError> = .success(nil)
    if retention.policy != .nothing {
      do throws(FilesystemError) {
        let seconds = try await self.retentionSeconds(at: place) ?? request.defaultSecondsInTrash
        keptSeconds = .success(seconds > 0 ? min(seconds, TrashName.keptSecondsMax) : restored?.keptSeconds)
        // This may fail on a follower. Then the trash was registered when the directory got its rule.
        if seconds > 0, self.filesystem.role.stores(self.filesystem.sectors.generation) {
          try? await self.ledger.register()
        }
      } catch {
        keptSeconds = .failure(error)
      }
    }
    return Displacement(self, retention, keptSeconds: keptSeconds, at: place, request)
  }

  /// The properties of a file that ``Retention`` needs. A stored file counts as open; see ``isOpenOrUnknown(_:)``.
  func describe(_ draft: Edit.RecordDraft, newestVersion: TrashName?, for caller: CallerIdentity)
    throws(FilesystemError) -> Retention.File
  {
    let timestamp: Int64 = try newestVersion == nil ? 0 : self.ledger.timestamp
    let now: Int128 = Int128(self.filesystem.now())
    let created: Int128 = Int128(draft.currentAttributes?.created ?? 0)
    let modified: Int128 = draft.old?.modified.sinceEpoch ?? created
    let renamer: TreePath? = draft.old?.links.part.actingFor
    return Retention.File(
      type: draft.currentAttributes?.type ?? .file, size: draft.currentContent?.size ?? 0,
      age: Int64(clamping: (now - min(created, modified)) / 1_000_000_000),
      contentAge: Int64(clamping: (now - modified) / 1_000_000_000),
      hasOtherNames: draft.currentLinks?.count ?? 0 > 1,
      mayBeOpen: draft.old != nil,
      newestVersionAge: newestVersion.map { (timestamp - $0.removalTimeMilliseconds) / 1_000 },
      contentToken: draft.currentContent?.plainVersion == draft.old?.content.part.plainVersion
        ? draft.old?.contentToken : nil,
      isRenamedByOtherUser: draft.currentAttributes?.type == .file && renamer != nil && renamer != caller.path,
      isHeld: draft.currentAttributes?.isHeld ?? false)
  }

  /// Whether a client may have a file open. Only the leader of the file's cluster knows for certain.
  func isOpenOrUnknown(_ file: FileID) async -> Bool {
    if let member = self.filesystem.role.replica(of: file.generation) {
      let mayBeOpen: Bool = member.openFiles.mayBeOpen(file)
      if member.isLeading || !mayBeOpen { return mayBeOpen }
    }
    return (try? await self.filesystem.volumes.volume(of: file).filesNotOpen(among: [file])) != [file]
  }

  // MARK: Items

  /// The item in the trash for an inode that was removed from a directory; nil when the inode was deleted.
  func item(_ file: FileID, from directory: InodeState) async throws(FilesystemError) -> TrashItem? {
    let entries = try await self.filesystem.newestEntries(in: directory) { $0.fileID == file } ?? []
    let names = entries.compactMap { TrashName(of: $0) }
    return names.max { $0.removalTimeMilliseconds < $1.removalTimeMilliseconds }.map { TrashItem($0, under: nil) }
  }

  /// The directories on the way to a file that are in the trash, each with its parent.
  func directories(onWayTo place: ResolvedPath) -> [(parent: InodeState, directory: InodeState)] {
    let names = place.path.components.dropFirst(self.filesystem.home.path.components.count)
    return zip(names, zip(place.way, place.way.dropFirst())).filter { $0.0.isInTrash }.map { ($0.1.0, $0.1.1) }
  }

  /// Requires the access that an item needs in addition to its own rules. Does nothing outside the trash.
  func requireAccess(at place: ResolvedPath, for caller: CallerIdentity) async throws(FilesystemError) {
    guard place.isInTrash else { return }
    try await KeptAccess(self.filesystem, for: caller).requireOtherNamesOpen(at: place)
    guard let item = place.found?.entry, item.type == .file, let name = TrashName(item.name), name.kind != .removed,
      let parent = place.parentWithinHome
    else { return }
    try await self.filesystem.reading(parent, as: caller) { edit throws(FilesystemError) in
      // The item may have followed its file since the path was resolved.
      guard try await edit.entry(item.name, in: parent) != nil else { throw .keyOutdated(item.fileID) }
      _ = try await TrashStanding.requireAccess(to: item, at: place, in: parent, &edit)
    }
  }
}
