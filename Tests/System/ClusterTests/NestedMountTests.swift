// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import Glibc
import TestSupport
import Testing

@Suite(
  "A disk that is mounted inside a mounted folder", .needsMake, .timeLimit(.minutes(15)), .timed,
  .needs("mounts"))
struct NestedMountTests {
  @Test("the disk stays while its directory is closed, while no process answers, and when programs are killed")
  func stays() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    let (owner, ann) = ("\(node.directory)/profile", "\(node.scratch.path)/ann")
    @Sendable func btrpc(_ arguments: String...) async throws {
      try await Program.succeed("btrpc", ["--profile", owner] + arguments)
    }
    try await btrpc("user", "add", "/ann", "--create-profile", ann)
    try await btrpc("mkdir", "--parents", "/dir/place/disk")
    try await btrpc("chmod", "777", "/dir", "/dir/place", "/dir/place/disk")

    let (folder, disk) = ("\(node.scratch.path)/folder", "\(node.scratch.path)/disk")
    for path in [folder, disk] {
      try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
    }
    let mount = try Program(
      "btrpc", ["mount", "--foreground", "--profile", ann, "--timeout", "10", "/dir", folder], isStoppable: true)
    let place = "\(folder)/place/disk"
    defer {
      process.signal(SIGCONT)
      umount2(place, Int32(MNT_DETACH))
      mount.killAll()
      umount2(folder, Int32(MNT_DETACH))
    }
    try #require(try await mount.line() != nil, "\(mount.errors)")
    try await Program.succeed("mount", ["--bind", disk, place])
    func requireDisk(_ name: String) async throws {
      try await Program.succeed("touch", ["\(place)/\(name)"])
      #expect(FileManager.default.fileExists(atPath: "\(disk)/\(name)"), "\(mount.errors)")
    }

    try await btrpc("chmod", "700", "/dir/place")
    #expect(try await Program.run("ls", ["\(folder)/place"]).errors.contains("Permission denied"))
    _ = try await Program.run("ls", [place])
    try await btrpc("chmod", "777", "/dir/place")
    try await requireDisk("closed")

    process.signal(SIGSTOP)
    // The kernel and the mount answer from their caches until the leases have expired.
    try await eventually { try await Program.run("stat", ["\(folder)/place"]).errors.contains("Input/output error") }
    #expect(try await Program.run("ls", ["\(folder)/place"]).errors.contains("Input/output error"))
    _ = try await Program.run("ls", [place])
    for command in [["rmdir", "\(folder)/place"], ["mv", "\(folder)/place", "\(folder)/other"]] {
      _ = try await Program.run("timeout", ["--signal", "KILL", "1"] + command)
    }
    process.signal(SIGCONT)
    // The mount may still look for a process.
    try await eventually { try await Program.run("ls", ["\(folder)/place"]).status == 0 }
    try await requireDisk("silent")
  }
}
