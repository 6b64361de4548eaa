// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Replaces an inode's key within one edit: in its record, its readcaps and its entries.
enum KeyEpochs {
  /// The most parent directories of an inode whose key can be replaced. An inode with more keeps its key.
  static let parentsMaxForKeyRotation = 32

  /// Gives an inode a new key, in its record and its readcaps. Does not change directory entries; see
  /// `updateKeyInEntries`.
  ///
  /// - Parameters:
  ///   - key: the present key.
  ///   - next: the new key. Its epoch must be the next one.
  ///   - keysOnly: whether the only reason is that a trusted process was retired.
  ///   - isKept: selects the readcaps that get the new key. Others are removed.
  static func beginEpoch(
    of file: FileID, from key: FileKey, to next: FileKey, keysOnly: Bool, keeping isKept: (Readcap) -> Bool,
    _ edit: inout Edit
  ) async throws(FilesystemError) {
    var draft = try await edit.draft(file)
    guard var content = draft.currentContent, var attributes = draft.currentAttributes, !draft.isRemoved else {
      throw .contended
    }
    // Another process has replaced the key since it was read.
    guard content.keyEpoch == key.epoch else { throw .contended }
    let former: ContentPart = content
    let isSetByHand = attributes.setsModificationTime(ofContentAt: content.version)
    let readcaps = await edit.filesystem.resealedReadcaps(attributes.readcaps.filter(isKept), of: file, sealing: next)
    // If a readcap could not be renewed, the task of its removed principal will not find this file.
    let keepsData: Bool = keysOnly && readcaps.count == attributes.readcaps.count(where: isKept)
    do { try content.beginEpoch(from: key, to: next, keysOnly: keepsData) } catch {
      guard error != .outOfRange else { throw .limitReached("key epochs") }
      throw .dataLoss(file, .record)
    }
    // The content is unchanged, so it keeps its modification time.
    if isSetByHand { content.modified = attributes.explicitModificationTime }
    content.version = draft.version
    content.markAsResealed(from: former)
    content.actingFor = nil
    draft.content = content
    if readcaps != attributes.readcaps || !attributes.extendedAttributes.isEmpty {
      attributes.readcaps = readcaps
      if !attributes.extendedAttributes.isEmpty {
        do {
          let plain = try SectorCipher(key: key, contentID: content.stableContentID).open(
            attributes.extendedAttributes, as: .extendedAttributes)
          attributes.extendedAttributes = try SectorCipher(key: next, contentID: content.stableContentID).seal(
            plain, as: .extendedAttributes)
        } catch {
          throw .dataLoss(file, .record)
        }
      }
      // Retries of earlier requests need the request key of the old one.
      if attributes.type == .directory, !attributes.readcaps.isEmpty {
        let cipher = SectorCipher(key: next, contentID: content.stableContentID)
        guard var values = try? ExtendedAttributes(opening: attributes.extendedAttributes, with: cipher) else {
          throw .dataLoss(file, .record)
        }
        values.requestKeys.insert(RequestKey(key), at: 0)
        attributes.extendedAttributes = try values.sealed(with: cipher)
      }
      attributes.version = draft.version
      attributes.actingFor = nil
      draft.attributes = attributes
    }
    edit.put(draft)
    edit.setNewKey(next, of: file)
  }

  /// Requires that the inode's key is sealed to at least one principal. Call this when no directory entry contains the
  /// key, because the data would be lost otherwise. For the root directory, the principal must be a process that serves
  /// it.
  static func requireRemainingReadcap(of file: FileID, _ edit: inout Edit) async throws(FilesystemError) {
    let readcaps = try await edit.draft(file).currentAttributes?.readcaps ?? []
    let credentials = try await edit.filesystem.requireMember().credentials
    guard
      readcaps.contains(where: { readcap in
        guard file == .rootDirectory else { return true }
        // A gateway could not give other processes access.
        let services = credentials.entry(readcap.principal)?.credential.claims.services ?? []
        return services.contains(.filesystem) && services.contains(.sector)
      })
    else { throw .invalid(field: "principal") }
  }

  /// Replaces the key of an entry's inode, in all entries for that inode. The inode and all of its parent directories
  /// must belong to one generation.
  ///
  /// - Parameters:
  ///   - directory: must be open in the edit.
  ///   - mayKeepData: whether existing data may keep the former key, if no entry needs resealing.
  static func rotateKey(
    of entry: DirectoryEntry, in directory: InodeState, mayKeepData: Bool, keeping isKept: (Readcap) -> Bool,
    _ edit: inout Edit
  ) async throws(FilesystemError) {
    guard let key = entry.key, key.epoch < .max else { throw .limitReached("key epochs") }
    // If another cluster stores one of the entries, the key must be replaced from the directory there.
    let parents = try await edit.draft(entry.fileID).currentLinks?.parents ?? []
    if let foreign = parents.first(where: { $0.generation != entry.fileID.generation }) {
      throw .keyStandsElsewhere(foreign)
    }
    let keysOnly: Bool =
      mayKeepData ? try await Self.isKeysOnlyRotation(of: entry, in: directory, parents, &edit) : false
    let next: FileKey = .random(epoch: key.epoch + 1)
    try await Self.beginEpoch(of: entry.fileID, from: key, to: next, keysOnly: keysOnly, keeping: isKept, &edit)
    try await Self.updateKeyInEntries(entry.fileID, key: next, in: directory, named: entry.name, &edit)
  }

  /// Whether neither an entry nor another name of its inode needs resealing.
  private static func isKeysOnlyRotation(
    of entry: DirectoryEntry, in directory: InodeState, _ parents: [FileID], _ edit: inout Edit
  ) async throws(FilesystemError) -> Bool {
    if entry.needsResealing(in: try edit.originalRecord(of: directory).content.part) { return false }
    if parents.count == 1 { return true }
    for parent in try await Self.openParents(parents, of: entry.fileID, including: directory, &edit) {
      let content: ContentPart = try edit.originalRecord(of: parent).content.part
      let names: [DirectoryEntry] = try await edit.entries(of: entry.fileID, in: parent)
      if names.contains(where: { $0.needsResealing(in: content) }) { return false }
    }
    return true
  }

  /// Writes an inode's new key into all its entries in directories of its own generation.
  ///
  /// - Parameters:
  ///   - directory: one of these directories; nil if none is known.
  ///   - name: the inode's name in that directory.
  static func updateKeyInEntries(
    _ file: FileID, key: FileKey, in directory: InodeState?, named name: PathComponent? = nil, _ edit: inout Edit
  ) async throws(FilesystemError) {
    guard let parents = try await edit.draft(file).currentLinks?.parents else { throw .dataLoss(file, .record) }
    let directories: [InodeState] = try await Self.openParents(parents, of: file, including: directory, &edit)
    if parents.count == 1, let directory, let name, var entry = try await edit.entry(name, in: directory),
      entry.fileID == file
    {
      try await Self.set(
        &entry, to: key, in: directory, try edit.originalRecord(of: directory).content.part.keyEpoch, &edit)
      return
    }
    for directory in directories {
      let epoch = try edit.originalRecord(of: directory).content.part.keyEpoch
      for var entry in try await edit.entries(of: file, in: directory) where entry.key != nil {
        try await Self.set(&entry, to: key, in: directory, epoch, &edit)
      }
    }
  }

  /// Opens an inode's parents of its own generation. `directory` is open already.
  private static func openParents(
    _ parents: [FileID], of file: FileID, including directory: InodeState?, _ edit: inout Edit
  ) async throws(FilesystemError) -> [InodeState] {
    let others = Set(parents.filter { $0.generation == file.generation }).subtracting(
      [directory?.fileID].compactMap(\.self))
    guard others.count < Self.parentsMaxForKeyRotation else { throw .limitReached("links") }
    var directories = directory.map { [$0] } ?? []
    for other in others.sorted() {
      guard let state = try await edit.filesystem.directory(at: other) else { throw .noKey(other) }
      try await edit.openDirectory(state)
      directories.append(state)
    }
    return directories
  }

  private static func set(
    _ entry: inout DirectoryEntry, to key: FileKey, in directory: InodeState, _ epoch: UInt32, _ edit: inout Edit
  ) async throws(FilesystemError) {
    entry.key = key
    entry.nextKey = nil
    entry.safeInDirectoryEpoch = epoch
    entry.isMarkedCompromised = false
    try await edit.update(entry, in: directory)
  }
}
