// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Decides by their ``KeptNote``s which items in the trash are open to a caller, and which files below them.
struct KeptAccess: Sendable {
  /// A file that is an item with a note, or lies below one.
  private struct KeptFile: Sendable {
    let record: InodeRecord
    let state: InodeState
    /// The name of the nearest such item.
    let name: TrashName
    let note: KeptNote
    var isItem: Bool = false
    /// The caller's former access in the file's directory, if the item has come into a share since.
    var formerAccess: PathAccess?
  }

  private let core: Filesystem
  private let caller: CallerIdentity
  private var standIn: StandIn { StandIn(self.core, for: self.caller) }

  init(_ core: Filesystem, for caller: CallerIdentity) {
    self.core = core
    self.caller = caller
  }

  /// Decides about one step of a path walk. The steps before it must have been checked.
  func isOpen(at place: ResolvedPath) async throws(FilesystemError) -> Bool {
    guard let file = try await self.keptFile(at: place), let directory = place.wayRecords.last else { return true }
    guard file.isItem else { return self.wasReadable(file) }
    return file.note.isOpen(file.record.attributes.part, in: directory.attributes.part, place.access, to: self.caller)
  }

  /// Decides about an item of a directory that is open in the edit.
  ///
  /// - Parameter access: the caller's access in that directory.
  func isOpen(
    _ item: DirectoryEntry, in directory: InodeState, _ access: PathAccess, _ edit: inout Edit
  ) async throws(FilesystemError) -> Bool {
    guard let name = TrashName(item.name), self.applies else { return true }
    // The entry may be older than the edit, and have a former key.
    guard let entry = try await edit.entry(item.name, in: directory) else { return false }
    guard let attributes = try await edit.intactDraft(entry.fileID)?.currentAttributes else { return true }
    let values: ExtendedAttributes? = try await edit.extendedAttributes(of: entry)
    if values == nil, try await edit.damageOrConflict(.notFound) == .contended { throw .contended }
    let parent: AttributesPart = try edit.originalRecord(of: directory).attributes.part
    let note: KeptNote? = await self.standIn.applied(to: KeptNote(of: name, attributes, values))
    return note?.isOpen(attributes, in: parent, access, to: self.caller) ?? true
  }

  /// Requires that a name in the trash gives no access to a file that is in use under other names.
  func requireOtherNamesOpen(at place: ResolvedPath) async throws(FilesystemError) {
    guard !place.callerHoldsKey, let file = try await self.keptFile(at: place) else { return }
    var names: LiveNames = LiveNames(self.core, for: self.caller)
    try await self.requireLinkable(file, to: nil, &names)
  }

  /// Requires that the caller may give a kept file or directory a name outside the trash. Does nothing for others.
  func requireRestorable(_ source: ResolvedPath, to target: ResolvedPath) async throws(FilesystemError) {
    guard !source.isClosedInTrash else { throw .permissionDenied }
    guard let top = try await self.keptFile(at: source) else { return }
    var names: LiveNames = LiveNames(self.core, for: self.caller)
    guard top.state.type == .directory else { return try await self.requireLinkable(top, to: target, &names) }
    var directories: [KeptFile] = [top]
    while let directory = directories.popLast() {
      guard directory.state.key != nil else { continue }
      let access: PathAccess? = directory.formerAccess?.entering(directory.record.attributes.part, for: self.caller)
      var scan: DirectoryScan = DirectoryScan(directory.state)
      while let page = try await self.core.nextPage(of: &scan) {
        try await ReadConfirmation.groupReads { () async throws(FilesystemError) in
          // Items in the directory's own trash stay there.
          for entry in page.entries where !entry.name.isInTrash {
            try await WalkStep.begin()
            let state: InodeState = try await self.core.state(of: entry)
            guard let record = try await Self.intactRecord(state, in: self.core) else { continue }
            let file = KeptFile(record: record, state: state, name: top.name, note: top.note, formerAccess: access)
            guard self.wasReadable(file) else { throw .permissionDenied }
            try await self.requireLinkable(file, to: target, &names)
            if entry.type == .directory { directories.append(file) }
          }
        }
      }
    }
  }

  private func wasReadable(_ file: KeptFile) -> Bool {
    let attributes: AttributesPart = file.record.attributes.part
    // A shared folder still protects its files.
    guard let access = file.formerAccess, access.share(of: attributes) == nil else { return true }
    return access.opens(attributes, to: self.caller)
  }

  private func requireLinkable(
    _ file: KeptFile, to target: ResolvedPath?, _ names: inout LiveNames
  ) async throws(FilesystemError) {
    let hasOtherNames: Bool = file.record.links.part.count > 1
    // Files below a removed directory have no note, but their records show when they have lost a name in a share.
    let hadOtherNames: Bool =
      file.isItem
      ? file.note.hadOtherNames
      : file.state.type != .directory
        && file.record.links.part.lastShared / 1_000_000 > file.name.removalTimeMilliseconds
    guard hasOtherNames || hadOtherNames else { return }
    if hasOtherNames, try await names.requireLinkable(file.record, to: target) { return }
    // The other names are gone, so it is unknown whether the caller could read what others wrote through them.
    let content: ContentPart = file.record.content.part
    let isChanged: Bool = content.modified.sinceEpoch / 1_000_000 > Int128(file.name.removalTimeMilliseconds)
    if isChanged, content.actingFor != self.caller.path { throw .permissionDenied }
  }

  private func keptFile(at place: ResolvedPath) async throws(FilesystemError) -> KeptFile? {
    guard place.isInTrash, let found = place.found?.state, self.applies,
      let record = try await Self.intactRecord(found, in: self.core)
    else { return nil }
    let (states, records): ([InodeState], [InodeRecord]) = (place.way + [found], place.wayRecords + [record])
    for (index, component) in zip(records.indices.dropFirst().reversed(), place.path.components.reversed()) {
      guard let name = TrashName(component),
        let note = await self.standIn.applied(to: KeptNote(of: name, records[index], key: states[index].key))
      else { continue }
      let former: PathAccess? = place.access.share == nil ? nil : note.unsharedAccess(of: self.caller)
      return KeptFile(
        record: record, state: found, name: name, note: note, isItem: index == records.count - 1,
        formerAccess: records[index...].dropLast().reduce(former) { $0?.entering($1.attributes.part, for: self.caller) }
      )
    }
    return nil
  }

  /// Nil for a damaged or missing record. Its file cannot be read, and its name must stay removable.
  static func intactRecord(_ file: InodeState, in core: Filesystem) async throws(FilesystemError) -> InodeRecord? {
    do throws(FilesystemError) { return try await core.newestVersion(file)?.record } catch {
      guard case .dataLoss = error else { throw error }
      return nil
    }
  }

  /// False for this node itself.
  private var applies: Bool { self.caller != .principal(self.core.identity.path) }
}
