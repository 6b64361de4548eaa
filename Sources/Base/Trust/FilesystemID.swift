// SPDX-License-Identifier: Apache-2.0

private import Glibc
private import Support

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
    let name: [UInt8] = self.btrfsUUID(of: path) ?? Array(String(status.st_dev).utf8)
    return Array(Digest32(sha256: self.bootID + name).bytes.prefix(16))
  }

  /// BTRFS_IOC_FS_INFO of <linux/btrfs.h>, which needs no privileges.
  private static let ioctlBtrfsInfo: CUnsignedLong = 0x8400_941F

  /// Each subvolume of btrfs has a device number of its own, but they share this id. Nil on other filesystems.
  private static func btrfsUUID(of path: String) -> [UInt8]? {
    let file: CInt = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
    guard file >= 0 else { return nil }
    defer { close(file) }
    guard FilesystemType(of: file) == .btrfs else { return nil }
    var info: [UInt8] = [UInt8](repeating: 0, count: 1_024)
    let result: CInt? = info.withUnsafeMutableBytes { $0.baseAddress.map { ioctl(file, self.ioctlBtrfsInfo, $0) } }
    return result == 0 ? Array(info[16..<32]) : nil
  }
}
