// SPDX-License-Identifier: Apache-2.0

/// A set of changes that is applied as a whole or not at all, as one entry of the log.
///
/// Removals and truncations are applied first, then block writes, regardless of the order in which they were added.
package struct Change: Sendable {
  /// The term of the entry if the store numbers it itself; never lower than that of the previous change.
  package var term: UInt64
  /// Conditions that are checked when the change is applied, after all changes before it in the log. If one fails, no
  /// replica applies any part of the change.
  package var conditions: [Condition] = []
  package var records: [RecordChange] = []
  /// Blocks belong to the version that the change gives to the record of their inode.
  package var blocks: [BlockRangeWrite] = []
  package var truncations: [Truncation] = []
  package var sessionsOpened: [SessionOpening] = []
  package var operations: [Operation] = []
  package var certificates: [Certificate] = []
  package var facts: [Fact] = []
  /// Data of the layer above, up to 64 KiB. It is stored only in the log entry.
  package var callerData: [UInt8] = []

  package init(term: UInt64 = 0) { self.term = term }

  /// A mark in `callerData`: the change does not increase the amount of stored data. The proposer sets it, and the
  /// other members read it from the log.
  package static let nonGrowingMark: [UInt8] = [1]

  /// Whether the change is accepted on a full disk: it has no blocks, or it has few and does not increase the amount of
  /// stored data.
  package var isAllowedOnFullDisk: Bool {
    self.blocks.isEmpty
      || (self.callerData == Self.nonGrowingMark && QueuedWork.blockBytes(self) <= Self.fullDiskBlockBytesMax)
  }

  /// The most bytes of blocks in a change on a full disk. Larger changes need free space, because the old blocks still
  /// exist while the new ones are written.
  private static let fullDiskBlockBytesMax = 1 << 20

  /// Approximate size of the change on disk and on the network, in bytes.
  package var byteCount: Int { QueuedWork.blockBytes(self) + LoggedChange.byteCountMaxWithoutBlocks(of: self) }

  /// Throws if the change is invalid for every store with this configuration, whatever the store contains.
  package func check(_ configuration: StoreConfiguration) throws(StoreError) {
    if let fault = self.fault(configuration) { throw .invalidChange(fault) }
  }

  package struct Condition: Hashable, Sendable {
    package var inode: UInt64
    /// The version that the newest record must have; nil if the record must not exist.
    package var version: UInt64?
    /// The SHA-256 digest of the newest record's bytes; nil for any. The version alone is not enough: if a change
    /// failed, a later one may have used the same version for another record.
    package var digest: Digest?

    package init(inode: UInt64, version: UInt64?, digest: Digest? = nil) {
      self.inode = inode
      self.version = version
      self.digest = digest
    }
  }

  /// Truncates an inode: all blocks after the kept ones become holes.
  package struct Truncation: Hashable, Sendable {
    package var inode: UInt64
    /// The number of blocks to keep at level 0, 1, ...; levels not mentioned keep none.
    package var keptCounts: [UInt64]

    package init(inode: UInt64, keptCounts: [UInt64]) {
      self.inode = inode
      self.keptCounts = keptCounts
    }
  }

  /// Opens a session. Has no effect if the session is open.
  package struct SessionOpening: Hashable, Sendable {
    package var session: SessionID
    /// The session's owner: bytes of the layer above, up to 4,096.
    package var owner: [UInt8]
    /// Seconds since 1970, set by the layer above.
    package var openedAt: Int64

    package init(session: SessionID, owner: [UInt8], openedAt: Int64) {
      self.session = session
      self.owner = owner
      self.openedAt = openedAt
    }
  }

  /// A remembered operation, so that a retry is not applied twice.
  package struct Operation: Hashable, Sendable {
    package var session: SessionID
    package var sequence: UInt64
    /// The answer to a retry, up to 1,024 bytes.
    package var result: [UInt8]

    package init(session: SessionID, sequence: UInt64, result: [UInt8]) {
      self.session = session
      self.sequence = sequence
      self.result = result
    }
  }

  /// Bytes that are looked up by their digest, up to 64 KiB. Adding them again has no effect.
  package struct Certificate: Hashable, Sendable {
    package var digest: Digest
    package var bytes: [UInt8]

    package init(digest: Digest, bytes: [UInt8]) {
      self.digest = digest
      self.bytes = bytes
    }
  }

  /// A small named value, such as superblock facts or counters. Names have up to 255 bytes, values up to 64 KiB. An
  /// empty value removes the fact.
  package struct Fact: Hashable, Sendable {
    package var key: String
    package var value: [UInt8]

    package init(key: String, value: [UInt8]) {
      self.key = key
      self.value = value
    }
  }
}

package enum RecordChange: Hashable, Sendable {
  /// Replaces the newest record. The version must be higher than that of the previous record.
  case put(StoredRecord)
  /// Removes the record and all of its blocks. Pinned versions stay readable.
  case remove(inode: UInt64)

  var inode: UInt64 {
    switch self {
    case .put(let record): record.inode
    case .remove(let inode): inode
    }
  }
}

/// An inode record. The store does not interpret its bytes; the other fields are for the index.
package struct StoredRecord: Hashable, Sendable {
  package var inode: UInt64
  package var version: UInt64
  /// The record itself; up to 64 KiB.
  package var bytes: [UInt8]
  /// The directories that contain the inode, for ``SectorStore/inodes(parent:)``; up to 1,024.
  package var parents: [UInt64]
  package var flags: RecordFlags

  package init(inode: UInt64, version: UInt64, bytes: [UInt8], parents: [UInt64] = [], flags: RecordFlags = []) {
    self.inode = inode
    self.version = version
    self.bytes = bytes
    self.parents = parents
    self.flags = flags
  }
}

package struct RecordFlags: OptionSet, Hashable, Sendable {
  package let rawValue: UInt32
  package init(rawValue: UInt32) { self.rawValue = rawValue }
  package static let credential = RecordFlags(rawValue: 1 << 0)
  package static let pendingMark = RecordFlags(rawValue: 1 << 1)
  /// A held file that has a name.
  package static let held: RecordFlags = RecordFlags(rawValue: 1 << 2)
}

/// One or more consecutive blocks of one inode and level.
///
/// The initialiser computes the checksums on the caller's thread, because the store has only one writing thread.
package struct BlockRangeWrite: Sendable {
  package let inode: UInt64
  package let level: UInt8
  /// The index of the first block.
  package let firstIndex: UInt64
  package let bytes: ArraySlice<UInt8>
  package let blockSize: Int
  let checksums: [UInt32]

  package var count: Int { self.checksums.count }

  /// - Parameters:
  ///   - bytes: whole blocks; an incomplete last block makes the change invalid.
  ///   - blockSize: the store's sector size at level 0, 4,096 above.
  package init(inode: UInt64, level: UInt8, index: UInt64, bytes: ArraySlice<UInt8>, blockSize: Int) {
    self.inode = inode
    self.level = level
    self.firstIndex = index
    self.bytes = bytes
    self.blockSize = blockSize
    self.checksums = bytes.withUnsafeBytes { raw in
      guard blockSize > 0 else { return [] }
      return (0..<raw.count / blockSize).map { number in
        Checksum.ofBlock(UnsafeRawBufferPointer(rebasing: raw[number * blockSize..<(number + 1) * blockSize]))
      }
    }
  }

  package init(inode: UInt64, level: UInt8, index: UInt64, bytes: [UInt8], blockSize: Int) {
    self.init(inode: inode, level: level, index: index, bytes: bytes[...], blockSize: blockSize)
  }
}
