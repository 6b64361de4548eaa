// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The bytes and attributes of a new file that exists only in memory.
struct DeferredContent: Sendable {
  /// Larger files are stored as without deferring.
  static let byteCountMax: Int = 512 << 10

  /// Has version 0, so that every stored version is newer.
  private(set) var info: FileInfo
  private(set) var bytes: [UInt8] = []
  private(set) var prepared: PreparedFile
  let isExclusive: Bool

  init(_ id: FileID, _ creation: FileCreation, owner: String, group: String) {
    let now: Timestamp = .now
    self.info = FileInfo(
      id: id, type: .file, size: 0, version: 0, linkCount: 1, mode: creation.mode, owner: owner, group: group,
      access: [], modified: now, changed: now, accessed: now, created: now, storedByteCount: 0, unix: creation.unix)
    self.prepared = PreparedFile(id: id, mode: creation.mode)
    self.prepared.process = creation.process
    self.isExclusive = creation.isExclusive
  }

  /// Returns false, and changes nothing, if the file must be stored first. Holes need that, too.
  mutating func write(_ more: [UInt8], at offset: UInt64?, setting attributes: WrittenAttributes) -> Bool {
    let start: Int = offset.map { Int(clamping: $0) } ?? self.bytes.count
    let changes = AttributeChanges(
      mode: attributes.mode, accessed: attributes.accessed, modified: attributes.modified ?? .now)
    guard start <= self.bytes.count, start + more.count <= Self.byteCountMax, self.set(changes) else { return false }
    self.bytes.replaceSubrange(start..<min(start + more.count, self.bytes.count), with: more)
    self.info.size = UInt64(self.bytes.count)
    // Programs treat a file with fewer blocks than bytes as sparse.
    self.info.storedByteCount = (self.info.size + 4_095) / 4_096 * 4_096
    return true
  }

  /// Returns false, and changes nothing, if the file must be stored first.
  mutating func set(_ changes: AttributeChanges) -> Bool {
    guard changes.canBeDeferred else { return false }
    self.info.apply(changes)
    self.prepared.mode = self.info.mode
    self.prepared.group = changes.group ?? self.prepared.group
    self.prepared.accessed = changes.accessed ?? self.prepared.accessed
    self.info.accessed = self.prepared.accessed ?? self.info.modified
    self.info.changed = .now
    return true
  }
}
