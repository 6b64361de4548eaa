// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// A file on a disk that may be failing or read-only. Pages that cannot be read appear as zeros, which no checksum
/// accepts.
final class UnreliableFile {
  let byteCount: Int
  private let descriptor: CInt

  private static let pageBytes: Int = 4_096

  /// Nil if the file does not exist.
  init?(_ path: String) throws(StoreError) {
    let descriptor: CInt = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard descriptor >= 0 else {
      if errno == ENOENT { return nil }
      throw .io(.failed(operation: "open", code: errno))
    }
    self.descriptor = descriptor
    self.byteCount = max(Int(lseek(descriptor, 0, SEEK_END)), 0)
  }

  deinit {
    // A child process that is starting would keep the lock after `close`.
    flock(self.descriptor, LOCK_UN)
    close(self.descriptor)
  }

  /// Whether no store has this file locked. Keeps them out until the file is released.
  func lockIfFree() -> Bool { flock(self.descriptor, LOCK_SH | LOCK_NB) == 0 || errno != EWOULDBLOCK }

  /// Always returns `count` bytes.
  func read(_ count: Int, at offset: Int) -> [UInt8] {
    var bytes: [UInt8] = [UInt8](repeating: 0, count: count)
    var done: Int = 0
    while done < count, offset + done < self.byteCount {
      let result: Int = bytes[done...].withUnsafeMutableBytes {
        pread(self.descriptor, $0.baseAddress, $0.count, off_t(offset + done))
      }
      if result < 0, errno == EINTR { continue }
      done += result > 0 ? result : Self.pageBytes - (offset + done) % Self.pageBytes
    }
    return bytes
  }
}
