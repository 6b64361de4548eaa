// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// `statfs`, which the Glibc module does not declare.
private let statFilesystem: (@convention(c) (UnsafePointer<CChar>, UnsafeMutablePointer<CLong>) -> CInt)? = {
  typealias Function = @convention(c) (UnsafePointer<CChar>, UnsafeMutablePointer<CLong>) -> CInt
  return dlsym(nil, "statfs").map { unsafeBitCast($0, to: Function.self) }
}()

/// A file of this host with direct I/O. For long runs of bytes, filling the page cache takes more processor time than
/// the write itself. And a scrub must verify the disk, not the cache.
package final class UncachedFile: Sendable {
  private let descriptor: CInt

  /// Offsets, lengths and the addresses of read buffers must be multiples of this.
  static let alignment: Int = 4_096
  private static let bufferBytesMax: Int = 2 << 20

  /// EXT4_SUPER_MAGIC and XFS_SUPER_MAGIC of <linux/magic.h>. Only these were tested with power cuts.
  private static let testedFilesystemTypes: Set<CLong> = [0xEF53, 0x5846_5342]

  /// Nil unless the filesystem is ext4 or XFS, and a page has the size of the smallest block.
  init?(_ path: String) {
    guard getpagesize() == Self.alignment, let type = Self.filesystemType(of: path),
      Self.testedFilesystemTypes.contains(type)
    else { return nil }
    let descriptor: CInt = Glibc.open(path, O_RDWR | O_CLOEXEC | __O_DIRECT)
    guard descriptor >= 0 else { return nil }
    self.descriptor = descriptor
  }

  deinit { close(self.descriptor) }

  private static func filesystemType(of path: String) -> CLong? {
    // `struct statfs` has 15 words, and begins with the type.
    var status: [CLong] = Array(repeating: 0, count: 32)
    return statFilesystem?(path, &status) == 0 ? status[0] : nil
  }

  /// Returns the number of bytes that the disk could read; nil if the caller must read through the page cache.
  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) -> Int? {
    let count: Int = pread(self.descriptor, buffer.baseAddress, buffer.count, off_t(offset))
    if count >= 0 { return count }
    return errno == EIO || errno == ENODATA ? 0 : nil
  }

  /// Writes bytes, which are durable after the next sync of the file. No other thread may write the file meanwhile.
  ///
  /// - Returns: false after any failure. The caller must then write all of the bytes through the page cache.
  func tryToWrite(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) -> Bool {
    let buffer: UnsafeMutableRawBufferPointer = .allocate(
      byteCount: min(bytes.count, Self.bufferBytesMax), alignment: Self.alignment)
    defer { buffer.deallocate() }
    for start in stride(from: 0, to: bytes.count, by: Self.bufferBytesMax) {
      let part: UnsafeRawBufferPointer = .init(rebasing: bytes[start...].prefix(buffer.count))
      buffer.copyMemory(from: part)
      let count: Int = pwrite(self.descriptor, buffer.baseAddress, part.count, off_t(offset) + off_t(start))
      guard count == part.count else { return false }
    }
    return true
  }
}
