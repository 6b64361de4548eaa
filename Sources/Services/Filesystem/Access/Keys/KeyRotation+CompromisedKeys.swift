// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

extension KeyRotation {
  /// Replaces the key of a compromised entry. The change is durable when this returns.
  func rotateKey(_ compromised: CompromisedEntry) async throws(FilesystemError) {
    // The cached name may be stale, because another process may have replaced the key.
    if self.core.isHomeStoredElsewhere(compromised.directory.fileID) { self.core.names.forget(compromised.name) }
    try await Retry.whileNil { () throws(FilesystemError) -> Void? in
      guard let entry = try await self.entryIfCompromised(compromised) else { return () }
      try await self.rotateKey(of: entry, compromised)
      // This may only have completed a planned key change, and that key may be compromised, too.
      return try await self.entryIfCompromised(compromised) == nil ? () : nil
    }
  }

  /// Replaces the key of a compromised entry; false after a conflict.
  func rotateKeyUnlessConflicting(_ compromised: CompromisedEntry) async throws(FilesystemError) -> Bool {
    do throws(FilesystemError) { try await self.rotateKey(compromised) } catch {
      guard error.isConflict else { throw error }
      return false
    }
    return true
  }

  /// The newest entry of this name; nil if it does not exist or its key is not compromised.
  private func entryIfCompromised(_ compromised: CompromisedEntry) async throws(FilesystemError) -> DirectoryEntry? {
    guard let (known, entry) = try await self.core.newestEntry(compromised.name, in: compromised.directory),
      let entry, entry.isCompromised(in: known.record.content.part.keyEpoch)
    else { return nil }
    return entry
  }

  private func rotateKey(of entry: DirectoryEntry, _ compromised: CompromisedEntry) async throws(FilesystemError) {
    if entry.fileID.generation != compromised.directory.fileID.generation {
      return try await self.rotateKeyAcrossClusters(entry, in: compromised.directory)
    }
    do throws(FilesystemError) {
      _ = try await self.rotateCompromisedKeys([compromised.name], in: compromised.directory, isOnlyOne: true)
    } catch {
      guard case .keyStandsElsewhere(let file) = error else { throw error }
      try await self.rotateKey(of: entry.fileID, from: file)
    }
  }

  /// Replaces the key of a file with names in several directories, beginning at the one that another cluster stores.
  private func rotateKey(of file: FileID, from directory: FileID) async throws(FilesystemError) {
    guard let state = try await self.core.directory(at: directory),
      let entry = try await self.core.newestEntries(in: state, where: { $0.fileID == file })?.first
    else { throw .contended }
    try await self.rotateKeyAcrossClusters(entry, in: state)
  }

  /// Replaces the keys of compromised entries of a directory, in one commit. Skips inodes of other generations.
  ///
  /// - Parameter isOnlyOne: whether to throw errors about single entries instead of skipping those entries.
  /// - Returns: the number of replaced keys.
  func rotateCompromisedKeys(
    _ names: [PathComponent], in directory: InodeState, isOnlyOne: Bool = false
  ) async throws(FilesystemError) -> Int {
    let count = ResultCounter()
    let request = DirectoryChangeRequest(operation: nil, estimatedByteCount: directory.type == .directory ? 1 << 20 : 0)
    {
      edit throws(FilesystemError) in
      edit.caller = .principal(self.core.identity.path)
      count.reset()
      for name in names {
        let epoch = try edit.originalRecord(of: directory).content.part.keyEpoch
        guard let entry = try await edit.entry(name, in: directory), entry.isCompromised(in: epoch),
          entry.fileID.generation == directory.fileID.generation
        else { continue }
        let before = edit
        do throws(FilesystemError) {
          try await KeyEpochs.rotateKey(of: entry, in: directory, mayKeepData: true, keeping: { _ in true }, &edit)
        } catch {
          // An error of one entry must not prevent the others from getting new keys.
          if error.isConflict || isOnlyOne { throw error }
          edit = before
          continue
        }
        count.add()
      }
      return nil
    }
    _ = try await self.core.commitDirectoryChange(directory, request)
    return count.value
  }

  /// Replaces the key of an inode whose entry is in a directory of another cluster. One commit cannot change both. So
  /// the entry gets the next key beside the present one, then the inode changes to the next key, and then the present
  /// key is removed from the entry. Readers use the key that fits. A next key in an entry is never replaced by another
  /// one, so any process can continue after a crash, and several can do so at the same time.
  private func rotateKeyAcrossClusters(
    _ entry: DirectoryEntry, in directory: InodeState
  ) async throws(FilesystemError) {
    guard let present = entry.key, present.epoch < .max else { throw .limitReached("key epochs") }
    var entry = entry
    // Only the process that plans the change knows its reason.
    var mayKeepData: Bool = false
    if entry.nextKey == nil {
      entry.nextKey = .random(epoch: present.epoch + 1)
      guard let planned = try await self.updateEntryKeys(entry, from: present, in: directory, drawn: true) else {
        throw .keyOutdated(entry.fileID)
      }
      (entry, mayKeepData) = planned
    }
    guard let next = entry.nextKey else { return }
    let file = entry.fileID
    let copies: EntryCopies = EntryCopies(core: self.core)
    let isPresent = try await Retry.onConflict { () throws(FilesystemError) -> Bool? in
      guard let record = try await self.core.newestRecord(file) else { return false }
      guard record.accepts(present) || record.accepts(next) else {
        try await copies.repairKey(of: file, unless: nil)
        throw .keyOutdated(file)
      }
      if record.content.part.keyEpoch == next.epoch { return true }
      try await self.core.verify(record)
      var edit = Edit(self.core, caller: .principal(self.core.identity.path))
      let keysOnly: Bool = mayKeepData && record.links.part.parents.count == 1
      try await KeyEpochs.beginEpoch(
        of: file, from: present, to: next, keysOnly: keysOnly, keeping: { _ in true }, &edit)
      try await KeyEpochs.updateKeyInEntries(file, key: next, in: nil, &edit)
      try await copies.replaceKey(of: file, from: present, to: next, &edit)
      return try await self.core.commit(&edit) == nil ? nil : true
    }
    guard isPresent else { return try await self.core.requireEntryRemoved(entry, from: directory) }
    // Only a key that opens the stored content may replace the present one.
    guard let content = try await self.core.newestRecord(entry.fileID)?.content.part,
      (try? FileKeys(next, content: content)) != nil
    else { throw .contended }
    entry.key = next
    entry.nextKey = nil
    // A mark that was set after a keys-only rotation was planned needs a rotation of its own.
    _ = try await self.updateEntryKeys(
      entry, from: present, in: directory, drawn: false, keepsMark: content.keysOnlyRotations > 0)
    self.core.names.forget(entry.fileID)
  }

  /// Changes the keys in an inode's directory entries from `present` to those in `new`. Returns the changed entry, and
  /// whether it needed no resealing before; nil if the entry no longer has the key `present`.
  ///
  /// - Parameter drawn: whether to add a new next key. If false, the next key becomes the present one.
  private func updateEntryKeys(
    _ new: DirectoryEntry, from present: FileKey, in directory: InodeState, drawn: Bool, keepsMark: Bool = false
  ) async throws(FilesystemError) -> (DirectoryEntry, Bool)? {
    let result = ResultBox<(DirectoryEntry, Bool)>()
    let request = DirectoryChangeRequest(operation: nil, estimatedByteCount: self.core.sectors.sectorSize) {
      edit throws(FilesystemError) in
      edit.caller = .principal(self.core.identity.path)
      result.value = nil
      let content: ContentPart = try edit.originalRecord(of: directory).content.part
      let entries = try await edit.entries(of: new.fileID, in: directory).filter { $0.key == present }
      let planned = entries.compactMap(\.nextKey).first
      for var entry in entries {
        let mayKeepData: Bool = !entry.needsResealing(in: content)
        if drawn {
          entry.nextKey = planned ?? new.nextKey
          if planned == nil { entry.safeInDirectoryEpoch = content.keyEpoch }
        } else {
          guard entry.nextKey == new.key else { continue }
          entry.key = new.key
          entry.nextKey = nil
          if !keepsMark { entry.isMarkedCompromised = false }
        }
        try await edit.update(entry, in: directory)
        if entry.name == new.name { result.value = (entry, mayKeepData) }
      }
      return nil
    }
    _ = try await self.core.commitDirectoryChange(directory, request)
    return result.value
  }
}
