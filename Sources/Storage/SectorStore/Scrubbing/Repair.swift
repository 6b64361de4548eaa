// SPDX-License-Identifier: Apache-2.0

/// A damaged block, identified so that other members can find it. Members have the same blocks in different slots.
package struct DamagedBlock: Hashable, Sendable {
  package var inode: UInt64
  package var level: UInt8
  package var index: UInt64
  /// The checksum of the intact bytes: the low half of their XXH64.
  package var expectedChecksum: UInt32

  package init(inode: UInt64, level: UInt8, index: UInt64, checksum: UInt32) {
    self.inode = inode
    self.level = level
    self.index = index
    self.expectedChecksum = checksum
  }

  var place: DamagePlace { .block(inode: self.inode, level: self.level, index: self.index) }
}

/// The result of an attempt to repair a damaged place.
package enum RepairOutcome: Hashable, Sendable {
  /// The place is repaired, durably.
  case repaired
  /// The place is not damaged, or no longer used.
  case unneeded
  /// Not possible yet: log entries are not applied, a snapshot is open, or the disk is full. Try again later.
  case waits
  /// The repair needs the bytes of this block, which another member may have.
  case needsBlock(DamagedBlock)
  /// The given bytes are wrong, or the disk cannot store them.
  case failed
  /// The remaining data does not tell what was lost. The store must be replaced by a copy of another member's store.
  case needsNewStore
}
