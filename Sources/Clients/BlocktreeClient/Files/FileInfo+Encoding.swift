// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import SwiftProtobuf

// The mount stores descriptions on this machine's disk, in the format of the schema, so that other releases can read
// them.

extension FileInfo {
  /// The description as a `FileInfo` message of the schema.
  package func encoded() throws -> [UInt8] { try self.message.serializedBytes() }

  /// - Parameter bytes: from ``encoded()``, perhaps of another release.
  package init(encoded bytes: [UInt8]) throws { try self.init(Blocktree_V1_FileInfo(serializedBytes: bytes)) }

  private var message: Blocktree_V1_FileInfo {
    .with {
      $0.fileID = self.id.message
      $0.type = Blocktree_V1_FileType(rawValue: self.type.rawValue) ?? .unspecified
      $0.size = self.size
      $0.version = self.version
      $0.contentToken = self.contentToken ?? ""
      $0.linkCount = self.linkCount
      $0.mode = UInt32(self.mode.rawValue)
      $0.owner = self.owner
      $0.group = self.group
      $0.access = self.access.map(\.message)
      $0.modifiedNs = self.modified.nanoseconds
      if let time = Blocktree_V1_FileTime.beyondInt64(nanoseconds: self.modified.sinceEpoch) { $0.modified = time }
      $0.changedNs = self.changed.nanoseconds
      $0.accessedNs = self.accessed.nanoseconds
      if let time = Blocktree_V1_FileTime.beyondInt64(nanoseconds: self.accessed.sinceEpoch) { $0.accessed = time }
      $0.createdNs = self.created.nanoseconds
      $0.storedBytes = self.storedByteCount
      $0.holeBytes = self.holeByteCount
      $0.servedByGeneration = self.servedByGeneration ?? 0
      $0.isStale = self.isStale
      $0.keyEpoch = self.keyEpoch ?? 0
      $0.readcaps = self.readcaps
      $0.isCutOff = self.isCutOff
      $0.isHeld = self.isHeld
      if let permission = self.sharePermission { $0.sharePermission = UInt32(permission) }
      if let share = self.share { $0.share = share.message }
      if let unix = self.unix { $0.unix = unix.message }
      if let count = self.directoryCount { $0.directoryCount = count }
      if let trash = self.trash { $0.trash = trash.message }
    }
  }
}
