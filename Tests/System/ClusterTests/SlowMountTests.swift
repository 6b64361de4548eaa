// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import Glibc
import TestSupport
import Testing

@Suite(
  "A mount over a slow connection", .needsMake, .timeLimit(.minutes(15)), .timed,
  .needs("mounts"))
struct SlowMountTests {
  /// The timeout of a request, in seconds.
  private static let timeout = 10
  private static let fileCount = 4
  private static let fileByteCount = 2_500_000
  /// So slow that all files together take one and a half times the timeout.
  private static let rate = Int64(Self.fileCount * Self.fileByteCount / (Self.timeout * 3 / 2))

  /// Writes to a file that is already open, and closes it, as soon as the file `now` exists.
  private static let program = """
    exec > "$1/late"
    echo ready >&2
    until [ -e "$2/now" ]; do sleep 0.1; done
    exec cat /proc/version
    """

  @Test("closing a file succeeds as long as bytes move, and fails when none do")
  func closing() async throws {
    let node = try NodeUnderTest()
    let (host, port) = (NodeUnderTest.newHost(), 7777)
    let way = try await SlowWay(to: (host, port), rate: Self.rate)
    try await NodeUnderTest.makePublicDomain(
      ["--dir", node.directory, "--listen", "\(host):\(port)", "--advertise", way.address])
    let process = try await node.start()
    let scratch = try Scratch()
    let (folder, data) = ("\(scratch.path)/folder", "\(scratch.path)/data")
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: false)
    var random = SeededRandom(seed: 1)
    try Data(random.bytes(Self.fileByteCount)).write(to: URL(filePath: data))

    let profile = "\(node.directory)/profile"
    let mount = try Program(
      "btrpc", ["mount", "--foreground", "--profile", profile, "--timeout", "\(Self.timeout)", "/", folder])
    defer {
      mount.killAll()
      umount2(folder, Int32(MNT_DETACH))
    }
    try #require(try await mount.line() != nil, "\(mount.errors)")
    let copies = try (0..<Self.fileCount).map { try Program("cp", [data, "\(folder)/\($0)"]) }
    for copy in copies {
      let end = try await copy.end()
      #expect(end.status == 0, "\(end)\n\(mount.errors)")
    }
    for number in 0..<Self.fileCount { try await Program.succeed("cmp", [data, "\(folder)/\(number)"]) }

    let late = try Program("bash", ["-c", Self.program, "bash", folder, scratch.path])
    try await eventually { late.errors.contains("ready") }
    way.close()
    try Data().write(to: URL(filePath: "\(scratch.path)/now"))
    let end = try await late.end()
    #expect(end.status == 1 && end.errors.contains("Input/output error"), "\(end)")
    #expect(process.isRunning)
  }
}
