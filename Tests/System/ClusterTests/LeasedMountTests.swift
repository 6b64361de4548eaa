// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import Glibc
import TestSupport
import Testing

/// Changes files whose former state the kernel has just cached under a lease.
@Suite(
  "A mount that caches under leases", .needsMake, .timeLimit(.minutes(15)), .timed,
  .needs("mounts"),
  .enabled("The kernel caches names under leases since Linux 6.2.") {
    ProcessInfo.processInfo.isOperatingSystemAtLeast(.init(majorVersion: 6, minorVersion: 2, patchVersion: 0))
  })
struct LeasedMountTests {
  /// Scripts, and the states that they give to files. A script runs in a new directory of the second mount; see
  /// ``Mounts/prepare(_:)``. `$here` is that directory in the first mount, and `$path` is its path in the domain.
  private static let changes: [(script: String, states: [String: String])] = [
    ("printf longer > file", ["file": "6 644 longer"]),
    ("printf new 1<> file", ["file": "3 644 new"]),
    ("printf er >> file", ["file": "5 644 older"]),
    ("chmod 755 file", ["file": "3 755 old"]),
    ("printf new > new", ["new": "3 644 new"]),
    ("rm file", ["file": Mounts.missing]),
    ("mv file new", ["file": Mounts.missing, "new": "3 644 old"]),
    ("mv sub/inner file", ["file": "5 644 inner", "sub/inner": Mounts.missing]),
    ("mv sub new", ["sub/inner": Mounts.missing, "new/inner": "5 644 inner"]),
    ("printf longer | btrpc put - $path/file", ["file": "6 644 longer"]),
    ("btrpc chmod 755 $path/file", ["file": "3 755 old"]),
    ("btrpc rm $path/file", ["file": Mounts.missing]),
    ("btrpc mv $path/sub $path/new", ["sub/inner": Mounts.missing, "new/inner": "5 644 inner"]),
    // The first mount caches the results of its own changes.
    ("umask 0; printf own > $here/new; printf er >> new", ["new": "5 666 owner"]),
    ("chmod 666 file; printf own > $here/file; printf er >> file", ["file": "5 666 owner"]),
    ("mv $here/file $here/new; printf other > file", ["file": "5 644 other", "new": "3 644 old"]),
    // The kernel moves its cached name into a directory in which the mount has not looked before.
    ("mv $here/file $here/empty/file; mv empty/file new", ["empty/file": Mounts.missing, "new": "3 644 old"]),
    ("mv $here/file $here/empty/file; chmod 755 empty/file", ["empty/file": "3 755 old", "file": Mounts.missing]),
  ]

  @Test("repeated stats reach neither the mount nor the processes, and each change shows at once")
  func changes() async throws {
    try await Mounts.with(members: 1) { mounts in
      try await mounts.prepare(["still"] + Self.changes.indices.map { "\($0)" })
      try await mounts.awaitCached("still/file", "still/sub/inner")
      try await eventually("the mount answers for present and missing names without asking") {
        let before = try await mounts.readCountOfProcess()
        let names = Array(repeating: ["file", "sub/inner", "none"], count: 20).joined()
        let end = try await Program.run("stat", ["--format=%s"] + names.map { "\(mounts.first)/still/\($0)" })
        try #require(end.lines.count == 40 && before > 0, "\(end)")
        return try await mounts.readCountOfProcess() == before
      }

      for (number, change) in Self.changes.enumerated() {
        for name in ["file", "sub/inner", "new"] { _ = try await mounts.state(of: "\(number)/\(name)") }
        try await mounts.awaitCached("\(number)/file", "\(number)/sub/inner")
        try await mounts.run(change.script, in: "\(number)")
        for (name, state) in change.states {
          #expect(try await mounts.state(of: "\(number)/\(name)") == state, "\(name) after: \(change.script)")
        }
      }
    }
  }

  @Test("a mount takes a lease at its start, and needs no reads to create, save and remove files")
  func ownChanges() async throws {
    try await Mounts.with(members: 1) { mounts in
      try await eventually { try await mounts.cluster.metric("blocktree_cluster_leases", of: 0) == 2 }
      try await eventually("the mount knows the results of its changes") {
        let before = try await mounts.readCountOfProcess()
        // A recall for the mount's own write would make `stat` ask.
        let script = """
          printf text > $0/lock; test $(stat --format=%s $0/lock) = 4; rm $0/lock; test ! -e $0/lock
          printf text > $0/new; mv --no-target-directory $0/new $0/$1; test ! -e $0/new
          """
        try await Program.succeed("sh", ["-ec", script, mounts.first, UUID().uuidString])
        return try await mounts.readCountOfProcess() == before
      }
    }
  }

  @Test("a mount needs no call for a file without extended attributes, and shows new ones at once", .needs("python3"))
  func extendedAttributes() async throws {
    try await Mounts.with(members: 1) { mounts in
      func python(_ code: String) async throws {
        try await mounts.run(#"python3 -c "import os; here = '$here/file'; \#(code)""#, in: "d")
      }
      try await mounts.prepare(["d"])
      try await mounts.run("chmod 666 file", in: "d")
      for path in ["here", "'file'"] {
        try await eventually("the mount answers without asking") {
          let before = try await mounts.readCountOfProcess(["ReadExtendedAttributes"])
          try await python("assert not any(os.listxattr(here) for _ in range(10))")
          return try await mounts.readCountOfProcess(["ReadExtendedAttributes"]) == before
        }
        try await python("os.setxattr(\(path), 'user.a', b'1'); assert os.listxattr(here) == ['user.a']")
        try await python("os.removexattr('file', 'user.a')")
      }
    }
  }

  @Test("an open file outlives its removal, and the mount notices changes of the directories above at once")
  func openFileAndDirectoriesAbove() async throws {
    try await Mounts.with(members: 1) { mounts in
      try await mounts.prepare(["open", "kept"])
      // The mount reads only the beginning of so large a file when a program opens it.
      try await mounts.run("seq 1000000 > large", in: "open")
      try await mounts.awaitCached("open/file", "open/large")
      try await mounts.run(
        """
        exec 3< $here/file 4< $here/large
        rm file large
        test ! -e $here/file
        test "$(cat <&3)" = old
        seq 1000000 | cmp - <(cat <&4)
        """, in: "open")

      try await mounts.awaitCached("kept/file")
      try await mounts.cluster.btrpc("chmod", "700", "/above")
      #expect(try await mounts.state(of: "kept/file") == "Permission denied")
      try await mounts.cluster.btrpc("chmod", "755", "/above")
      #expect(try await mounts.state(of: "kept/file") == "3 644 old")

      try await mounts.awaitCached("kept/file", "kept/sub/inner")
      try await mounts.run(
        """
        btrpc mv \(Mounts.path) /above/former
        btrpc mkdir --parents $path
        printf other | btrpc put - $path/file
        """, in: "kept")
      #expect(try await mounts.state(of: "kept/file") == "5 644 other")
      #expect(try await mounts.state(of: "kept/sub/inner") == Mounts.missing)
    }
  }

  @Test("changes complete and show while the holder is stopped or the leader is killed, and a disk inside stays")
  func failures() async throws {
    try await Mounts.with(members: 3) { mounts in
      let (cluster, disk) = (mounts.cluster, try Scratch())
      try await mounts.prepare(["disk", "stopped", "killed", "both"])
      let place = "\(mounts.first)/disk/empty"
      try await mounts.awaitCached("disk/empty")
      try await Program.succeed("mount", ["--bind", disk.path, place])
      defer { umount2(place, Int32(MNT_DETACH)) }

      for (name, stopsHolder, killsLeader) in [("stopped", true, false), ("killed", false, true), ("both", true, true)]
      {
        let leader = try await cluster.leader()
        try await mounts.awaitCached("\(name)/file", "\(name)/sub/inner", "disk/file")
        if stopsHolder { mounts.pauseHolder() }
        defer { mounts.holder.signal(SIGCONT) }
        if killsLeader { await cluster.kill(leader) }
        try await mounts.run("printf er >> file; rm sub/inner", in: name)
        // The kernel must not answer from its cache while the mount is still stopped.
        let early = try Program("stat", ["--format=%s", "\(mounts.first)/\(name)/file"])
        try await eventually { !early.isRunning || Self.isWaiting(early) }
        mounts.holder.signal(SIGCONT)
        let end = try await early.end()
        #expect(end.lines == ["5"], "\(name): \(end)")
        #expect(try await mounts.state(of: "\(name)/file") == "5 644 older", "\(name)")
        #expect(try await mounts.state(of: "\(name)/sub/inner") == Mounts.missing, "\(name)")

        try await Program.succeed("touch", ["\(place)/\(name)"])
        #expect(FileManager.default.fileExists(atPath: "\(disk.path)/\(name)"), "the disk is gone: \(name)")
        guard killsLeader else { continue }
        try await cluster.start(leader)
        try await cluster.settle()
      }
    }
  }

  @Test("a busy mount gets its leases from the new cluster after its directory was delegated")
  func delegation() async throws {
    try await Mounts.with(members: 1) { mounts in
      try await mounts.prepare(["before"])
      // The new credential ends the mount's stream. Lookups open another one before the new process serves.
      async let _ = mounts.lookUpUntilCancelled("before/file")
      let member = try #require(try await mounts.cluster.add(1, to: Mounts.path).first)
      // No subdirectories: their leases would count, too, until they have been unused for a minute.
      try await mounts.run("mkdir --mode 777 after; printf old > after/file", in: ".")
      try await eventually("both mounts hold leases at the new cluster") {
        try await mounts.run("stat file $here/file", in: "after")
        return try await mounts.cluster.metric("blocktree_cluster_leases", of: member) == 2
      }
      try await mounts.run("printf er >> file", in: "after")
      #expect(try await mounts.state(of: "after/file") == "5 644 older")
    }
  }

  private static func isWaiting(_ program: Program) -> Bool {
    let status = FileManager.default.contents(atPath: "/proc/\(program.id)/stat") ?? Data()
    return ["(stat) S", "(stat) D"].contains { String(decoding: status, as: UTF8.self).contains($0) }
  }
}

/// Two mounts of one directory. The second is by the domain's owner, who owns all files. The first is by another user,
/// because owners can reach their files even in a closed directory.
private struct Mounts {
  static let path = "/above/mounted"
  static let missing = "No such file or directory"

  let cluster: DaemonCluster
  /// The folder whose cache the tests examine, and the process that serves it.
  let first: String
  let holder: Program
  let second: String

  static func with(members: Int, _ body: (Mounts) async throws -> Void) async throws {
    try await DaemonCluster.with(members, metrics: true) { cluster in
      let scratch = try Scratch()
      let profile = "\(scratch.path)/ann"
      try await cluster.btrpc("user", "add", "/ann", "--create-profile", profile)
      try await cluster.btrpc("mkdir", "--parents", Self.path)
      try await cluster.btrpc("chmod", "777", Self.path)
      try await MountedFolder.with(Self.path, profile: profile, through: { ($0, $1) }) { first, holder in
        try await MountedFolder.with(Self.path, profile: cluster.profileDirectory) { second in
          try await body(Mounts(cluster: cluster, first: first, holder: holder, second: second))
        }
      }
      withExtendedLifetime(scratch) {}
    }
  }

  /// Stops the process of the first mount until SIGCONT.
  func pauseHolder() { self.holder.pause() }

  /// Creates directories that contain `file`, `sub/inner` and the directory `empty`.
  func prepare(_ directories: [String]) async throws {
    try await self.run(
      """
      for name in \(directories.joined(separator: " ")); do
        mkdir --mode 777 $name $name/sub $name/empty
        printf inner > $name/sub/inner
        printf old > $name/file
      done
      """, in: ".")
  }

  /// Runs a script in a directory of the second mount. Its `btrpc` has the profile of the domain's owner.
  func run(_ script: String, in directory: String) async throws {
    try await Shell(directory: "\(self.second)/\(directory)", profile: self.cluster.profileDirectory)
      .succeed("umask 022; here=\(self.first)/\(directory) path=\(Self.path)/\(directory)\n\(script)")
  }

  /// The size, mode and content of a file in the first mount, or the error of `stat`.
  func state(of name: String) async throws -> String {
    let script = #"LC_ALL=C stat --printf '%s %a ' "$0" && { cat "$0" || true; }"#
    let end = try await Program.run("sh", ["-c", script, "\(self.first)/\(name)"])
    if end.status == 0 { return end.output }
    return end.errors.split(separator: ": ").last?.trimmingCharacters(in: .newlines) ?? ""
  }

  func lookUpUntilCancelled(_ name: String) async {
    while (try? await Task.sleep(for: .milliseconds(20))) != nil { _ = try? await self.state(of: name) }
  }

  /// Waits until the kernel describes these files of the first mount without asking the mount.
  func awaitCached(_ names: String...) async throws {
    try await eventually("the kernel caches \(names)") {
      let before = try await self.requestCount()
      try await Program.succeed("stat", ["--format=%s"] + names.map { "\(self.first)/\($0)" })
      return try await self.requestCount() == before && before > 0
    }
  }

  /// The number of requests for names and attributes that the first mount has answered.
  private func requestCount() async throws -> Int {
    struct Status: Decodable {
      struct Operation: Decodable {
        let name: String
        let count: Int
      }
      let operations: [Operation]
    }
    let status = try await Program.succeed("btrpc", ["--json", "mount", "--status", self.first]).json(Status.self)
    let counts = status.operations.filter { ["lookup", "getattr"].contains($0.name) }.map(\.count)
    return counts.reduce(0, +)
  }

  /// The number of these calls that the first member has answered.
  func readCountOfProcess(_ methods: [String] = ["Stat", "List"]) async throws -> Double {
    var count = 0.0
    for method in methods {
      count += try await self.cluster.metric(
        "blocktree_calls_total", of: 0, ["method": "blocktree.v1.FilesystemService/\(method)"])
    }
    return count
  }
}
