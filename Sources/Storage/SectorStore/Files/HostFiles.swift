// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// The files of this host.
package struct HostFiles: FileLayer {
  package init() {}

  package func makeDirectory(_ path: String) throws(FileError) {
    if Glibc.mkdir(path, 0o700) != 0, errno != EEXIST { throw FileError(errno, "mkdir") }
    guard let descriptor = try? Self.descriptor(path, O_RDONLY | O_DIRECTORY) else { return }
    defer { close(descriptor) }
    BtrfsFile(descriptor)?.chooseCopyOnWrite()
  }

  package func list(_ directory: String) throws(FileError) -> [String] {
    guard let stream = opendir(directory) else { throw FileError(errno, "opendir") }
    defer { closedir(stream) }
    var names: [String] = []
    while true {
      errno = 0
      guard let entry = readdir(stream) else { break }
      let name = withUnsafeBytes(of: &entry.pointee.d_name) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
      if name != ".", name != ".." { names.append(name) }
    }
    if errno != 0 { throw FileError(errno, "readdir") }
    return names.sorted()
  }

  package func open(_ path: String, create: Bool) throws(FileError) -> any StoreFile {
    HostFile(descriptor: try Self.descriptor(path, create ? O_RDWR | O_CREAT : O_RDWR))
  }

  package func openUncached(_ path: String) -> UncachedFile? { UncachedFile(path) }

  package func rename(_ path: String, to newPath: String) throws(FileError) {
    if Glibc.rename(path, newPath) != 0 { throw FileError(errno, "rename") }
  }

  package func link(_ path: String, to newPath: String) throws(FileError) {
    if Glibc.link(path, newPath) != 0 { throw FileError(errno, "link") }
  }

  package func remove(_ path: String) throws(FileError) {
    if unlink(path) != 0 { throw FileError(errno, "unlink") }
  }

  package func syncDirectory(_ path: String) throws(FileError) {
    let descriptor = try Self.descriptor(path, O_RDONLY | O_DIRECTORY)
    defer { close(descriptor) }
    if fsync(descriptor) != 0 { throw .failed(operation: "fsync", code: errno) }
  }

  package func lock(_ path: String) throws(FileError) -> any FileLock {
    let file = HostFile(descriptor: try Self.descriptor(path, O_RDWR | O_CREAT))
    if flock(file.descriptor, LOCK_EX | LOCK_NB) != 0 {
      throw errno == EWOULDBLOCK ? .locked : FileError(errno, "flock")
    }
    return HostLock(file: file)
  }

  package func freeBytes(_ path: String) throws(FileError) -> UInt64 {
    var status = statvfs()
    if statvfs(path, &status) != 0 { throw FileError(errno, "statvfs") }
    return Self.byteCount(ofBlocks: UInt64(status.f_bavail), size: UInt64(status.f_frsize))
  }

  /// Filesystems without a limit can report any number of blocks. The result fits into an `Int`.
  package static func byteCount(ofBlocks count: UInt64, size: UInt64) -> UInt64 {
    let (byteCount, overflows) = count.multipliedReportingOverflow(by: size)
    return overflows ? UInt64(Int64.max) : min(byteCount, UInt64(Int64.max))
  }

  private static func descriptor(_ path: String, _ flags: CInt) throws(FileError) -> CInt {
    while true {
      let descriptor = Glibc.open(path, flags | O_CLOEXEC, 0o600)
      if descriptor >= 0 { return descriptor }
      if errno != EINTR { throw FileError(errno, "open") }
    }
  }
}

/// `preadv2`, which the Glibc module does not declare; nil if the C library does not have it.
private let preadv2: (@convention(c) (CInt, UnsafePointer<iovec>, CInt, off_t, CInt) -> Int)? = {
  typealias Function = @convention(c) (CInt, UnsafePointer<iovec>, CInt, off_t, CInt) -> Int
  return dlsym(nil, "preadv2").map { unsafeBitCast($0, to: Function.self) }
}()

/// RWF_NOWAIT of <linux/fs.h>.
private let noWaitReadFlag: CInt = 8

/// `sync_file_range`, which the Glibc module does not declare.
private let syncFileRange: (@convention(c) (CInt, off_t, off_t, CUnsignedInt) -> CInt)? = {
  typealias Function = @convention(c) (CInt, off_t, off_t, CUnsignedInt) -> CInt
  return dlsym(nil, "sync_file_range").map { unsafeBitCast($0, to: Function.self) }
}()

/// `fallocate`, which the Glibc module does not declare.
private let fallocate: (@convention(c) (CInt, CInt, off_t, off_t) -> CInt)? = {
  typealias Function = @convention(c) (CInt, CInt, off_t, off_t) -> CInt
  return dlsym(nil, "fallocate").map { unsafeBitCast($0, to: Function.self) }
}()

/// FALLOC_FL_PUNCH_HOLE and FALLOC_FL_KEEP_SIZE of <linux/falloc.h>.
private let punchHoleFlags: CInt = 2 | 1

/// FS_IOC_FIEMAP of <linux/fs.h>.
private let ioctlMapExtents: CUnsignedLong = 0xC020_660B

/// SYNC_FILE_RANGE_WRITE of <linux/fs.h>. Never add the flags that wait: they hide errors from the next `fdatasync`.
private let startWriteFlag: CUnsignedInt = 2

private final class HostFile: StoreFile {
  let descriptor: CInt

  init(descriptor: CInt) { self.descriptor = descriptor }

  deinit { close(self.descriptor) }

  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int {
    while true {
      let count = pread(self.descriptor, buffer.baseAddress, buffer.count, off_t(offset))
      if count >= 0 { return count }
      if errno != EINTR { throw FileError(errno, "pread") }
    }
  }

  func readCached(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int? {
    guard let preadv2 else { return nil }
    var vector = iovec(iov_base: buffer.baseAddress, iov_len: buffer.count)
    while true {
      let count = preadv2(self.descriptor, &vector, 1, off_t(offset), noWaitReadFlag)
      if count >= 0 { return count }
      switch errno {
      case EINTR: continue
      // The bytes are not in memory, or the filesystem does not support the flag.
      case EAGAIN, EOPNOTSUPP, EINVAL, ENOSYS: return nil
      default: throw FileError(errno, "preadv2")
      }
    }
  }

  func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError) -> Int {
    while true {
      let count = pwrite(self.descriptor, bytes.baseAddress, bytes.count, off_t(offset))
      if count >= 0 { return count }
      if errno != EINTR { throw FileError(errno, "pwrite") }
    }
  }

  func sync() throws(FileError) {
    // Never retry a failed sync, not even after EINTR: the kernel may have dropped the bytes that it could not write. A
    // sync that fails with ENOSPC is fatal, too: it may cover acknowledged changes.
    if fdatasync(self.descriptor) != 0 { throw .failed(operation: "fdatasync", code: errno) }
  }

  func beginSync() { _ = syncFileRange?(self.descriptor, 0, 0, startWriteFlag) }

  func allocate(_ range: Range<UInt64>) throws(FileError) {
    let step: UInt64 = BtrfsFile(self.descriptor) == nil ? .max : BtrfsFile.extentBytesMax
    var start: UInt64 = range.lowerBound
    while start < range.upperBound {
      let count: UInt64 = min(step - start % step, range.upperBound - start)
      // The C library writes zeros if the filesystem cannot allocate.
      let code = posix_fallocate(self.descriptor, off_t(start), off_t(count))
      if code == 0 { start += count }
      if code == 0 || code == EINTR { continue }
      // Filesystems keep what they have allocated until the space ran out.
      try? self.deallocate(range)
      throw FileError(code, "fallocate")
    }
  }

  func deallocate(_ range: Range<UInt64>) throws(FileError) {
    guard let fallocate else { throw .failed(operation: "fallocate", code: ENOSYS) }
    let (offset, count) = (off_t(range.lowerBound), off_t(range.upperBound - range.lowerBound))
    while fallocate(self.descriptor, punchHoleFlags, offset, count) != 0 {
      if errno != EINTR { throw FileError(errno, "fallocate") }
    }
  }

  var disablesMirrorRepair: Bool { BtrfsFile(self.descriptor)?.disablesMirrorRepair ?? false }

  var isSparse: Bool { (try? self.status()).map { UInt64($0.st_blocks) * 512 < UInt64($0.st_size) } ?? false }

  func isAllocatedElseDeallocate(_ range: Range<UInt64>) -> Bool {
    // Ask first: the test below takes milliseconds for a hole, and a store can have millions.
    if self.extentCount(range) == 0 { return false }
    // Allocate the range, and check whether the file takes more space than before. SEEK_HOLE does not help: it also
    // reports space that is allocated but was never written.
    guard let before = try? self.status().st_blocks else { return true }
    let isTaken = (try? self.allocate(range)) != nil
    if isTaken, (try? self.status().st_blocks) == before { return true }
    try? self.deallocate(range)
    return false
  }

  /// Nil if the filesystem does not tell.
  private func extentCount(_ range: Range<UInt64>) -> UInt32? {
    // `struct fiemap` without room for extents. The fourth field gets their number.
    var map: (UInt64, UInt64, UInt32, UInt32, UInt64) = (range.lowerBound, UInt64(range.count), 0, 0, 0)
    return ioctl(self.descriptor, ioctlMapExtents, &map) == 0 ? map.3 : nil
  }

  func size() throws(FileError) -> UInt64 { UInt64(try self.status().st_size) }

  private func status() throws(FileError) -> stat {
    var status = stat()
    if fstat(self.descriptor, &status) != 0 { throw FileError(errno, "fstat") }
    return status
  }

  func dropPageCache(byteCount: Int, at offset: UInt64) {
    _ = posix_fadvise(self.descriptor, off_t(offset), off_t(byteCount), POSIX_FADV_DONTNEED)
  }

  func prefetch(byteCount: Int, at offset: UInt64) {
    // Linux limits each request to the disk's read-ahead size, which is rarely less than this.
    let step: Int = 128 << 10
    for start in stride(from: 0, to: byteCount, by: step) {
      _ = posix_fadvise(self.descriptor, off_t(offset) + start, min(step, byteCount - start), POSIX_FADV_WILLNEED)
    }
  }
}

private final class HostLock: FileLock {
  private let file: HostFile

  init(file: HostFile) { self.file = file }

  func release() { flock(self.file.descriptor, LOCK_UN) }
}

extension FileError {
  fileprivate init(_ code: Int32, _ operation: String) {
    self =
      switch code {
      case ENOSPC, EDQUOT: .noSpace
      case ENOENT: .notFound
      case EEXIST: .exists
      default: .failed(operation: operation, code: code)
      }
  }
}
