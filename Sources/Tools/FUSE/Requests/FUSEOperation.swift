// SPDX-License-Identifier: Apache-2.0

/// The operation of a request, with its answer after the arrow. Each operation may also fail with
/// ``FUSEReply/failed(_:)``.
///
/// The names are those of the kernel's operations. Operations without a case here are answered with ENOSYS, and the
/// kernel works without them. File names have 1 to 1,024 bytes, without a zero or a slash, and are neither "." nor
/// "..". `flags` are those of `open(2)`. `mode` has type and permissions, without the bits of the caller's umask.
package enum FUSEOperation: Hashable, Sendable {
  // Names. `node` is the directory.

  /// → ``FUSEReply/entry(_:)``, or ENOENT.
  case lookup(name: [UInt8])
  /// Opens the file if it exists, unless `flags` contain O_EXCL. → ``FUSEReply/created(_:_:)``
  case create(name: [UInt8], mode: UInt32, flags: Int32, clearsSetID: Bool)
  /// Creates a file, FIFO, socket or device. → ``FUSEReply/entry(_:)``
  case mknod(name: [UInt8], mode: UInt32, device: UInt32)
  /// → ``FUSEReply/entry(_:)``
  case mkdir(name: [UInt8], mode: UInt32)
  /// → ``FUSEReply/entry(_:)``
  case symlink(name: [UInt8], target: [UInt8])
  /// Adds a name for `existing`. → ``FUSEReply/entry(_:)`` of that node.
  case link(existing: FUSENode, name: [UInt8])
  /// → ``FUSEReply/done``
  case unlink(name: [UInt8])
  /// → ``FUSEReply/done``
  case rmdir(name: [UInt8])
  /// → ``FUSEReply/done``
  case rename(name: [UInt8], directory: FUSENode, newName: [UInt8], FUSERenameOptions)

  // Attributes.

  /// → ``FUSEReply/attributes(_:validFor:)``
  case getattr(FUSEHandle?)
  /// → ``FUSEReply/attributes(_:validFor:)``
  case setattr(FUSEAttributeChange)
  /// → ``FUSEReply/bytes(_:)``
  case readlink
  /// Checks whether the caller has the permissions in `mask`: R_OK, W_OK and X_OK.
  /// → ``FUSEReply/done``
  case access(mask: UInt32)
  /// → ``FUSEReply/statistics(_:)``
  case statfs

  // Extended attributes. This module handles buffers that are too small, and requests for the size alone.

  /// → ``FUSEReply/bytes(_:)``, or ENODATA.
  case getxattr(name: [UInt8])
  /// Returns all names, each followed by a zero. → ``FUSEReply/bytes(_:)``
  case listxattr
  /// → ``FUSEReply/done``
  case setxattr(name: [UInt8], value: [UInt8], FUSESetxattrCondition)
  /// → ``FUSEReply/done``
  case removexattr(name: [UInt8])

  // Open files.

  /// Opens a file. If the flags contain O_TRUNC, also truncates it, and clears its set-id bits if `clearsSetID`.
  /// → ``FUSEReply/opened(_:)``
  case open(flags: Int32, clearsSetID: Bool)
  /// Reads bytes; fewer than requested at the end of the file. With `fillsCache`, the request is for whole pages
  /// of the kernel's cache, and the kernel pads a short answer with zeros. → ``FUSEReply/bytes(_:)``
  case read(FUSEHandle, offset: UInt64, byteCount: Int, flags: Int32, fillsCache: Bool = false)
  /// → ``FUSEReply/written(_:)``
  case write(FUSEWrite)
  /// One descriptor of the file was closed; others may still be open. `close(2)` returns the error. The owner's POSIX
  /// locks must be released.
  /// → ``FUSEReply/done``
  case flush(FUSEHandle, FUSELockOwner)
  /// The last descriptor was closed. Errors are ignored. If a lock owner is given, its `flock` must be released.
  /// → ``FUSEReply/done``
  case release(FUSEHandle, flags: Int32, flock: FUSELockOwner?)
  /// → ``FUSEReply/done``
  case fsync(FUSEHandle, dataOnly: Bool)
  /// `mode` is that of `fallocate(2)`.
  /// → ``FUSEReply/done``
  case fallocate(FUSEHandle, offset: UInt64, byteCount: UInt64, mode: UInt32)
  /// `whence` is SEEK_DATA or SEEK_HOLE. → ``FUSEReply/offset(_:)``
  case lseek(FUSEHandle, offset: UInt64, whence: Int32)
  /// → ``FUSEReply/written(_:)``
  case copyFileRange(FUSECopy)

  // Locks.

  /// Returns a conflicting lock, or nil. → ``FUSEReply/lock(_:)``
  case getlk(FUSEHandle, FUSELock)
  /// Takes, changes or releases a lock. If another lock conflicts, waits if `waits`, or fails with EAGAIN.
  /// → ``FUSEReply/done``
  case setlk(FUSEHandle, FUSELock, waits: Bool)

  // Open directories.

  /// → ``FUSEReply/opened(_:)``
  case opendir(flags: Int32)
  /// Lists the entries after the one with this offset; 0 is the beginning. An empty listing marks the end.
  /// → ``FUSEReply/directory(_:)``
  case readdir(FUSEHandle, offset: UInt64, FUSEDirectoryListing.Options)
  /// → ``FUSEReply/done``
  case releasedir(FUSEHandle)
  /// → ``FUSEReply/done``
  case fsyncdir(FUSEHandle, dataOnly: Bool)
}

/// The flags of `renameat2(2)`. Other flags are refused before they reach a filesystem.
package struct FUSERenameOptions: OptionSet, Hashable, Sendable {
  package let rawValue: UInt32

  package init(rawValue: UInt32) { self.rawValue = rawValue }

  /// Fail with EEXIST if the new name exists.
  package static let noReplace = FUSERenameOptions(rawValue: 1)
  /// Exchange the files of both names, which must exist.
  package static let exchange = FUSERenameOptions(rawValue: 2)
}

/// When to set an extended attribute.
package enum FUSESetxattrCondition: Hashable, Sendable {
  case always
  /// Otherwise, fail with EEXIST.
  case ifAbsent
  /// Otherwise, fail with ENODATA.
  case ifPresent
}

/// Changes of attributes. Those that are nil stay.
package struct FUSEAttributeChange: Hashable, Sendable {
  package enum Time: Hashable, Sendable {
    /// The filesystem's present time.
    case now
    case at(FUSETime)
  }

  /// The open file that the program used. It permits everything for which the file was opened.
  package var handle: FUSEHandle?
  /// Permissions and set-id bits, 0 to 0o7777.
  package var mode: UInt32?
  package var uid: UInt32?
  package var gid: UInt32?
  package var size: UInt64?
  package var accessed: Time?
  package var modified: Time?
  /// Whether to clear the set-id bits, because a user who may not keep them truncates the file or changes its owner.
  package var clearsSetID = false

  package init() {}
}

package struct FUSEWrite: Hashable, Sendable {
  package var handle: FUSEHandle
  /// With O_APPEND, this is only the kernel's idea of the file's end: another machine may have appended since.
  package var offset: UInt64
  package var bytes: [UInt8]
  /// The flags of the open file.
  package var flags: Int32
  /// Whether to clear the set-id bits, because the writer may not keep them.
  package var clearsSetID: Bool
  /// Whether the bytes come from the page cache, for a memory-mapped file. Then `handle` is any one that was opened for
  /// writing, and the caller is unknown.
  package var isFromCache: Bool

  package init(
    handle: FUSEHandle, offset: UInt64, bytes: [UInt8], flags: Int32, clearsSetID: Bool = false,
    isFromCache: Bool = false
  ) {
    self.handle = handle
    self.offset = offset
    self.bytes = bytes
    self.flags = flags
    self.clearsSetID = clearsSetID
    self.isFromCache = isFromCache
  }
}

/// A copy within the filesystem. The request's node is the source.
package struct FUSECopy: Hashable, Sendable {
  package var source: FUSEHandle
  package var sourceOffset: UInt64
  package var targetNode: FUSENode
  package var target: FUSEHandle
  package var targetOffset: UInt64
  package var byteCount: UInt64

  package init(
    source: FUSEHandle, sourceOffset: UInt64, targetNode: FUSENode, target: FUSEHandle, targetOffset: UInt64,
    byteCount: UInt64
  ) {
    self.source = source
    self.sourceOffset = sourceOffset
    self.targetNode = targetNode
    self.target = target
    self.targetOffset = targetOffset
    self.byteCount = byteCount
  }
}

/// A lock on a range of a file, or with `flock` on the whole file.
package struct FUSELock: Hashable, Sendable {
  package enum Kind: Hashable, Sendable {
    case shared, exclusive, none
  }

  package var kind: Kind
  /// From the first byte to the last. `Int64.max` includes all later bytes.
  package var range: ClosedRange<UInt64>
  package var owner: FUSELockOwner
  /// The process that holds or requests the lock.
  package var pid: UInt32
  /// Locks of `flock(2)` and POSIX locks never conflict with each other.
  package var isFlock: Bool

  package init(kind: Kind, range: ClosedRange<UInt64>, owner: FUSELockOwner, pid: UInt32, isFlock: Bool) {
    self.kind = kind
    self.range = range
    self.owner = owner
    self.pid = pid
    self.isFlock = isFlock
  }
}
