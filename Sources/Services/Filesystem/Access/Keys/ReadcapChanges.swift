// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Adds, replaces and removes the readcaps of an inode. Its key stays the same.
enum ReadcapChanges {
  /// Adds a readcap to a directory, and replaces readcaps for the same principal and key. Readcaps for the principal's
  /// former keys stay until they are revoked, which also gives the directory a new key.
  static func add(_ readcap: Readcap, to directory: FileID, _ edit: inout Edit) async throws(FilesystemError) {
    var draft = try await edit.draft(directory)
    guard var attributes = draft.currentAttributes else { throw .dataLoss(directory, .record) }
    attributes.readcaps.removeAll { $0.principal == readcap.principal && $0.recipientKeyID == readcap.recipientKeyID }
    // Refuse a readcap with a former key: its principal could not read data that is encrypted from now on.
    guard draft.currentContent?.keyEpoch == readcap.epoch else { throw .keyOutdated(directory) }
    guard attributes.readcaps.count < RecordLimits.readcapsMax else { throw .limitReached("readcaps") }
    attributes.readcaps.append(readcap)
    draft.change(attributes, at: edit.time, actingFor: edit.actingFor)
    edit.put(draft)
  }

  static func filterReadcaps(
    of file: FileID, keeping isKept: (Readcap) -> Bool, _ edit: inout Edit
  ) async throws(FilesystemError) {
    try await edit.changeAttributes(of: file) { $0.readcaps.removeAll { !isKept($0) } }
  }

  /// Replaces readcaps by another one. Does nothing if none matches.
  static func replaceMatchingReadcaps(
    of file: FileID, where isReplaced: (Readcap) -> Bool, by readcap: Readcap, _ edit: inout Edit
  ) async throws(FilesystemError) {
    try await edit.changeAttributes(of: file) { attributes in
      guard attributes.readcaps.contains(where: isReplaced) else { return }
      attributes.readcaps.removeAll {
        isReplaced($0) || $0.principal == readcap.principal && $0.recipientKeyID == readcap.recipientKeyID
      }
      attributes.readcaps.append(readcap)
    }
  }

  /// Gives the key of an entry's inode to the holders of another file's readcaps.
  static func shareKey(of entry: DirectoryEntry, withHoldersOf readcaps: [Readcap], _ edit: inout Edit)
    async throws(FilesystemError)
  {
    for readcap in readcaps {
      // The task that revokes the keys of a removed principal could miss a new readcap. So the credential must exist.
      let present = try await edit.attributes(of: entry.fileID).readcaps
      guard !present.contains(where: { $0.principal == readcap.principal }), let key = try await edit.key(of: entry),
        let recipient = await edit.filesystem.credential(of: readcap.principal)?.claims.agreementKey,
        Digest32(sha256: recipient.x963Representation) == readcap.recipientKeyID
      else { continue }
      let shared = try edit.filesystem.makeReadcap(key, of: entry.fileID, to: recipient, at: readcap.principal)
      try await Self.add(shared, to: entry.fileID, &edit)
    }
  }
}
