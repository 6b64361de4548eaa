// SPDX-License-Identifier: Apache-2.0

internal import Glibc
private import Support

/// A file of this host with direct I/O. For long runs of bytes, filling the page cache takes more processor time than
/// the write itself. And a scrub must verify the disk, not the cache.
package final class UncachedFile: Sendable {
  private let descriptor: CInt

  /// Offsets, lengths and the addresses of read buffers must be multiples of this.
  static let alignment: Int = 4_096
  private static let bufferBytesMax: Int = 2 << 20

  /// Nil if the filesystem refuses direct I/O.
  init?(_ path: String) {
    let descriptor: CInt = Glibc.open(path, O_RDWR | O_CLOEXEC | __O_DIRECT)
    guard descriptor >= 0 else { return nil }
    self.descriptor = descriptor
  }

  deinit { close(self.descriptor) }

  /// Direct writes were tested with power cuts only on ext4 and XFS, where a page has the size of the smallest block.
  var allowsWrites: Bool {
    getpagesize() == Self.alignment && [.ext4, .xfs].contains(FilesystemType(of: self.descriptor))
  }

  /// Returns the number of bytes that the disk could read; nil if the caller must read through the page cache.
  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) -> Int? {
    // btrfs silently reads from the cache if the buffer's pages are not in memory yet.
    buffer.initializeMemory(as: UInt8.self, repeating: 0)
    let count: Int = pread(self.descriptor, buffer.baseAddress, buffer.count, off_t(offset))
    if count >= 0 { return count }
    // btrfs also reports a wrong checksum as EIO.
    return errno == EIO || errno == ENODATA ? 0 : nil
  }

  /// Writes bytes, which are durable after the next sync of the file. No other thread may write the file meanwhile.
  ///
  /// - Returns: false after any failure. The caller must then write all of the bytes through the page cache.
  func tryToWrite(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) -> Bool {
    guard self.allowsWrites else { return false }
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
