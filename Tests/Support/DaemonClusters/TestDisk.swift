// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Synchronization
import TestSupport

/// A disk that a test can fill to the last byte or freeze: ext4 in a file, through a loop device.
///
/// Its mount point contains the id of this process. The next process that makes disks thaws and unmounts those of
/// processes that were killed.
package final class TestDisk: Sendable {
  /// The mount point.
  package let path: String
  private let isFrozen = Mutex(false)

  /// Enough for a node with little data: its first data files have 64 MiB and 32 MiB, and as much stays free for the
  /// log.
  package static let usualBytes = 400 << 20
  private static let prefix = "blocktree-disk-"

  private init(path: String) { self.path = path }

  // MARK: Support

  // MARK: Creating and removing

  /// - Parameter sizes: the size of each disk in bytes, by the member that uses it.
  package static func make(_ sizes: [Int: Int], in directory: String) async throws -> [Int: TestDisk] {
    guard !sizes.isEmpty else { return [:] }
    guard geteuid() == 0 else { throw TestError("only root may mount") }
    await self.removeStale()
    var disks: [Int: TestDisk] = [:]
    do {
      for (member, size) in sizes {
        let disk = TestDisk(path: "\(directory)/\(self.prefix)\(getpid())-\(member)")
        try await disk.build(byteCount: size)
        disks[member] = disk
      }
    } catch {
      for disk in disks.values { await disk.remove() }
      throw error
    }
    return disks
  }

  private func build(byteCount: Int) async throws {
    let image = "\(self.path).image"
    guard FileManager.default.createFile(atPath: image, contents: nil), truncate(image, off_t(byteCount)) == 0 else {
      throw TestError("\(image) cannot be made")
    }
    try FileManager.default.createDirectory(atPath: self.path, withIntermediateDirectories: false)
    // Reserve no blocks for root, because the node runs as root here. Write all tables now, or the kernel does so
    // later.
    try await Program.succeed(
      "mkfs.ext4", ["-q", "-F", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0", image])
    try await Program.succeed("mount", ["-t", "ext4", "-o", "loop", image, self.path])
  }

  /// Unmounts the disk. Processes that use it should have ended.
  package func remove() async {
    // A task of its own is not cancelled when the test times out.
    await Task {
      await self.thaw()
      // Unmount even if a process still has a file open there.
      if (try? await Program.succeed("umount", [self.path])) == nil {
        _ = try? await Program.succeed("umount", ["-l", self.path])
      }
    }.value
  }

  /// Unmounts the disks of processes that have ended without doing so. Their files stay.
  private static func removeStale() async {
    let mounts = (try? String(contentsOfFile: "/proc/self/mounts", encoding: .utf8)) ?? ""
    for line in mounts.split(separator: "\n") {
      let fields = line.split(separator: " ")
      guard fields.count > 1, let name = fields[1].split(separator: "/").last, name.hasPrefix(self.prefix),
        let owner = name.dropFirst(self.prefix.count).split(separator: "-").first.flatMap({ Int32($0) }),
        kill(owner, 0) != 0, errno == ESRCH
      else { continue }
      _ = try? await Program.succeed("fsfreeze", ["-u", String(fields[1])])
      _ = try? await Program.succeed("umount", ["-l", String(fields[1])])
    }
  }

  // MARK: Faults

  private var ballast: String { "\(self.path)/ballast" }

  /// Takes all free space, to the last block.
  package func fill() throws {
    let file = open(self.ballast, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw TestError("\(self.ballast) cannot be made: \(errno)") }
    defer { close(file) }
    var end = off_t(0)
    // Ask for half as much each time that the space does not suffice.
    var step = off_t(64 << 20)
    while step >= 4_096 {
      let code = posix_fallocate(file, end, step)
      if code == 0 {
        end += step
      } else if code == ENOSPC {
        step /= 2
      } else if code != EINTR {
        throw TestError("\(self.ballast) cannot grow: \(code)")
      }
    }
    guard fsync(file) == 0 else { throw TestError("\(self.ballast) cannot be synced: \(errno)") }
  }

  /// Frees the space that ``fill()`` took.
  package func empty() throws { try FileManager.default.removeItem(atPath: self.ballast) }

  /// Makes all writes and syncs on the disk wait. Reads go on.
  package func freeze() async throws {
    try await Program.succeed("fsfreeze", ["-f", self.path])
    self.isFrozen.withLock { $0 = true }
  }

  /// Lets waiting writes go on. Does nothing if the disk is not frozen.
  package func thaw() async {
    guard self.isFrozen.withLock({ $0 }) else { return }
    if (try? await Program.succeed("fsfreeze", ["-u", self.path])) != nil { self.isFrozen.withLock { $0 = false } }
  }
}
