// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Crypto
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Trust

/// Stores links in the root cluster. They are sealed with a key in the root directory's record, so that a process that
/// only stores can neither read nor forge them. They are not files, so no trash and no version brings one back.
struct WebLinkStore: Sendable {
  private let core: Filesystem
  let member: SectorCluster

  /// Waits until this member knows all acknowledged changes. Other processes throw an error that leads to a member.
  init(_ core: Filesystem) async throws(FilesystemError) {
    guard core.home.path.isRoot else { throw core.parentRedirection(upTo: nil) }
    self.core = core
    self.member = try await core.requireMember()
    try await core.role.waitUntilCurrent()
  }

  /// The links whose ids begin with a prefix, oldest first. Includes those that have ended.
  func links(withPrefix prefix: String = "") async throws(FilesystemError) -> [Blocktree_V1_StoredWebLink] {
    let sealed: [[UInt8]]
    do { sealed = try self.member.tasks.webLinks(withPrefix: prefix) } catch { throw .sector(error) }
    if sealed.isEmpty { return [] }
    let key: SymmetricKey = try await self.key()
    let links: [Blocktree_V1_StoredWebLink] = sealed.compactMap {
      try? Blocktree_V1_StoredWebLink(serializedBytes: AES.GCM.open(AES.GCM.SealedBox(combined: $0), using: key))
    }
    return links.sorted { ($0.link.createdNs, $0.link.id) < ($1.link.createdNs, $1.link.id) }
  }

  func link(_ id: String) async throws(FilesystemError) -> Blocktree_V1_StoredWebLink? {
    try await self.links(withPrefix: id).first { $0.link.id == id }
  }

  /// Durable on return.
  func add(_ stored: Blocktree_V1_StoredWebLink) async throws(FilesystemError) {
    let key: SymmetricKey = try await self.key()
    guard let plain: [UInt8] = try? stored.serializedBytes(), let sealed = try? AES.GCM.seal(plain, using: key).combined
    else { throw .sector(.internalFault("seal")) }
    try await self.core.setTask(StoredTasks.webLinkPrefix + stored.link.id, Array(sealed))
  }

  /// Durable on return.
  func remove(_ id: String) async throws(FilesystemError) {
    try await self.core.setTask(StoredTasks.webLinkPrefix + id, [])
  }

  /// Reads the key, or makes it for the first link.
  private func key() async throws(FilesystemError) -> SymmetricKey {
    try await self.core.retryingPathLookup { () throws(FilesystemError) -> SymmetricKey? in
      let root: InodeState = self.core.homeDirectory
      guard let record = try await self.core.newestVersion(root)?.record else { return nil }
      guard let rootKey = root.key else { throw .noKey(root.fileID) }
      let cipher = SectorCipher(key: rootKey, contentID: record.content.part.stableContentID)
      var attributes: AttributesPart = record.attributes.part
      guard var values = try? ExtendedAttributes(opening: attributes.extendedAttributes, with: cipher) else {
        throw .dataLoss(root.fileID, .record)
      }
      if values.webLinkKey.isEmpty {
        values.webLinkKey = SymmetricKey(size: .bits256).withUnsafeBytes { Array($0) }
        attributes.extendedAttributes = try values.sealed(with: cipher)
        var edit = Edit(self.core, caller: .principal(self.core.identity.path))
        var draft = Edit.RecordDraft(record)
        draft.change(attributes, at: edit.time, actingFor: nil)
        edit.put(draft)
        guard try await self.core.commit(&edit) != nil else { return nil }
      }
      return SymmetricKey(data: values.webLinkKey)
    }
  }
}
