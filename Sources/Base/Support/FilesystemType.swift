// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// `fstatfs`, which the Glibc module does not declare.
private let statFilesystem: (@convention(c) (CInt, UnsafeMutablePointer<CLong>) -> CInt)? = {
  typealias Function = @convention(c) (CInt, UnsafeMutablePointer<CLong>) -> CInt
  return dlsym(nil, "fstatfs").map { unsafeBitCast($0, to: Function.self) }
}()

/// The filesystems that need special handling, with the numbers that statfs(2) reports.
package enum FilesystemType: CLong, Sendable {
  case ext4 = 0xEF53
  case xfs = 0x5846_5342
  case btrfs = 0x9123_683E
  case zfs = 0x2FC1_2FC1
  case tmpfs = 0x0102_1994
  case ramfs = 0x8584_58F6

  /// The type of the filesystem that holds an open file; nil if it is another one, or unknown.
  package init?(of file: CInt) {
    // `struct statfs` has 15 words, and begins with the type.
    var status: [CLong] = Array(repeating: 0, count: 32)
    guard statFilesystem?(file, &status) == 0 else { return nil }
    self.init(rawValue: status[0])
  }

  /// Whether a restart of the machine deletes the file at this path.
  package static func isInMemory(_ path: String) -> Bool {
    let file: CInt = open(path, __O_PATH | O_CLOEXEC)
    guard file >= 0 else { return false }
    defer { close(file) }
    return [.tmpfs, .ramfs].contains(FilesystemType(of: file))
  }
}
