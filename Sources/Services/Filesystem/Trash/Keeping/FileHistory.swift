// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// The former versions that a file has under one of its names, while an edit changes them.
///
/// A version that no file lists has *stayed behind*: see ``TrashStanding``.
struct FileHistory: Sendable {
  struct Item: Sendable {
    let entry: DirectoryEntry
    let name: TrashName
  }

  /// The most bytes of records that one request moves or deletes along with its files. Other versions stay behind.
  private static let followingByteCountMax: Int = SectorLimits.commitByteCountMax / 4
  /// The least that a version counts for, so that versions take at most half of a commit's records.
  private static let versionByteCountMin: Int = Self.followingByteCountMax / (SectorLimits.commitRecordsMax / 2)

  /// The directory that contains the versions. It must be open in the edit.
  private var directory: InodeState
  /// The oldest first.
  private(set) var versions: [Item] = []
  /// Items without a kind that have the file's name and another owner. They may or may not be its versions.
  private var doubtfulItems: [Item] = []
  /// The versions that the file had under this name before the edit.
  private var formerStamps: Set<VersionList.Stamp> = []

  /// An empty history.
  init(in directory: InodeState) { self.directory = directory }

  /// Reads the history of a present or removed file. Other entries have an empty one.
  init(of entry: DirectoryEntry, in directory: InodeState, _ edit: inout Edit) async throws(FilesystemError) {
    self.directory = directory
    let removed = TrashName(of: entry)
    guard entry.type == .file, removed?.kind != .version else { return }
    let original = removed?.original ?? entry.name
    if let list = try await edit.extendedAttributes(of: entry)?.versions {
      self.versions = try await Self.items(list.stamps.map { $0.trashName(of: original) }, in: directory, &edit)
    } else if removed?.kind == nil {
      // Only the name ties an item without a kind to its file.
      let names = (TrashEntries.trashNames(of: original, in: directory, edit) ?? []).filter {
        $0.kind == nil && $0.removalTimeMilliseconds < removed?.removalTimeMilliseconds ?? .max
      }
      let owner = try await edit.attributes(of: entry.fileID).rules.owner
      for item in try await Self.items(names.suffix(VersionList.countMax), in: directory, &edit) {
        if try await edit.intactDraft(item.entry.fileID)?.currentAttributes?.rules.owner == owner {
          self.versions.append(item)
        } else {
          self.doubtfulItems.append(item)
        }
      }
    }
    self.formerStamps = Set(self.versions.map(\.name.stamp))
  }

  private static func items(
    _ names: [TrashName], in directory: InodeState, _ edit: inout Edit
  ) async throws(FilesystemError) -> [Item] {
    var items: [Item] = []
    for name in names {
      if let component = name.encodedName, let entry = try await edit.entry(component, in: directory),
        entry.type == .file, entry.nameEnd == name.nameEnd
      {
        items.append(Item(entry: entry, name: name))
      }
    }
    return items
  }

  /// Adds versions that already have the file's name and directory.
  mutating func add(_ items: [Item]) {
    self.versions = (self.versions + items).sorted { $0.name.removalTimeMilliseconds < $1.name.removalTimeMilliseconds }
  }

  // MARK: Storing

  /// Makes these the versions of the file with this entry. Versions under its other names stay.
  func store(in entry: DirectoryEntry, _ edit: inout Edit) async throws(FilesystemError) {
    guard entry.type == .file, var values = try await edit.extendedAttributes(of: entry) else { return }
    if values.versions == nil, self.versions.isEmpty {
      // Without a list, the file would get the items without a kind that have this name.
      guard
        TrashEntries.trashNames(of: entry.name, in: self.directory, edit)?.contains(where: { $0.kind == nil }) == true
      else {
        return
      }
    }
    let hasOtherNames = try await edit.draft(entry.fileID).currentLinks?.count ?? 0 > 1
    let others = (values.versions?.stamps ?? []).filter { hasOtherNames && !self.formerStamps.contains($0) }
    let list = VersionList(others + self.versions.map(\.name.stamp))
    guard list != values.versions else { return }
    values.versions = list
    try await edit.setExtendedAttributes(values, of: entry)
  }

  /// Takes the versions away from their former inode, so that it cannot open them if it gets this name again.
  func detach(from entry: DirectoryEntry, _ edit: inout Edit) async throws(FilesystemError) {
    // An inode in another cluster would lose its list even if the directory's commit fails. It cannot be linked here.
    guard !self.formerStamps.isEmpty, entry.fileID.generation == self.directory.fileID.generation else { return }
    var empty = self
    empty.versions = []
    try await empty.store(in: entry, &edit)
  }

  // MARK: Moving

  /// Renames the versions along with their file, the newest first. Those that cannot follow stay behind.
  ///
  /// - Parameters:
  ///   - file: the file's attributes before the rename.
  ///   - hasRoom: false to leave all versions behind.
  mutating func follow(
    _ rename: Rename, of file: AttributesPart, hasRoom: Bool = true, _ edit: inout Edit
  ) async throws(FilesystemError) {
    var staying = self
    let versions = self.versions
    (staying.versions, self.versions, self.doubtfulItems, self.directory) = ([], [], [], rename.to)
    for version in versions.reversed() {
      if let moved = try await Self.move(version, rename, hasRoom: hasRoom, &edit) {
        self.versions.insert(moved, at: 0)
      } else {
        staying.versions.append(version)
      }
    }
    try await staying.stayBehind(file, &edit)
  }

  /// Moves one version; nil if it cannot follow.
  private static func move(
    _ version: Item, _ rename: Rename, hasRoom: Bool, _ edit: inout Edit
  ) async throws(FilesystemError) -> Item? {
    let (name, file) = (version.name.renamed(to: rename.toName), version.entry.fileID)
    let staysInDirectory = rename.from.fileID == rename.to.fileID
    if staysInDirectory, name == version.name { return version }
    let renamed: DirectoryEntry = version.entry.renamed(to: name)
    if staysInDirectory, renamed.name == version.entry.name {
      // Two long names differ only in their ends.
      try await edit.update(renamed, in: rename.to)
      return Item(entry: renamed, name: name)
    }
    guard staysInDirectory || file.generation == rename.to.fileID.generation, let component = name.encodedName,
      try await edit.entry(component, in: rename.to) == nil, let draft = try await edit.intactDraft(file)
    else { return nil }
    let byteCount: Int = draft.old.map { $0.content.body.count + $0.attributes.body.count + $0.links.body.count } ?? 0
    guard hasRoom, Self.takeRoom(byteCount, &edit), let own = draft.currentAttributes?.rules else { return nil }
    // Members read everything in a share. So private versions must not enter one, and shared ones stay in theirs.
    let crossing = try await ShareCrossing.between(
      rename.sourceAncestors, rename.targetAncestors, isBinding: own.owner != edit.caller.path, &edit)
    guard crossing == nil else { return nil }
    // A user who shares a file from a closed directory does not mean to share its drafts.
    var rules = own
    for left in Filesystem.unsharedAncestors(rename.sourceAncestors, for: rename.targetAncestors) {
      rules = rules.limited(toReadersBelow: try await edit.attributes(of: left).rules)
    }
    if rules != own {
      guard draft.currentLinks?.count == 1 else { return nil }
      try await edit.changeAttributes(of: file) { $0.rules = rules }
    }
    do throws(FilesystemError) {
      try await KeyReaders.requireNoMoreReaders(
        of: file, from: rename.sourceAncestors, to: rename.targetAncestors, rename.sourceAccess, isAccepted: false,
        &edit)
    } catch {
      guard case .moreReaders = error else { throw error }
      return nil
    }
    try await edit.removeEntry(version.entry.name, in: rename.from)
    return Item(entry: try await rename.insertMoved(renamed, as: component, &edit), name: name)
  }

  /// Counts a version for the present request. Returns false if the commit has no room for it.
  private static func takeRoom(_ byteCount: Int, _ edit: inout Edit) -> Bool {
    edit.versionByteCount += max(byteCount, Self.versionByteCountMin)
    return edit.versionByteCount <= Self.followingByteCountMax
  }

  // MARK: Access

  /// Whether a file that takes the place of another one continues its history. Otherwise the two are unrelated.
  static func continues(
    from former: AttributesPart, to next: AttributesPart, _ access: PathAccess, by caller: CallerIdentity
  ) -> Bool {
    former.rules.owner == next.rules.owner || access.isShareWriter(of: former, caller)
      || former.rules.permits([.read, .write], caller: caller)
        && next.rules.permits(.read, caller: .principal(former.rules.owner))
  }

  /// Prepares the versions for their next file. They stay closed to callers who cannot read the former one.
  func pass(
    from former: AttributesPart, to next: AttributesPart, _ access: PathAccess, _ edit: inout Edit
  ) async throws(FilesystemError) {
    if self.versions.isEmpty, self.doubtfulItems.isEmpty { return }
    let (former, next) = (access.effective(former), access.effective(next))
    let addsReaders =
      next.rules.owner != former.rules.owner || next.rules.limited(toReadersOf: former.rules) != next.rules
      || !next.readcaps.allSatisfy { former.isReadable(by: $0.principal) }
    try await Self.limit(self.doubtfulItems + (addsReaders ? self.versions : []), toReadersOf: former, &edit)
  }

  /// Leaves the versions without their file.
  func stayBehind(_ file: AttributesPart, _ edit: inout Edit) async throws(FilesystemError) {
    // Versions without a kind look like removed files, so their own rules must protect them.
    try await Self.limit(self.doubtfulItems + self.versions.filter { $0.name.kind == nil }, toReadersOf: file, &edit)
    // A later revocation would not find the readcaps.
    for var entry in self.versions.map(\.entry) {
      guard let draft = try await edit.intactDraft(entry.fileID), draft.currentLinks?.count == 1,
        draft.currentAttributes?.readcaps.isEmpty == false
      else { continue }
      try await ReadcapChanges.filterReadcaps(of: entry.fileID, keeping: { _ in false }, &edit)
      entry.isMarkedCompromised = true
      try await edit.update(entry, in: self.directory)
    }
  }

  private static func limit(
    _ items: [Item], toReadersOf file: AttributesPart, _ edit: inout Edit
  ) async throws(FilesystemError) {
    for item in items {
      // The rules of an inode with another name are those of a present file, which has the same content.
      guard let draft = try await edit.intactDraft(item.entry.fileID), draft.currentLinks?.count == 1,
        let rules = draft.currentAttributes?.rules, case let limited = rules.limited(toReadersOf: file.rules),
        limited != rules
      else { continue }
      try await edit.changeAttributes(of: item.entry.fileID) { $0.rules = limited }
    }
  }

  // MARK: Deleting

  /// Returns the versions that the caller may delete, and that fit into the commit. The others stay behind.
  func leavingClosedBehind(
    _ file: AttributesPart, _ access: PathAccess, _ edit: inout Edit
  ) async throws(FilesystemError) -> [DirectoryEntry] {
    var (open, closed): ([DirectoryEntry], FileHistory) = ([], FileHistory(in: self.directory))
    for item in self.versions {
      let isDeleted: Bool = try await self.isOpen(item, access, &edit) && Self.takeRoom(0, &edit)
      if isDeleted { open.append(item.entry) } else { closed.versions.append(item) }
    }
    try await closed.stayBehind(file, &edit)
    return open
  }

  private func isOpen(_ item: Item, _ access: PathAccess, _ edit: inout Edit) async throws(FilesystemError) -> Bool {
    try await KeptAccess(edit.filesystem, for: edit.caller).isOpen(item.entry, in: self.directory, access, &edit)
  }

  /// Deletes the newest version if the file is replaced again and again. Call this before adding a newer one.
  ///
  /// - Parameter now: milliseconds since 1970 UTC.
  mutating func thinBurst(at now: Int64, _ access: PathAccess, _ edit: inout Edit) async throws(FilesystemError) {
    guard VersionThinning.isBurst(self.versions.map(\.name.removalTimeSeconds), at: now / 1_000),
      let newest = self.versions.last, let draft = try await edit.intactDraft(newest.entry.fileID),
      draft.currentLinks?.count == 1, let attributes = draft.currentAttributes,
      VersionThinning.wasShortLived(
        created: attributes.created / 1_000_000_000, replaced: newest.name.removalTimeSeconds),
      VersionThinning.mayDelete(
        KeptNote(of: newest.name, attributes, try await edit.extendedAttributes(of: newest.entry)),
        versionCount: self.versions.count)
    else { return }
    if access.share != nil, try await !self.isOpen(newest, access, &edit) { return }
    try await EntryRemoval.deleteEntries([newest.entry], from: self.directory, &edit)
    self.versions.removeLast()
  }
}

extension AttributesPart {
  /// Whether a principal may read the file, or can permit that as its owner. Ignores the directories above.
  func isReadable(by principal: TreePath) -> Bool {
    self.rules.owner == principal || self.rules.permits(.read, caller: .principal(principal))
      || self.readcaps.contains { $0.principal == principal }
  }
}
