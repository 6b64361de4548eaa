// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc
internal import Support

/// An open file of an ``OfflineStore``. Closes the file when this object is released.
final class OfflineDescriptor: Sendable {
  private let descriptor: Int32
  let path: String

  init(_ path: String, _ flags: Int32) throws {
    self.descriptor = try LocalFile.open(path, flags | O_NOFOLLOW, mode: 0o600)
    self.path = path
  }

  deinit {
    // A child process that is starting would keep the lock after `close`.
    flock(self.descriptor, LOCK_UN)
    LocalFile.close(self.descriptor)
  }

  func byteCount() throws -> UInt64 {
    var status = stat()
    guard fstat(self.descriptor, &status) == 0 else { throw self.failure }
    return UInt64(max(status.st_size, 0))
  }

  /// Reads up to `count` bytes; fewer only at the end of the file.
  func read(at offset: UInt64, count: Int) throws -> [UInt8] {
    var done = 0
    let bytes = try [UInt8](unsafeUninitializedCapacity: count) { buffer, initializedCount in
      while done < count {
        let rest = UnsafeMutableBufferPointer(rebasing: buffer[done..<count])
        let part = pread(self.descriptor, rest.baseAddress, rest.count, off_t(offset) + off_t(done))
        if part < 0, errno == EINTR { continue }
        guard part >= 0 else { throw self.failure }
        if part == 0 { break }
        done += part
        initializedCount = done
      }
    }
    return bytes
  }

  func write(_ bytes: [UInt8], at offset: UInt64) throws {
    guard writeAll(bytes, to: self.descriptor, at: Int(offset)) else { throw self.failure }
  }

  func truncate(to byteCount: UInt64) throws {
    guard ftruncate(self.descriptor, off_t(byteCount)) == 0 else { throw self.failure }
  }

  func synchronize() throws {
    guard fsync(self.descriptor) == 0 else { throw self.failure }
  }

  /// Gets the lock of the file, unless another process has it.
  func tryLock() -> Bool { flock(self.descriptor, LOCK_EX | LOCK_NB) == 0 }

  private var failure: any Error { Self.failure(self.path) }

  static func failure(_ path: String) -> any Error {
    [ENOSPC, EDQUOT].contains(errno) ? OfflineStoreError.diskFull : BlocktreeError.localFile(path, errno)
  }
}
