// SPDX-License-Identifier: Apache-2.0

internal import GRDBSQLite
internal import Glibc
internal import Support

/// Replacements for some of SQLite's system calls.
///
/// - SQLite maps the index of its write-ahead log (`-shm`) into memory. Where a filesystem needs free space even to
///   overwrite a file, a full disk would end the process with SIGBUS. Only this process uses the file, and it is
///   created anew each time, so memory without a file replaces it.
/// - An exceeded quota is reported as a full disk, not as an I/O error.
/// - A checkpoint writes tens of megabytes, twice, before it waits for the disk. All syncs of the store's log would
///   wait behind them. So the index is synced after each megabyte.
/// - SQLite does not report that it cannot sync its main file; see ``IndexFiles``.
enum SQLiteSystemCalls {
  /// Installs the replacements once per process, before the first database is opened.
  static let areInstalled: Bool = {
    guard let system = sqlite3_vfs_find(nil), system.pointee.iVersion >= 3, let set = system.pointee.xSetSystemCall
    else {
      return false
    }
    func replace(_ name: String, by function: UnsafeRawPointer) -> Bool {
      set(system, name, unsafeBitCast(function, to: sqlite3_syscall_ptr.self)) == SQLITE_OK
    }
    let writes = ["pwrite", "pwrite64"].map {
      replace($0, by: unsafeBitCast(Self.pwriteSyncingRegularly, to: UnsafeRawPointer.self))
    }
    return replace("open", by: unsafeBitCast(Self.open, to: UnsafeRawPointer.self))
      && replace("close", by: unsafeBitCast(Self.close, to: UnsafeRawPointer.self))
      && replace("ftruncate", by: unsafeBitCast(Self.syncAndTruncate, to: UnsafeRawPointer.self))
      && replace("write", by: unsafeBitCast(Self.writeMappingQuotaError, to: UnsafeRawPointer.self))
      && writes.allSatisfy(\.self)
  }()

  /// Suffix of the file that is replaced by memory. Other databases are not affected.
  private static let memoryFileSuffix = "/index.sqlite-shm"

  private typealias MemfdCreateFunction = @convention(c) (UnsafePointer<CChar>, CUnsignedInt) -> CInt
  /// `memfd_create`, which the Glibc module does not declare; nil if the C library does not have it.
  private static let memfdCreate: MemfdCreateFunction? = dlsym(nil, "memfd_create").map {
    unsafeBitCast($0, to: MemfdCreateFunction.self)
  }
  /// MFD_CLOEXEC of <linux/memfd.h>.
  private static let closesOnExec: CUnsignedInt = 1

  private static let open: @convention(c) (UnsafePointer<CChar>?, CInt, CInt) -> CInt = { path, flags, mode in
    guard let path else {
      errno = EFAULT
      return -1
    }
    let (length, suffix) = (strlen(path), SQLiteSystemCalls.memoryFileSuffix.utf8.count)
    if length > suffix, strcmp(path + length - suffix, SQLiteSystemCalls.memoryFileSuffix) == 0,
      let file = SQLiteSystemCalls.memfdCreate?("index.sqlite-shm", SQLiteSystemCalls.closesOnExec), file >= 0
    {
      return file
    }
    let file = Glibc.open(path, flags, mode_t(bitPattern: mode))
    if file >= 0 { SQLiteSystemCalls.files.withLock { $0.opened(file, String(cString: path)) } }
    return file
  }

  private static let close: @convention(c) (CInt) -> CInt = { file in
    // Unregister before closing: another thread may get the same number at once.
    SQLiteSystemCalls.files.withLock { $0.closed(file) }
    return Glibc.close(file)
  }

  private static let files = Mutex(IndexFiles(unsyncedBytesMax: 1 << 20))

  /// Whether a sync of an index has failed since it was opened, given SQLite's path for it.
  static func hasSyncFailed(_ path: String) -> Bool { self.files.withLock { $0.hasSyncFailed(path) } }

  /// Returns false if the sync fails. The contents of the disk are unknown then.
  private static func sync(_ file: CInt) -> Bool {
    if fdatasync(file) == 0 { return true }
    self.files.withLock { $0.markSyncFailed(file) }
    return false
  }

  /// SQLite truncates its main file just before the sync after which it discards its log. Syncing here reports a
  /// failure while the log still exists.
  private static let syncAndTruncate: @convention(c) (CInt, off_t) -> CInt = { file, size in
    let (isKnown, hasFailed) = SQLiteSystemCalls.files.withLock { ($0.isIndexFile(file), $0.hasSyncFailed(file)) }
    guard !hasFailed, !isKnown || SQLiteSystemCalls.sync(file) else {
      errno = EIO
      return -1
    }
    return ftruncate(file, size)
  }

  private static let writeMappingQuotaError: @convention(c) (CInt, UnsafeRawPointer?, Int) -> Int = {
    file, bytes, count in
    let written = Glibc.write(file, bytes, count)
    if written < 0, errno == EDQUOT { errno = ENOSPC }
    return written
  }

  private static let pwriteSyncingRegularly: @convention(c) (CInt, UnsafeRawPointer?, Int, off_t) -> Int = {
    file, bytes, count, offset in
    // Always report an I/O error, not a full disk: a retry could not succeed.
    guard !SQLiteSystemCalls.files.withLock({ $0.hasSyncFailed(file) }) else {
      errno = EIO
      return -1
    }
    let written = Glibc.pwrite(file, bytes, count, offset)
    if written < 0, errno == EDQUOT { errno = ENOSPC }
    let isSyncDue = written > 0 && SQLiteSystemCalls.files.withLock { $0.needsSyncAfterWriting(written, to: file) }
    if isSyncDue, !SQLiteSystemCalls.sync(file) {
      errno = EIO
      return -1
    }
    return written
  }
}
