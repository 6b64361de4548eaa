// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
private import Glibc
private import Support

/// A filesystem and the whole disks below it, so that two programs can tell whether their files share a disk.
package struct DiskSet: Sendable {
  /// Each identifies a device until its machine restarts. Empty if the devices are unknown.
  package let hashes: [[UInt8]]

  private static let countMax: Int = 64

  package init(hashes: [[UInt8]]) { self.hashes = Array(hashes.prefix(Self.countMax)) }

  /// The disks that hold a path. Blocks.
  package init(holding path: String) {
    let devices: BlockDevices = BlockDevices()
    guard let boot = devices.bootID else {
      self.init(hashes: [])
      return
    }
    let names: [String] = Self.deviceNames(of: path, devices)
    self.init(hashes: names.map { Array(Digest32(sha256: Array("\(boot) \($0)".utf8)).bytes.prefix(16)) })
  }

  /// Whether the failure of one disk can affect both sets.
  package func overlaps(_ other: DiskSet) -> Bool { self.hashes.contains { other.hashes.contains($0) } }

  private static func deviceNames(of path: String, _ devices: BlockDevices) -> [String] {
    var status: stat = stat()
    guard stat(path, &status) == 0 else { return [] }
    let number: String = BlockDevices.number(of: UInt64(status.st_dev))
    let file: CInt = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
    guard file >= 0 else { return devices.names(below: .device(number)) }
    defer { close(file) }
    // Each subvolume of btrfs and each dataset of ZFS has a device number of its own, which belongs to no disk.
    let type: FilesystemType? = FilesystemType(of: file)
    if type == .btrfs, let uuid = Self.btrfsUUID(of: file) { return devices.names(below: .btrfs(uuid: uuid)) }
    if type == .zfs, let pool = devices.pool(ofDataset: number) { return devices.names(below: .pool(pool)) }
    return devices.names(below: .device(number))
  }

  /// BTRFS_IOC_FS_INFO of <linux/btrfs.h>, which needs no privileges.
  private static let ioctlBtrfsInfo: CUnsignedLong = 0x8400_941F

  /// In the form that sysfs uses.
  private static func btrfsUUID(of file: CInt) -> String? {
    var info: [UInt8] = [UInt8](repeating: 0, count: 1_024)
    let result: CInt? = info.withUnsafeMutableBytes { $0.baseAddress.map { ioctl(file, Self.ioctlBtrfsInfo, $0) } }
    guard result == 0 else { return nil }
    return info.withUnsafeBytes { UUID(uuid: $0.loadUnaligned(fromByteOffset: 16, as: uuid_t.self)) }.uuidString
      .lowercased()
  }
}
