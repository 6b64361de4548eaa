// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing
import Trust

@Suite("The disks below a filesystem")
struct BlockDevicesTests {
  private let scratch: Scratch
  private var devices: BlockDevices { BlockDevices(root: self.scratch.path) }

  /// Two disks with partitions, a mirror on both, a volume on the mirror, btrfs, and a pool with a volume.
  init() throws {
    self.scratch = try Scratch()
    let numbers = [
      "sda": "8:0", "sda/sda1": "8:1", "sda/sda2": "8:2", "sda/sda3": "8:3", "sdb": "8:16", "sdb/sdb1": "8:17",
      "md0": "9:0", "dm-0": "253:0", "zd0": "230:0",
    ]
    for (name, number) in numbers {
      try self.write("\(number)\n", to: "sys/devices/\(name)/dev")
      if name.split(separator: "/").count == 2 { try self.write("1\n", to: "sys/devices/\(name)/partition") }
      try self.link("sys/dev/block/\(number)", to: name)
      try self.link("sys/class/block/\(name.split(separator: "/").last ?? "")", to: name)
    }
    try self.link("sys/devices/md0/slaves/sda1", to: "sda/sda1")
    try self.link("sys/devices/md0/slaves/sdb1", to: "sdb/sdb1")
    try self.link("sys/devices/dm-0/slaves/md0", to: "md0")
    try self.link("sys/fs/btrfs/ab/devices/sda2", to: "sda/sda2")
    try self.write("E:ID_FS_LABEL=tank\nE:ID_FS_TYPE=zfs_member\n", to: "run/udev/data/b8:3")
    try self.write("E:ID_FS_LABEL=tank\nE:ID_FS_TYPE=ext4\n", to: "run/udev/data/b8:17")
    try self.write("S:zvol/tank/machine\n", to: "run/udev/data/b230:0")
  }

  private func place(_ file: String) throws -> String {
    let url = URL(fileURLWithPath: "\(self.scratch.path)/\(file)")
    try FileManager.default.createDirectory(at: url.deletingLastPathComponent(), withIntermediateDirectories: true)
    return url.path
  }

  private func write(_ text: String, to file: String) throws {
    try text.write(toFile: self.place(file), atomically: false, encoding: .utf8)
  }

  private func link(_ file: String, to device: String) throws {
    try FileManager.default.createSymbolicLink(
      atPath: self.place(file), withDestinationPath: "\(self.scratch.path)/sys/devices/\(device)")
  }

  @Test("Partitions, volumes and pools count as their disks")
  func wholeDisks() {
    #expect(self.devices.names(below: .device("8:0")) == ["8:0"])
    #expect(self.devices.names(below: .device("8:2")) == ["8:2", "8:0"])
    #expect(self.devices.names(below: .device("253:0")).sorted() == ["253:0", "8:0", "8:16"])
    #expect(self.devices.names(below: .btrfs(uuid: "ab")) == ["btrfs ab", "8:0"])
    #expect(self.devices.names(below: .pool("tank")) == ["pool tank", "8:0"])
    #expect(self.devices.names(below: .device("230:0")) == ["230:0", "8:0"])
  }

  @Test("A filesystem whose disks are unknown counts as a disk of its own")
  func unknownDisks() {
    #expect(self.devices.names(below: .device("0:27")) == ["0:27"])
    #expect(self.devices.names(below: .pool("other")) == ["pool other"])
    #expect(BlockDevices.number(of: 0x1111_0301) == "259:69889")
  }

  @Test("Datasets and their snapshots belong to their pool")
  func datasets() throws {
    try self.write(
      """
      30 1 0:40 / /tank rw shared:1 - zfs tank rw,xattr
      31 30 0:41 / /my\\040home rw - zfs tank/home/ann rw
      32 30 0:42 / /monday ro - zfs tank@monday ro
      33 30 0:43 / /short rw -
      """, to: "proc/self/mountinfo")
    for number in ["0:40", "0:41", "0:42"] { #expect(self.devices.pool(ofDataset: number) == "tank") }
    for number in ["0:4", "0:43"] { #expect(self.devices.pool(ofDataset: number) == nil) }
  }

  @Test("Two folders of one filesystem share a disk, and a missing folder shares none")
  func sharedDisk() {
    let own = DiskSet(holding: self.scratch.path)
    #expect(own.overlaps(DiskSet(holding: "\(self.scratch.path)/sys")))
    #expect(!own.overlaps(DiskSet(holding: "\(self.scratch.path)/missing")))
    #expect(!own.overlaps(DiskSet(holding: "/proc")))
  }
}
