// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import SwiftProtobuf
package import Trust

/// A name in a directory and the inode that it refers to.
package struct DirectoryEntry: Hashable, Sendable {
  static let nameEndByteCountMax: Int = 64

  package var name: PathComponent {
    didSet { if self.name != oldValue { self.nameEnd = [] } }
  }
  /// For an item in the trash: the end of the original name that does not fit into ``name``. Another name clears it.
  package var nameEnd: [UInt8] = []
  package var fileID: FileID
  package var type: FileType
  /// The key of that inode; nil if the inode is not encrypted, or its key is not shared through the directory.
  package var key: FileKey?
  /// The epoch of the directory's key in which this key was created, or last found to be known only to holders of the
  /// directory's key.
  package var safeInDirectoryEpoch: UInt32 = 1
  /// Whether principals without the directory's key may know this key, for instance after a move.
  package var isMarkedCompromised = false
  /// The next key, while the key of an inode in another cluster is being replaced. One commit cannot change both the
  /// entry and that inode.
  package var nextKey: FileKey?

  package init(name: PathComponent, fileID: FileID, type: FileType, key: FileKey?) {
    self.name = name
    self.fileID = fileID
    self.type = type
    self.key = key
  }

  /// Whether a principal without the directory's key of this epoch may know this key. If so, seal nothing more under
  /// it.
  package func isCompromised(in directoryEpoch: UInt32) -> Bool {
    self.key != nil && (self.isMarkedCompromised || self.nextKey != nil || self.safeInDirectoryEpoch < directoryEpoch)
  }

  /// Whether anything but the directory's keys-only rotations has compromised this key.
  package func needsResealing(in directory: ContentPart) -> Bool {
    self.isCompromised(in: UInt32(clamping: Int(directory.keyEpoch) - directory.keysOnlyRotations))
  }

  package static func == (left: Self, right: Self) -> Bool {
    left.name == right.name && left.fileID == right.fileID && left.type == right.type && left.key == right.key
      && left.safeInDirectoryEpoch == right.safeInDirectoryEpoch
      && left.isMarkedCompromised == right.isMarkedCompromised
      && left.nextKey == right.nextKey && left.nameEnd == right.nameEnd
  }

  package func hash(into hasher: inout Hasher) {
    hasher.combine(self.name)
    hasher.combine(self.fileID)
  }
}

/// One sector of a directory in format 1: the length of a message (4 bytes, big-endian), the message, zeros.
package enum DirectorySector {
  /// The number of this format, as stored in the directory's content part.
  package static let format: UInt32 = 1
  /// Bytes of the length that precedes the message.
  package static let headerByteCount = 4

  /// An upper bound for the bytes of an entry, including its tag and length.
  package static func byteCountMax(of entry: DirectoryEntry) -> Int {
    Self.byteCountMax(
      nameByteCount: entry.name.bytes.count, nameEndByteCount: entry.nameEnd.count, hasKey: entry.key != nil,
      safeInDirectoryEpoch: entry.safeInDirectoryEpoch, isMarkedCompromised: entry.isMarkedCompromised,
      hasNextKey: entry.nextKey != nil)
  }

  static func byteCountMax(
    nameByteCount: Int, nameEndByteCount: Int, hasKey: Bool, safeInDirectoryEpoch: UInt32, isMarkedCompromised: Bool,
    hasNextKey: Bool
  ) -> Int {
    // name (3 + 255), file id (2 + 22), type (2), key (34), epoch (6), entry tag and length (3).
    var byteCount = nameByteCount + 3 + 24 + 2 + (hasKey ? 40 : 0) + 4
    if nameEndByteCount > 0 { byteCount += 2 + nameEndByteCount }
    if safeInDirectoryEpoch > 1 { byteCount += 6 }
    if isMarkedCompromised { byteCount += 2 }
    // The epoch of the next key is not stored: it is always the one after the present key's.
    if hasNextKey { byteCount += 34 }
    return byteCount
  }

  /// Encodes entries as one sector.
  ///
  /// - Throws: `shapeMismatch` if the entries do not fit.
  package static func encode(
    _ entries: some Sequence<DirectoryEntry>, sectorSize: Int
  ) throws(IntegrityError) -> [UInt8] {
    var message = Blocktree_V1_DirectorySector()
    message.entries = entries.map(Self.message)
    let body: [UInt8]
    do { body = try message.serializedBytes() } catch { throw .malformed }
    return try Self.padded(body, sectorSize: sectorSize)
  }

  /// Makes a sector from a serialized message: the length of the message, the message, and zeros.
  ///
  /// - Throws: `shapeMismatch` if the message does not fit.
  static func padded(_ body: [UInt8], sectorSize: Int) throws(IntegrityError) -> [UInt8] {
    guard body.count + Self.headerByteCount <= sectorSize else { throw .shapeMismatch }
    var bytes = withUnsafeBytes(of: UInt32(body.count).bigEndian, Array.init)
    bytes.reserveCapacity(sectorSize)
    bytes += body
    bytes += [UInt8](repeating: 0, count: sectorSize - bytes.count)
    return bytes
  }

  /// Returns the serialized message in a sector.
  static func body(_ bytes: ArraySlice<UInt8>) throws(IntegrityError) -> [UInt8] {
    guard bytes.count >= Self.headerByteCount else { return [] }
    let length = bytes.prefix(4).reduce(0) { $0 << 8 | Int($1) }
    guard length <= bytes.count - Self.headerByteCount else { throw .malformed }
    return Array(bytes[bytes.startIndex + 4..<bytes.startIndex + 4 + length])
  }

  /// The entries of a decrypted sector, in the order in which they were added.
  package static func decode(_ bytes: ArraySlice<UInt8>) throws(IntegrityError) -> [DirectoryEntry] {
    let body = try Self.body(bytes)
    let message: Blocktree_V1_DirectorySector
    do { message = try Blocktree_V1_DirectorySector(serializedBytes: body) } catch { throw .malformed }
    var entries: [DirectoryEntry] = []
    entries.reserveCapacity(message.entries.count)
    for stored in message.entries { entries.append(try Self.entry(stored)) }
    return entries
  }

  static func message(_ entry: DirectoryEntry) -> Blocktree_V1_StoredEntry {
    .with {
      $0.name = Data(entry.name.bytes)
      $0.fileID = entry.fileID.message
      $0.type = entry.type.message
      if !entry.nameEnd.isEmpty { $0.nameEnd = Data(entry.nameEnd) }
      guard let key = entry.key else { return }
      $0.key = Data(key.bytes)
      $0.keyEpoch = key.epoch
      if entry.safeInDirectoryEpoch > 1 { $0.drawnInEpoch = entry.safeInDirectoryEpoch }
      $0.isExposed = entry.isMarkedCompromised
      if let next = entry.nextKey { $0.nextKey = Data(next.bytes) }
    }
  }

  static func entry(_ stored: Blocktree_V1_StoredEntry) throws(IntegrityError) -> DirectoryEntry {
    var entry: DirectoryEntry
    do {
      entry = DirectoryEntry(
        name: try PathComponent(bytes: Array(stored.name)), fileID: try FileID(stored.fileID),
        type: try FileType(stored.type),
        key: stored.key.isEmpty ? nil : FileKey(bytes: stored.key, epoch: stored.keyEpoch))
    } catch {
      throw .malformed
    }
    guard stored.key.isEmpty == (entry.key == nil), stored.nameEnd.count <= DirectoryEntry.nameEndByteCountMax else {
      throw .malformed
    }
    if !stored.nameEnd.isEmpty { entry.nameEnd = Array(stored.nameEnd) }
    guard let key = entry.key else {
      guard stored.nextKey.isEmpty else { throw .malformed }
      return entry
    }
    entry.safeInDirectoryEpoch = max(1, stored.drawnInEpoch)
    entry.isMarkedCompromised = stored.isExposed
    if !stored.nextKey.isEmpty {
      guard let next = FileKey(bytes: stored.nextKey, epoch: key.epoch + 1) else { throw .malformed }
      entry.nextKey = next
    }
    return entry
  }
}
