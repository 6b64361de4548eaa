// SPDX-License-Identifier: Apache-2.0

/// The answer to a request. ``FUSEOperation`` names the right answer for each operation; any other becomes EIO.
package enum FUSEReply: Hashable, Sendable {
  /// An `errno`, above zero.
  case failed(Int32)
  case done
  case entry(FUSEEntry)
  /// The answer to a lookup that fails temporarily, of a name that the kernel knows: it still leads to the same node.
  /// After an error, the kernel would drop the name, and unmount filesystems that are mounted there. It ignores all
  /// attributes except the type. The program gets the error from its next request.
  case lastKnownEntry(FUSEEntry)
  case created(FUSEEntry, FUSEOpenReply)
  /// `validFor` is how long the kernel may cache the attributes.
  case attributes(FUSEAttributes, validFor: Duration)
  case opened(FUSEOpenReply)
  case bytes([UInt8])
  /// Number of bytes that were written or copied.
  case written(Int)
  case directory(FUSEDirectoryListing)
  case statistics(FUSEStatistics)
  case lock(FUSELock?)
  case offset(UInt64)
}

/// The file that a name leads to.
package struct FUSEEntry: Hashable, Sendable {
  package var node: FUSENode
  /// If a node number is used again, the generation must be a new one.
  package var nodeReuseGeneration: UInt64
  package var attributes: FUSEAttributes
  /// How long the kernel may cache that the name leads to this node.
  package var nameValidFor: Duration
  package var attributesValidFor: Duration

  package init(
    node: FUSENode, generation: UInt64 = 0, attributes: FUSEAttributes, nameValidFor: Duration = .zero,
    attributesValidFor: Duration = .zero
  ) {
    self.node = node
    self.nodeReuseGeneration = generation
    self.attributes = attributes
    self.nameValidFor = nameValidFor
    self.attributesValidFor = attributesValidFor
  }
}

package struct FUSEAttributes: Hashable, Sendable {
  /// The inode number that programs see as `st_ino`.
  package var inode: UInt64
  /// Type and permissions.
  package var mode: UInt32
  package var linkCount: UInt32
  package var uid: UInt32
  package var gid: UInt32
  package var rdev: UInt32
  package var size: UInt64
  /// In units of 512 bytes.
  package var blockCount: UInt64
  package var accessed: FUSETime
  package var modified: FUSETime
  package var changed: FUSETime

  /// - Parameter blockCount: nil for a file without holes.
  package init(
    inode: UInt64, mode: UInt32, linkCount: UInt32, uid: UInt32, gid: UInt32, device: UInt32 = 0, size: UInt64,
    blockCount: UInt64? = nil, accessed: FUSETime, modified: FUSETime, changed: FUSETime
  ) {
    self.inode = inode
    self.mode = mode
    self.linkCount = linkCount
    self.uid = uid
    self.gid = gid
    self.rdev = device
    self.size = size
    self.blockCount = blockCount ?? (size / 512 + (size % 512 > 0 ? 1 : 0))
    self.accessed = accessed
    self.modified = modified
    self.changed = changed
  }
}

/// An open file or directory.
package struct FUSEOpenReply: Hashable, Sendable {
  package struct Options: OptionSet, Hashable, Sendable {
    package let rawValue: UInt32

    package init(rawValue: UInt32) { self.rawValue = rawValue }

    /// Each read and write of a program reaches the filesystem, without the page cache. Needed for O_APPEND, because
    /// only the filesystem knows the end of the file.
    package static let direct = Options(rawValue: 1 << 0)
    /// Like `direct`, if the kernel can map such a file into memory (from Linux 6.6 on). Otherwise, it has no effect.
    package static let directIfMappable = Options(rawValue: 1 << 31)
    /// The kernel may keep its cached contents, because the file has not changed.
    package static let keepsCache = Options(rawValue: 1 << 1)
  }

  package var handle: FUSEHandle
  package var options: Options

  package init(_ handle: FUSEHandle, _ options: Options = []) {
    self.handle = handle
    self.options = options
  }
}

/// The statistics that `df` shows.
package struct FUSEStatistics: Hashable, Sendable {
  /// Size of the blocks that are counted below, in bytes.
  package var blockSize: UInt32
  package var blockCount: UInt64
  package var freeBlockCount: UInt64
  /// Free blocks for users who are not root.
  package var availableBlockCount: UInt64
  package var fileCountMax: UInt64
  package var freeFileCount: UInt64
  /// Maximum length of a name in bytes.
  package var nameByteCountMax: UInt32

  package init(
    blockSize: UInt32, blockCount: UInt64, freeBlockCount: UInt64, availableBlockCount: UInt64, fileCount: UInt64,
    freeFileCount: UInt64, longestName: UInt32
  ) {
    self.blockSize = blockSize
    self.blockCount = blockCount
    self.freeBlockCount = freeBlockCount
    self.availableBlockCount = availableBlockCount
    self.fileCountMax = fileCount
    self.freeFileCount = freeFileCount
    self.nameByteCountMax = longestName
  }
}
