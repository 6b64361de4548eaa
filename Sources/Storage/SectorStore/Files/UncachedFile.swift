// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// A file of this host that is written with direct I/O. For long runs of bytes, filling the page cache takes more
/// processor time than the write itself.
package final class UncachedFile: Sendable {
  private let descriptor: CInt

  /// Offsets and lengths must be multiples of this.
  private static let alignment: Int = 4_096
  private static let bufferBytesMax: Int = 2 << 20

  /// Nil if the filesystem has no direct I/O, or if cached and direct writes of different blocks could share a page.
  init?(_ path: String) {
    guard getpagesize() == Self.alignment else { return nil }
    let descriptor: CInt = Glibc.open(path, O_WRONLY | O_CLOEXEC | __O_DIRECT)
    guard descriptor >= 0 else { return nil }
    self.descriptor = descriptor
  }

  deinit { close(self.descriptor) }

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
