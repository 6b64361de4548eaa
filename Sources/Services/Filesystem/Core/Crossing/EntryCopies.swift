// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

private import struct Synchronization.Atomic

/// Keeps a copy of each entry of a delegated directory in the entry's inode, and repairs entries from these copies.
///
/// An entry and an unmarked inode disagree only after one of their clusters has lost changes. The inode then decides.
/// A copy is written only after its key is in the directory, so its readers could already read that key there.
struct EntryCopies: Sendable {
  let core: Filesystem
  /// The state of the inodes' cluster, if a drain is about to copy them. Then only entries are repaired.
  var stateBeforeDrain: FreezeState?
  /// Makes a repair fail once a drain has replaced an entry: the original inode then only seems to have lost its name.
  var requireUnswitched: (@Sendable (inout Edit) async throws(FilesystemError) -> Void)?

  final class State: Sendable {
    private static let sealersMax: Int = 64
    private let sealers: Mutex<[EntryCopy.Readers: EntryCopy.Sealer]> = Mutex([:])
    private let omissions: Atomic<UInt64> = Atomic(0)

    /// Counts the copies and repairs that this process has left to the scan.
    var omissionCount: UInt64 { self.omissions.load(ordering: .relaxed) }

    func noteOmission() { self.omissions.add(1, ordering: .relaxed) }

    fileprivate func sealer(for readers: EntryCopy.Readers, in domain: DomainID) -> EntryCopy.Sealer {
      if let known = self.sealers.withLock({ $0[readers] }) { return known }
      let sealer: EntryCopy.Sealer = EntryCopy.Sealer(for: readers, in: domain)
      self.sealers.withLock { sealers in
        if sealers.count >= Self.sealersMax { sealers.removeAll() }
        sealers[readers] = sealer
      }
      return sealer
    }
  }

  // MARK: Writing

  /// - Parameter directory: must be verified.
  func sealer(for directory: InodeRecord) async throws(FilesystemError) -> EntryCopy.Sealer {
    var way: [InodeRecord] = [directory]
    // Records that were read before the directory got its key could name revoked readers.
    let cached: [InodeRecord] = self.core.ancestors.records
    if let home = cached.first, home.fileID == directory.fileID,
      home.content.part.keyEpoch == directory.content.part.keyEpoch
    {
      way += cached.dropFirst()
    }
    while let last = way.last, !last.attributes.part.isCutOff, let parent = last.links.part.parents.first {
      guard way.count <= TreePath.byteCountMax / 2, let record = try await self.core.newestRecord(parent) else {
        throw .contended
      }
      try await self.core.verify(record)
      way.append(record)
    }
    return self.core.entryCopyState.sealer(for: EntryCopy.Readers(way: way), in: self.core.identity.domain)
  }

  /// The copy of a committed entry. If it cannot be made, ``SiteEntryScan`` adds it later.
  func copy(of entry: DirectoryEntry?, for record: InodeRecord, in directory: InodeRecord?) async -> EntryCopy? {
    if let entry, let directory {
      // The present copy may have the only right key.
      guard let key = record.key(in: entry) else { return record.entryCopy }
      if let sealer = try? await self.sealer(for: directory) {
        return sealer.copy(name: entry.name, key: key, of: record)
      }
    }
    self.core.entryCopyState.noteOmission()
    return nil
  }

  /// Updates the copy in the commit that gives its inode the next key. The entry must have that key already.
  func replaceKey(of file: FileID, from present: FileKey, to next: FileKey, _ edit: inout Edit)
    async throws(FilesystemError)
  {
    let draft: Edit.RecordDraft = try await edit.draft(file)
    guard let record = draft.old, let name = record.copiedName(key: present), let parent = record.foreignParent,
      let directory = try await self.core.newestRecord(parent)
    else { return self.core.entryCopyState.noteOmission() }
    try await self.core.verify(directory)
    var links: LinksPart = record.links.part
    links.entryCopy = try await self.sealer(for: directory).copy(name: name, key: next, of: record)
    edit.put(draft.changing(links, actingFor: nil))
  }

  // MARK: Repairing

  enum Outcome: Sendable {
    /// The entry needed no repair.
    case intact
    case repaired
    /// Another change has interfered.
    case conflict
    /// Another file has the name.
    case nameTaken
    /// The entry is missing or has the wrong key, and this process can open no copy.
    case lost
    /// A repair would reveal the key to directories from which the file was cut off.
    case wasCutOff
  }

  /// Repairs the entry of an inode whose key seemed outdated, if a restore is the cause.
  ///
  /// - Parameter used: the key with which the inode was last looked up. If it is right, nothing is done.
  /// - Throws: `dataLoss` if retries cannot succeed. Leaves all other errors to the caller's retry.
  func repairKey(of file: FileID, unless used: FileKey?) async throws(FilesystemError) {
    guard file.generation != self.core.home.fileID.generation, let record = try? await self.core.newestRecord(file),
      let parent = record.foreignParent, used.map(record.accepts) != true,
      let directory = try? await self.core.directory(at: parent)
    else { return }
    let outcome: Outcome? = try? await self.settle(file, in: directory, listedAs: nil, renamesIfTaken: true)
    if outcome == .lost || outcome == .wasCutOff { throw .dataLoss(file, .key) }
  }

  /// Throws if a restore has brought back an outdated entry, such as the former name in the trash of a present file.
  /// Tries to repair the entry for the caller's retry.
  func requireCurrent(_ entry: DirectoryEntry, of record: InodeRecord, in directory: InodeState)
    async throws(FilesystemError)
  {
    if try await OutdatedMarks(core: self.core).removeIfOutdated(from: record) { throw .contended }
    guard entry.key != nil, record.entryCopy != nil, record.foreignParent == directory.fileID,
      record.links.part.pending == nil, !Self.agrees(entry, with: record)
    else { return }
    let outcome: Outcome = try await self.settle(
      entry.fileID, in: directory, listedAs: entry.name, renamesIfTaken: false)
    guard outcome == .lost || outcome == .wasCutOff else { throw .contended }
    // A person may give up an unreadable file, but its expiry is unknown.
    if entry.name.isInTrash { throw .dataLoss(entry.fileID, .key) }
  }

  /// Makes one attempt to bring an inode's entry and its copy into agreement. Takes no directory's queue.
  ///
  /// - Parameter listed: the entry's probable name, which saves reading the whole directory.
  func settle(_ file: FileID, in directory: InodeState, listedAs listed: PathComponent?, renamesIfTaken: Bool)
    async throws(FilesystemError) -> Outcome
  {
    var edit: Edit = Edit(self.core, caller: .principal(self.core.identity.path))
    try await edit.openDirectory(directory)
    let parent: InodeRecord = try edit.originalRecord(of: directory)
    guard let record = try await self.core.newestRecord(file), record.foreignParent == parent.fileID else {
      return .intact
    }
    if record.links.part.pending != nil {
      guard self.stateBeforeDrain == nil || self.stateBeforeDrain == .open else { return .intact }
      return try await OutdatedMarks(core: self.core).removeIfOutdated(from: record) ? .conflict : .intact
    }
    try await self.core.verify(record)
    var present: DirectoryEntry?
    if let listed { present = try await edit.entry(listed, in: directory) }
    if present?.fileID != file { present = try await edit.entries(of: file, in: directory).first }
    let sealer: EntryCopy.Sealer = try await self.sealer(for: parent)
    let isIntact: Bool = Self.agrees(present, with: record)
    if isIntact, self.stateBeforeDrain != nil || sealer.hasSameReaders(as: record.entryCopy) { return .intact }
    // The entry and the inode must be of one moment, and a drain replaces entries without marking their inodes.
    guard try await self.core.newestRecord(parent.fileID)?.version == parent.version,
      try await self.isServing(file.generation, parent)
    else { return .conflict }
    try await self.requireUnswitched?(&edit)

    var entry: DirectoryEntry
    if let present, let key = record.key(in: present) {
      entry = present
      if !isIntact { entry.name = record.copiedName(key: key) ?? present.name }
    } else {
      if let copy = record.entryCopy, sealer.readers.openDepth > copy.openDepth { return .wasCutOff }
      guard let copied = record.copiedEntry(for: self.core.agreementKey, in: self.core.identity.domain) else {
        return .lost
      }
      entry = copied
      // The lost changes may include revocations.
      entry.isMarkedCompromised = true
    }
    if !isIntact {
      guard try await self.place(&entry, replacing: present, in: directory, renamesIfTaken: renamesIfTaken, &edit)
      else { return .nameTaken }
      guard try await self.core.commit(&edit) != nil else { return .conflict }
    }
    if self.stateBeforeDrain != nil { return .repaired }
    // The new links part also ends the cached names of all processes.
    guard try await self.storeCopy(of: entry, in: record, sealer) else { return .conflict }
    return isIntact ? .intact : .repaired
  }

  /// Makes one attempt to remove an entry if its inode does not exist.
  func removeIfDangling(_ entry: DirectoryEntry, in directory: InodeState) async throws(FilesystemError) -> Outcome {
    var edit: Edit = Edit(self.core, caller: .principal(self.core.identity.path))
    try await edit.openDirectory(directory)
    guard try await edit.entry(entry.name, in: directory)?.fileID == entry.fileID,
      try await self.core.newestRecord(entry.fileID) == nil
    else { return .intact }
    try await edit.replaceEntries([entry.name], by: nil, in: directory)
    return try await self.core.commit(&edit) == nil ? .conflict : .repaired
  }

  /// Whether an entry has the inode's key, and the name in its copy.
  static func agrees(_ entry: DirectoryEntry?, with record: InodeRecord) -> Bool {
    guard let entry, let key = record.key(in: entry) else { return false }
    return record.links.part.count > 1 || (record.copiedName(key: key) ?? entry.name) == entry.name
  }

  /// Whether a generation serves a directory, and no drain is replacing its entries.
  func isServing(_ generation: Generation, _ directory: InodeRecord) async throws(FilesystemError) -> Bool {
    guard directory.attributes.part.servedByGeneration == generation else { return false }
    let volume: any Volume = try await self.core.volumes.volume(of: generation)
    do { return try await volume.freezeState() == (self.stateBeforeDrain ?? FreezeState.open) } catch {
      throw .sector(error)
    }
  }

  /// Adds an entry. It may displace a name whose inode the site has lost, but never another file.
  private func place(
    _ entry: inout DirectoryEntry, replacing present: DirectoryEntry?, in directory: InodeState, renamesIfTaken: Bool,
    _ edit: inout Edit
  ) async throws(FilesystemError) -> Bool {
    var replaced: Set<PathComponent> = []
    if let present { replaced.insert(present.name) }
    if let other = try await edit.entry(entry.name, in: directory), other.fileID != entry.fileID {
      if other.fileID.generation == entry.fileID.generation, try await self.core.newestRecord(other.fileID) == nil {
        replaced.insert(other.name)
      } else {
        let suffix: String = "restored-\(entry.fileID.inode.rawValue)"
        guard renamesIfTaken, let name = (try? PathComponent("\(entry.name).\(suffix)")) ?? (try? PathComponent(suffix))
        else { return false }
        if name != present?.name, try await edit.entry(name, in: directory) != nil { return false }
        entry.name = name
      }
    } else if try await edit.entry(entry.name, in: directory) != nil {
      replaced.insert(entry.name)
    }
    try await edit.replaceEntries(replaced, by: entry, in: directory)
    return true
  }

  /// Returns false if the inode has changed.
  private func storeCopy(of entry: DirectoryEntry, in record: InodeRecord, _ sealer: EntryCopy.Sealer)
    async throws(FilesystemError) -> Bool
  {
    var links: LinksPart = record.links.part
    links.entryCopy = record.key(in: entry).flatMap { sealer.copy(name: entry.name, key: $0, of: record) }
    var edit: Edit = Edit(self.core, of: [Edit.RecordDraft(record).changing(links, actingFor: nil)])
    return try await self.core.commit(&edit) != nil
  }
}
