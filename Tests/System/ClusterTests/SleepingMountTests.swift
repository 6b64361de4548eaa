// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import Glibc
import TestSupport
import Testing

/// Simulates a laptop that sleeps through the night: nothing runs there, and in the morning all connections are dead,
/// without any notice.
@Suite(
  "A mount that was asleep", .needsMake, .timeLimit(.minutes(15)), .timed, .needs("network-namespaces", "mounts"))
struct SleepingMountTests {
  /// The timeout of a request, in seconds.
  private static let timeout = 15

  /// Has files open all the time, and requests data in the evening that arrives in the morning.
  private static let program = """
    set -e
    cd "$1"
    exec 3>> log 4< data
    echo one >&3
    stat --format=%s log
    until [ -e "$2/evening" ]; do sleep 0.1; done
    echo two >&3
    stat --format=%s log
    until [ -e "$2/morning" ]; do sleep 0.1; done
    echo three >&3
    sha256sum <&4
    exec 3>&-
    cat log
    """

  @Test("programs go on in the morning with their open files, and with their requests from the evening")
  func night() async throws {
    // The mount is behind a router, which can forget connections.
    try await DaemonCluster.with(3, on: .namespaces, spare: 1, [3: .translated(1)]) { cluster in
      let place = cluster.reservePlace()
      let scratch = try Scratch()
      func note(_ name: String) throws { try Data().write(to: URL(filePath: "\(scratch.path)/\(name)")) }
      // More than what is read when a file is opened.
      var random = SeededRandom(seed: 1)
      try Data(random.bytes(3_000_000)).write(to: URL(filePath: "\(scratch.path)/data"))
      let digest = try await Program.succeed("sh", ["-c", "sha256sum < \(scratch.path)/data"]).lines
      try await cluster.btrpc("mkdir", "/dir")
      try await cluster.btrpc("put", "\(scratch.path)/data", "/dir/data")
      try await MountedFolder.with(
        "/dir", profile: cluster.profileDirectory, ["--timeout", "\(Self.timeout)"],
        through: { try cluster.command(at: place, $0, $1) }
      ) { folder, mount in
        let program = try Program("bash", ["-c", Self.program, "bash", folder, scratch.path])
        #expect(try await program.line() == "4", "\(program.errors)")
        // No member answers any more, and the machine falls asleep while a program waits.
        for member in cluster.members { cluster.pause(member) }
        try note("evening")
        try await eventually("a program waits") { try await Self.waitingCount(folder) > 0 }
        mount.signal(SIGSTOP)
        let evening = ContinuousClock.now
        try await cluster.silence(place)
        for member in cluster.members { await cluster.kill(member) }
        for member in cluster.members { try await cluster.start(member) }
        try await cluster.settle()
        try await eventually("it is later than any request may take") {
          .now - evening > .seconds(Self.timeout + 1)
        }
        mount.signal(SIGCONT)
        try note("morning")
        let end = try await program.end()
        #expect(end.status == 0, "\(end)")
        #expect(end.lines == ["4", "8"] + digest + ["one", "two", "three"], "\(end)")
      }
      #expect(try await cluster.btrpc("cat", "/dir/log") == ["one", "two", "three"])
    }
  }

  private static func waitingCount(_ folder: String) async throws -> Int {
    struct Status: Decodable { let waitingCount: Int }
    return try await Program.run("btrpc", ["--json", "mount", "--status", folder]).json(Status.self).waitingCount
  }
}
