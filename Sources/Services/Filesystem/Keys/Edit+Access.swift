// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

extension Edit {
  /// Replaces a subject's entry in the access list. An empty permission removes it.
  mutating func replaceAccessEntry(
    of file: FileID, for subject: AccessEntry.Subject, _ permission: Permission
  ) async throws(FilesystemError) {
    try await self.changeAttributes(of: file) { attributes in
      attributes.rules.entries.removeAll { $0.subject == subject }
      if !permission.isEmpty { attributes.rules.entries.append(AccessEntry(subject, permission)) }
    }
    let count = try await self.draft(file).currentAttributes?.rules.entries.count ?? 0
    guard count <= RecordLimits.accessEntriesMax else { throw .limitReached("access") }
  }

  mutating func setCutOffAttribute(_ file: FileID, _ isCutOff: Bool) async throws(FilesystemError) {
    try await self.changeAttributes(of: file) { $0.isCutOff = isCutOff }
  }

  mutating func filterReadcaps(
    of file: FileID, keeping isKept: (Readcap) -> Bool
  ) async throws(FilesystemError) {
    try await self.changeAttributes(of: file) { $0.readcaps.removeAll { !isKept($0) } }
  }

  /// Replaces readcaps by another one. Does nothing if none matches.
  mutating func replaceMatchingReadcaps(
    of file: FileID, where isReplaced: (Readcap) -> Bool, by readcap: Readcap
  ) async throws(FilesystemError) {
    try await self.changeAttributes(of: file) { attributes in
      guard attributes.readcaps.contains(where: isReplaced) else { return }
      attributes.readcaps.removeAll {
        isReplaced($0) || $0.principal == readcap.principal && $0.recipientKeyID == readcap.recipientKeyID
      }
      attributes.readcaps.append(readcap)
    }
  }

  /// Gives the key of an entry's inode to the holders of another file's readcaps.
  mutating func shareKey(of entry: DirectoryEntry, withHoldersOf readcaps: [Readcap]) async throws(FilesystemError) {
    for readcap in readcaps {
      // The task that revokes the keys of a removed principal could miss a new readcap. So the credential must exist.
      let present = try await self.attributes(of: entry.fileID).readcaps
      guard !present.contains(where: { $0.principal == readcap.principal }), let key = try await self.key(of: entry),
        let recipient = await self.filesystem.credential(of: readcap.principal)?.claims.agreementKey,
        Digest32(sha256: recipient.x963Representation) == readcap.recipientKeyID
      else { continue }
      let shared = try self.filesystem.makeReadcap(key, of: entry.fileID, to: recipient, at: readcap.principal)
      try await self.add(shared, to: entry.fileID)
    }
  }

  mutating func changeAttributes(
    of file: FileID, _ change: (inout AttributesPart) -> Void
  ) async throws(FilesystemError) {
    var draft = try await self.draft(file)
    guard var attributes = draft.currentAttributes else { throw .dataLoss(file, .record) }
    change(&attributes)
    draft.change(attributes, at: self.time, actingFor: self.actingFor)
    self.put(draft)
  }
}
