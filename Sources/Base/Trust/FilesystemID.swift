// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// Identifies a mounted filesystem until its machine restarts, so that two programs can tell whether they share a disk.
package enum FilesystemID {
  private static let bootID: [UInt8] = {
    let file: CInt = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return [] }
    defer { close(file) }
    var bytes: [UInt8] = [UInt8](repeating: 0, count: 36)
    return read(file, &bytes, 36) == 36 ? bytes : []
  }()

  /// The id of the filesystem that holds a path; nil if it is unknown. Blocks.
  package static func of(_ path: String) -> [UInt8]? {
    var status: stat = stat()
    guard !self.bootID.isEmpty, stat(path, &status) == 0 else { return nil }
    return Array(Digest32(sha256: self.bootID + Array(String(status.st_dev).utf8)).bytes.prefix(16))
  }
}
