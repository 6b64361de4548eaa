// SPDX-License-Identifier: Apache-2.0

private import Glibc
private import Support

/// An open file or directory on btrfs, and its copy-on-write flag.
///
/// Copy-on-write needs free space even to overwrite. But without it, btrfs keeps no checksums, and a mirror cannot tell
/// which of its copies is intact. The store's own checksums cannot choose a copy.
struct BtrfsFile {
  private let descriptor: CInt

  /// The most bytes to allocate at a time. btrfs frees an extent only when no part of it is in use, so overwriting or
  /// releasing slots in a large one would free nothing.
  static let extentBytesMax: UInt64 = 256 << 10

  /// FS_IOC_GETFLAGS, FS_IOC_SETFLAGS and FS_NOCOW_FL of <linux/fs.h>.
  private static let ioctlGetFlags: CUnsignedLong = 0x8008_6601
  private static let ioctlSetFlags: CUnsignedLong = 0x4008_6602
  private static let noCopyOnWriteFlag: CLong = 0x0080_0000
  /// BTRFS_IOC_SPACE_INFO of <linux/btrfs.h>, which needs no privileges.
  private static let ioctlSpaceInfo: CUnsignedLong = 0xC010_9414
  /// BTRFS_BLOCK_GROUP_DATA of <linux/btrfs_tree.h>.
  private static let dataFlag: UInt64 = 1
  /// The flags for data, system, metadata and RAID0. Any other flag is a profile with copies or parity.
  private static let flagsWithoutRedundancy: UInt64 = 0b1111
  private static let profileCountMax: Int = 64

  /// Nil on other filesystems. The caller keeps the descriptor open.
  init?(_ descriptor: CInt) {
    guard FilesystemType(of: descriptor) == .btrfs else { return nil }
    self.descriptor = descriptor
  }

  /// Decides for the files that are created in this directory from now on, whatever flag it has inherited.
  func chooseCopyOnWrite() {
    guard let old = self.flags else { return }
    var flags: CLong = self.isDataRedundant == false ? old | Self.noCopyOnWriteFlag : old & ~Self.noCopyOnWriteFlag
    if flags != old { _ = ioctl(self.descriptor, Self.ioctlSetFlags, &flags) }
  }

  /// Whether btrfs has several copies of this file, but no checksums.
  var disablesMirrorRepair: Bool { (self.flags ?? 0) & Self.noCopyOnWriteFlag != 0 && self.isDataRedundant == true }

  private var flags: CLong? {
    var flags: CLong = 0
    return ioctl(self.descriptor, Self.ioctlGetFlags, &flags) == 0 ? flags : nil
  }

  /// Whether any data of the filesystem is redundant; nil if unknown. During a conversion, data has several profiles.
  private var isDataRedundant: Bool? {
    // The capacity and the count, and then flags, size and used bytes for each profile.
    var words: [UInt64] = [UInt64(Self.profileCountMax)] + Array(repeating: 0, count: 1 + 3 * Self.profileCountMax)
    let result: CInt? = words.withUnsafeMutableBytes { bytes in
      bytes.baseAddress.map { ioctl(self.descriptor, Self.ioctlSpaceInfo, $0) }
    }
    let profiles: [UInt64] = stride(from: 2, to: words.count, by: 3).map { words[$0] }
      .filter { $0 & Self.dataFlag != 0 }
    guard result == 0, !profiles.isEmpty else { return nil }
    return profiles.contains { $0 & ~Self.flagsWithoutRedundancy != 0 }
  }
}
