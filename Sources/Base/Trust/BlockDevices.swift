// SPDX-License-Identifier: Apache-2.0

private import Support

/// How this machine's partitions, volumes and pools are built from disks, according to sysfs and udev. Blocks.
package struct BlockDevices: Sendable {
  /// Anything that holds a filesystem or another volume.
  package enum Volume: Hashable, Sendable {
    /// A device with its number, such as `8:1`.
    case device(String)
    case btrfs(uuid: String)
    /// A pool of ZFS.
    case pool(String)

    fileprivate var name: String {
      switch self {
      case .device(let number): number
      case .btrfs(let uuid): "btrfs \(uuid)"
      case .pool(let name): "pool \(name)"
      }
    }
  }

  private static let volumeCountMax: Int = 256
  private static let directoryEntryCountMax: Int = 4_096
  private static let fileByteCountMax: Int = 16 << 20

  private let root: String

  /// - Parameter root: the directory that contains `proc`, `run` and `sys`; empty for `/`.
  package init(root: String = "") { self.root = root }

  /// A random text that changes when the machine restarts.
  var bootID: String? { self.lines(of: "proc/sys/kernel/random/boot_id").first }

  /// Converts `st_dev` to the form `major:minor`; see makedev(3).
  package static func number(of device: UInt64) -> String {
    let major: UInt64 = ((device >> 8) & 0xFFF) | ((device >> 32) & 0xFFFF_F000)
    let minor: UInt64 = (device & 0xFF) | ((device >> 12) & 0xFFFF_FF00)
    return "\(major):\(minor)"
  }

  /// The name of a volume, followed by those of the whole disks below it. The volume's own name still matches in a
  /// container that hides the disks.
  package func names(below top: Volume) -> [String] {
    var names: [String] = [top.name]
    var seen: Set<Volume> = [top]
    var pending: [Volume] = [top]
    while let volume = pending.popLast() {
      let lower: [Volume] = self.volumes(directlyBelow: volume)
      if lower.isEmpty, volume != top { names.append(volume.name) }
      for next in lower where seen.count < Self.volumeCountMax {
        if seen.insert(next).inserted { pending.append(next) }
      }
    }
    return names
  }

  /// The pool of the mounted dataset with this device number; see proc_pid_mountinfo(5).
  package func pool(ofDataset number: String) -> String? {
    for line in self.lines(of: "proc/self/mountinfo") {
      let fields: [String] = line.split(separator: " ").map { String($0) }
      guard fields.count > 2, fields[2] == number, let dash = fields.firstIndex(of: "-"), dash + 2 < fields.count
      else { continue }
      return Self.pool(in: fields[dash + 2])
    }
    return nil
  }

  /// The first part of a name such as `tank/home@monday`.
  private static func pool(in name: String) -> String { String(name.prefix(while: { $0 != "/" && $0 != "@" })) }

  private func volumes(directlyBelow volume: Volume) -> [Volume] {
    switch volume {
    case .btrfs(let uuid):
      return self.deviceNumbers(in: "sys/fs/btrfs/\(uuid)/devices").map { Volume.device($0) }
    case .pool(let name):
      // sysfs does not know pools, but udev has read the labels of their members.
      let members: [String] = self.deviceNumbers(in: "sys/class/block").filter { (number: String) -> Bool in
        let record: [String] = self.lines(of: "run/udev/data/b\(number)")
        return record.contains("E:ID_FS_TYPE=zfs_member") && record.contains("E:ID_FS_LABEL=\(name)")
      }
      return members.map { Volume.device($0) }
    case .device(let number):
      let directory: String = "sys/dev/block/\(number)"
      if !self.lines(of: "\(directory)/partition").isEmpty {
        return self.lines(of: "\(directory)/../dev").map { Volume.device($0) }
      }
      let link: String = "S:zvol/"
      if let line = self.lines(of: "run/udev/data/b\(number)").first(where: { $0.hasPrefix(link) }) {
        return [Volume.pool(Self.pool(in: String(line.dropFirst(link.count))))]
      }
      return self.deviceNumbers(in: "\(directory)/slaves").map { Volume.device($0) }
    }
  }

  private func deviceNumbers(in directory: String) -> [String] {
    let names: [String] = (try? DurableFile<KeyFileError>.list("\(self.root)/\(directory)")) ?? []
    return names.sorted().prefix(Self.directoryEntryCountMax).flatMap { (name: String) -> [String] in
      self.lines(of: "\(directory)/\(name)/dev")
    }
  }

  /// Empty if the file cannot be read.
  private func lines(of file: String) -> [String] {
    let path: String = "\(self.root)/\(file)"
    let bytes: [UInt8] = (try? DurableFile<KeyFileError>.read(path, limit: Self.fileByteCountMax)) ?? []
    return bytes.split(separator: UInt8(ascii: "\n")).map { String(decoding: $0, as: UTF8.self) }
  }
}
