// SPDX-License-Identifier: Apache-2.0

/// Why the store refused or failed a call. Acknowledged changes always stay, and no other change is reported as done.
package enum StoreError: Error, Hashable, Sendable {
  /// The disk is full. Only this change is refused; later ones succeed when there is space again.
  case noSpace
  /// A write or sync failed, so the contents of the disk are unknown. Later calls throw this, too. Reopen the
  /// directory.
  case failed(String)
  /// Bytes on the disk are damaged. They are never returned as data.
  case damaged(DamagePlace)
  /// The directory was written by a newer release.
  case newerFormat(found: UInt32, supported: UInt32)
  /// Another process, or another store of this process, has the directory open.
  case locked
  /// The directory does not contain a store.
  case notAStore
  /// `create` found an existing store.
  case alreadyExists
  /// This version of the inode is no longer kept, or does not exist yet. `current` is the newest version; nil if the
  /// inode does not exist any more.
  case versionGone(inode: UInt64, version: UInt64, current: UInt64?)
  /// A record with this inode number does not exist.
  case unknownInode(UInt64)
  /// Too many changes are waiting. `SectorStore.waitForQueueSpace()` suspends until there is space in the queue.
  case queueFull
  /// The requested log entries can no longer be read whole. Only a snapshot contains their changes.
  case entriesGone
  /// In a cluster only: this member is not the leader, so nothing was done.
  case notLeader
  /// In a cluster only: this member stopped being the leader while the change was in progress. The change may have been
  /// applied, or may be applied later.
  case leadershipLost
  /// In a cluster only: this member follows, and does not catch up with the leader, so it cannot read.
  case behindLeader
  /// The store was closed. In a cluster also: a cancelled task stopped waiting for the confirmation of a read.
  case closed
  /// The change breaks this rule of ``Change``. Nothing was done.
  case invalidChange(ChangeFault)
  /// A condition of the change does not hold. `current` is the present version; nil if the record does not exist.
  case conditionFailed(inode: UInt64, current: UInt64?)
  /// The operation was applied before; look up its result.
  case alreadyApplied(SessionID, sequence: UInt64)
  /// The operation is older than the results that the session remembers, so it is unknown whether it was applied.
  case operationTooOld(SessionID, sequence: UInt64)
  /// The session is not open, or was dropped as the least recently used.
  case unknownSession(SessionID)
  /// The change would exceed a limit on space. `used` includes the `growth` bytes that the change would add. Nothing
  /// was done.
  case quotaExceeded(Quota, growth: UInt64)
  /// The change would move a directory with more inodes than this into or out of a limit on space. Nothing was done.
  case quotaMoveTooLarge(inodesMax: Int)
  /// The operating system refused a file operation while opening or reading.
  case io(FileError)

  /// The store cannot continue after this, because it could give one slot to two blocks.
  static let slotFreedTwice: StoreError = .damaged(.index("a slot was freed twice"))
}

/// The place of damage. The names of cases and labels are stored with ``KnownDamage``.
package enum DamagePlace: Codable, Hashable, Sendable {
  /// The header file of the store.
  case header
  /// A frame of the log, by the number of its segment and the offset in it, in bytes.
  case log(segment: UInt64, offset: UInt64)
  /// An entry of the log whose frame is valid but whose content is not.
  case logEntry(LogIndex)
  /// An inode record.
  case record(UInt64)
  /// One block: a sector at level 0, a tree node above.
  case block(inode: UInt64, level: UInt8, index: UInt64)
  /// The row with the slots of a group of 64 blocks.
  case blockMap(inode: UInt64, level: UInt8, group: UInt64)
  case certificate(Digest)
  case fact(String)
  case session(SessionID)
  /// Another part of the index, or the index as a whole. The string is the name of the part, or an error message.
  case index(String)
}

/// The rule that a change breaks.
package enum ChangeFault: String, Hashable, Sendable {
  case recordTooLong, extraTooLong, resultTooLong, ownerTooLong, certificateTooLong, factTooLong
  case tooManyParents, changeTooLong
  /// The entry would take more than a quarter of a log segment, even without its blocks.
  case entryTooLong
  /// Inode numbers are 1 to 2^63 - 1.
  case inodeOutOfRange
  case inodeTwice
  case versionTooHigh
  /// Sequence numbers begin at 1.
  case sequenceZero
  /// A record's version must be higher than that of the inode's stored record.
  case versionNotHigher
  /// Blocks and truncations need a `put` of their inode in the same change.
  case blocksWithoutRecord
  case blockSizeWrong, blockIndexTooHigh, blocksOverlap
  case truncatedTwice, operationTwice
  case quotaCommandMalformed
}
