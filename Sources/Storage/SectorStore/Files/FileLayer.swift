// SPDX-License-Identifier: Apache-2.0

/// Why a file operation failed.
package enum FileError: Error, Hashable, Sendable {
  case noSpace
  case notFound
  case exists
  case locked
  /// Any other failure, with the operation and the system's error number.
  case failed(operation: String, code: Int32)
}

/// Access to the disk for the log and the data files. Tests replace it with a disk that loses power. (SQLite has its
/// own files; see ``StoreIndex``.)
///
/// Callers use `any` instead of generic parameters: each call is a system call, so dynamic dispatch costs nothing in
/// comparison. Files are class instances, so no boxes are allocated.
package protocol FileLayer: Sendable {
  /// Creates a directory with mode 0700. An existing directory is left unchanged.
  func makeDirectory(_ path: String) throws(FileError)
  /// Names of the entries of a directory, sorted.
  func list(_ directory: String) throws(FileError) -> [String]
  /// Opens a file for reading and writing. With `create`, a missing file is created with mode 0600.
  func open(_ path: String, create: Bool) throws(FileError) -> any StoreFile
  /// Opens an existing file for reads and writes that bypass the page cache; nil if that is not possible.
  func openUncached(_ path: String) -> UncachedFile?
  func rename(_ path: String, to newPath: String) throws(FileError)
  /// Gives a file a second name. Throws if the filesystem has no hard links.
  func link(_ path: String, to newPath: String) throws(FileError)
  func remove(_ path: String) throws(FileError)
  /// Makes created, renamed and removed names in this directory durable.
  func syncDirectory(_ path: String) throws(FileError)
  /// Takes the lock on this file, until `release` is called on the result. Throws `locked`.
  func lock(_ path: String) throws(FileError) -> any FileLock
  /// Free space in bytes on the filesystem of this path.
  func freeBytes(_ path: String) throws(FileError) -> UInt64
}

extension FileLayer {
  package func openUncached(_ path: String) -> UncachedFile? { nil }
}

extension FileLayer {
  package func link(_ path: String, to newPath: String) throws(FileError) { throw .failed(operation: "link", code: 0) }
}

package protocol FileLock: AnyObject, Sendable {
  func release()
}

/// An open file, which is closed when the last reference is gone.
package protocol StoreFile: AnyObject, Sendable {
  /// Reads up to the buffer's size; 0 at the end of the file. May read less than requested.
  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int
  /// Reads only bytes that are in memory; nil if the read would have to wait for the disk.
  func readCached(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int?
  /// Returns the number of bytes written, which may be less than requested.
  func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError) -> Int
  /// `fdatasync`: makes the contents durable, and the size if it is needed to read them.
  func sync() throws(FileError)
  /// Asks the disk to start writing unsynced bytes, without waiting for the end. It may wait for the disk's queue. This
  /// is a hint: it makes nothing durable, and ``sync()`` still reports every error.
  func beginSync()
  /// Allocates disk space for a range and extends the file if it is shorter, so that the first write there has space.
  /// If this fails, the range may have lost its disk space, so it must not contain data.
  func allocate(_ range: Range<UInt64>) throws(FileError)
  /// Releases the disk space of a range, which then reads as zeros. Throws if the filesystem does not support this.
  func deallocate(_ range: Range<UInt64>) throws(FileError)
  /// Whether a part of the file has no disk space.
  var isSparse: Bool { get }
  /// Whether the filesystem has several copies of the file, but lacks the checksums that tell which one is intact.
  var disablesMirrorRepair: Bool { get }
  /// Whether all disk space of a range is allocated. If not, the call may release the space of the whole range, so the
  /// range must not contain data.
  func isAllocatedElseDeallocate(_ range: Range<UInt64>) -> Bool
  func size() throws(FileError) -> UInt64
  /// Drops cached copies of synced bytes, so that the next read comes from the disk. A `byteCount` of 0 means all.
  /// This is a hint: unsynced bytes stay, and so do large pages that reach beyond the range.
  func dropPageCache(byteCount: Int, at offset: UInt64)
  /// Asks the system to read these bytes into its cache, and none beyond them. This is a hint, too.
  func prefetch(byteCount: Int, at offset: UInt64)
}

extension StoreFile {
  package var disablesMirrorRepair: Bool { false }
  package func beginSync() {}
  package func dropPageCache(byteCount: Int, at offset: UInt64) {}
  package func prefetch(byteCount: Int, at offset: UInt64) {}

  func writeAll(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError) {
    var done = 0
    while done < bytes.count {
      let count = try self.write(UnsafeRawBufferPointer(rebasing: bytes[done...]), at: offset + UInt64(done))
      guard count > 0 else { throw .failed(operation: "write", code: 0) }
      done += count
    }
  }

  func writeAll(_ bytes: [UInt8], at offset: UInt64) throws(FileError) {
    try bytes.withUnsafeBytes { raw in Result { () throws(FileError) in try self.writeAll(raw, at: offset) } }.get()
  }

  /// Reads until the buffer is full or the file ends; returns the number of bytes read.
  func readAll(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int {
    var done = 0
    while done < buffer.count {
      let rest = UnsafeMutableRawBufferPointer(rebasing: buffer[done...])
      let count = try self.read(into: rest, at: offset + UInt64(done))
      if count == 0 { break }
      done += count
    }
    return done
  }

  /// Reads up to `count` bytes from `offset`, fewer if the file ends before.
  func readUpTo(count: Int, at offset: UInt64) throws(FileError) -> [UInt8] {
    var failure: FileError?
    let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
      do throws(FileError) {
        initialized = try self.readAll(into: UnsafeMutableRawBufferPointer(buffer), at: offset)
      } catch {
        failure = error
      }
    }
    if let failure { throw failure }
    return bytes
  }
}

extension StoreError {
  /// Converts the error of a file operation after which the store can continue.
  init(_ error: FileError) {
    self =
      switch error {
      case .noSpace: .noSpace
      case .locked: .locked
      case .notFound, .exists, .failed: .io(error)
      }
  }
}
