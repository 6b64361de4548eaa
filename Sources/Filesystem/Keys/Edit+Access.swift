// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

extension Edit {
  /// Replaces a subject's entry in the access list. An empty permission removes it.
  mutating func replaceAccessEntry(
    of file: FileID, for subject: AccessEntry.Subject, _ permission: Permission
  ) async throws(FilesystemError) {
    try await self.setAttributes(of: file) { attributes in
      attributes.rules.entries.removeAll { $0.subject == subject }
      if !permission.isEmpty { attributes.rules.entries.append(AccessEntry(subject, permission)) }
    }
    let count = try await self.draft(file).currentAttributes?.rules.entries.count ?? 0
    guard count <= RecordLimits.accessEntriesMax else { throw .limitReached("access") }
  }

  mutating func setCutOffAttribute(_ file: FileID, _ isCutOff: Bool) async throws(FilesystemError) {
    try await self.setAttributes(of: file) { $0.isCutOff = isCutOff }
  }

  mutating func filterReadcaps(
    of file: FileID, keeping isKept: (Readcap) -> Bool
  ) async throws(FilesystemError) {
    try await self.setAttributes(of: file) { $0.readcaps.removeAll { !isKept($0) } }
  }

  /// Replaces readcaps by another one. Does nothing if none matches.
  mutating func replaceMatchingReadcaps(
    of file: FileID, where isReplaced: (Readcap) -> Bool, by readcap: Readcap
  ) async throws(FilesystemError) {
    try await self.setAttributes(of: file) { attributes in
      guard attributes.readcaps.contains(where: isReplaced) else { return }
      attributes.readcaps.removeAll {
        isReplaced($0) || $0.principal == readcap.principal && $0.recipientKeyID == readcap.recipientKeyID
      }
      attributes.readcaps.append(readcap)
    }
  }

  private mutating func setAttributes(
    of file: FileID, _ change: (inout AttributesPart) -> Void
  ) async throws(FilesystemError) {
    var draft = try await self.draft(file)
    guard var attributes = draft.currentAttributes else { throw .dataLoss(file, .record) }
    change(&attributes)
    attributes.version = draft.version
    attributes.changed = self.time
    attributes.actingFor = Self.actingFor(self.caller, self.filesystem.identity.path)
    draft.attributes = attributes
    self.put(draft)
  }
}
