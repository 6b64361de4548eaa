// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import GRPCCore
import SwiftProtobuf
import TestSupport
import Testing
import Transport

/// Runs processes of this release together with processes of an earlier one.
@Suite(
  "Upgrades and downgrades of a cluster", .needsMake, .timeLimit(.minutes(30)), .timed,
  .enabled("Only 'make test-upgrade' runs it.") {
    ReleasePrograms.former != nil
  })
struct UpgradeTests {
  private static let needsReleaseBeforeLevel3 = ConditionTrait.enabled("Only releases before 1.1 lack format level 3") {
    try await Self.isFormerBefore([1, 1])
  }

  static func isFormerBefore(_ release: [Int]) async throws -> Bool {
    guard let former = ReleasePrograms.former else { return false }
    let version = try await Program.run(former.program("btnode"), ["--version"]).output
    return version.split { !$0.isNumber }.compactMap { Int($0) }.lexicographicallyPrecedes(release)
  }

  /// Restarts a member with the programs of a release.
  static func exchange(_ member: Int, of cluster: DaemonCluster, by release: ReleasePrograms) async throws {
    try await cluster.stop(member)
    cluster.use(release)
    try await cluster.start(member)
  }

  @Test("a cluster loses nothing while its processes are upgraded, downgraded and upgraded again under load")
  func rollingUpgrade() async throws {
    let former = try #require(ReleasePrograms.former)
    var random = SeededRandom()
    try await DaemonCluster.with(3, release: former) { cluster in
      let load = Workload(cluster, seed: random.seed, failsNever: true, doesMore: true)
      try await load.prepare()
      try await load.run { load in
        for release in [ReleasePrograms.present, former, .present] {
          for member in cluster.members.shuffled(using: &random) {
            try await load.progress(by: Int.random(in: 1...40, using: &random))
            try await cluster.stop(member)
            try await load.progress(by: 20)
            cluster.use(release)
            try await cluster.start(member)
            try await cluster.settle()
          }
        }
        try await load.progress(by: 20)
      }
      #expect(load.recorder.failures == [])
      try await load.verify()
      try await cluster.expectAllApplied()
      for release in [ReleasePrograms.present, former] {
        for member in cluster.members { try await Self.expectWhole(load, in: cluster, at: member, for: release) }
      }
      try await cluster.btrpc("cluster", "scrub", "--wait", "--quiet")
    }
  }

  /// Copies everything from a member with the `btrpc` of a release, and compares the files.
  private static func expectWhole(
    _ load: Workload, in cluster: DaemonCluster, at member: Int, for release: ReleasePrograms
  ) async throws {
    let scratch = try Scratch()
    let folder = "\(scratch.path)/copy"
    cluster.use(release)
    defer { cluster.use(.present) }
    let address = try cluster.networkAddress(of: member)
    try await cluster.btrpc("--address", "\(address)", "get", "-r", load.directory, folder)
    let damaged = HistoryClient.damagedFiles(of: load.recorder, in: folder, copiedFrom: load.directory)
    #expect(damaged == [], "member \(member), read with \(release)")
  }

  // MARK: New features

  /// Scripts for features that the former release lacks, or has in another form. Each fails unless its feature works.
  ///
  /// `$d` is a directory of its own.
  private static let newCommands = [
    "trash": #"""
    btrpc mkdir $d/kept && btrpc trash keep $d/kept 1d && printf text | btrpc put - $d/kept/file &&
    btrpc rm $d/kept/file && btrpc trash restore $d/kept/file && test "$(btrpc cat $d/kept/file)" = text
    """#,
    "process invite": #"""
    btrpc process invite $d/joined --services filesystem >code & host=$!
    until test -s code || ! kill -0 $host; do sleep 0.1; done
    test ! -s code || btnode setup --code "$(head -n 1 code)" --dir joined --listen 127.0.0.1:0 --no-start; wait $host
    """#,
    "backup": #"btrpc backup create --quiet kept && btrpc backup verify --quiet kept"#,
    "web": #"""
    timeout 300 btrpc --json web --no-browser >page & host=$!; until test -s page; do sleep 0.1; done
    read -r url user < <(python3 -c "if True:
      import json
      dav = json.load(open('page'))['webDAV']
      print(dav['url'], dav['user'] + ':' + dav['password'])")
    head -c 3000000 /dev/urandom >large
    curl -fsS --retry 20 -u $user -T large ${url}${d#/}/large && curl -fsS --retry 20 -u $user ${url}${d#/}/large | cmp - large &&
    btrpc cat $d/large | cmp - large; result=$?; kill $host; test $result = 0
    """#,
    "mount": #"""
    mkdir folder && btrpc mount $d folder && printf text >folder/file && touch -d 2020-01-01 folder/file &&
    mv folder/file folder/moved && test "$(btrpc cat $d/moved)" = text &&
    test "$(date -r folder/moved +%Y)" = 2020; result=$?; btrpc umount folder && test $result = 0
    """#,
    "extended attributes": #"""
    mkdir folder && btrpc mount $d folder && printf text >folder/file && python3 -c "if True:
      import os
      os.setxattr('folder/file', 'user.k', b'v')
      assert os.getxattr('folder/file', 'user.k') == b'v'"; result=$?; btrpc umount folder && test $result = 0
    """#,
    "check": #"btrpc check $d"#,
  ]

  /// Parts of the errors that say that a process is too old.
  private static let excuses = [
    "earlier release", "older than this program", "release that has no trash", "Operation not supported",
  ]

  @Test(
    "new features work, or the error says that a process is too old, with any leader; a downgrade keeps all files",
    .needs("fuse", "curl"))
  func newCommands() async throws {
    let former = try #require(ReleasePrograms.former)
    try await DaemonCluster.with(3, release: former) { cluster in
      for member in [1, 2] {
        try await Self.exchange(member, of: cluster, by: .present)
        try await cluster.settle()
      }
      for leader in [0, 1] {
        for (name, script) in Self.newCommands.sorted(by: { $0.key < $1.key }) {
          var attempt = 0
          try await eventually("the processes answer in time") {
            attempt += 1
            let scratch = try Scratch()
            let directory = "/\(name.replacing(" ", with: "-"))-\(leader)-\(attempt)"
            try await cluster.btrpc("mkdir", directory)
            try await cluster.transferLeadership(to: leader)
            let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
            let end = try await shell.run(script, environment: ["d": directory])
            let isExcused = Self.excuses.contains { end.errors.contains($0) }
            // On a busy machine, a request may time out.
            if end.status != 0, !isExcused, end.errors.contains("no answer in time") { return false }
            #expect(end.status == 0 || isExcused, "\(cluster.path(of: leader)) leads, \(name): \(end)")
            return true
          }
        }
      }
      for release in [former, .present] {
        for member in cluster.members {
          try await Self.exchange(member, of: cluster, by: release)
          try await cluster.settle()
        }
        let scratch = try Scratch()
        try await cluster.btrpc("get", "-r", "/", "\(scratch.path)/all")
      }
      try await cluster.btrpc("check", "/")
      try await cluster.btrpc("cluster", "scrub", "--wait", "--quiet")
    }
  }

  @Test(
    "a former release that knows the highest format level opens a store with it",
    .enabled("Releases before 1.2 lack format level 4") { try await !Self.isFormerBefore([1, 2]) })
  func sameFormatLevel() async throws {
    let former = try #require(ReleasePrograms.former)
    let scratch = try Scratch()
    try await DaemonCluster.with(1) { cluster in
      let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      try await shell.succeed(
        """
        btrpc cluster raise-format; btrpc user add /ann --create-profile ann; btrpc mkdir /team
        echo text | btrpc put - /team/file; btrpc grant /team /ann --key; btrpc user remove /ann; btrpc tasks --wait
        """)
      try await Self.exchange(0, of: cluster, by: former)
      try await shell.succeed("test $(btrpc cat /team/file) = text; btrpc user list >users; grep -q /owner users")
    }
  }

  @Test(
    "the format level waits for all processes, and the former release refuses a store with the new one",
    .enabled("Only releases before 1.2 lack format level 4") { try await Self.isFormerBefore([1, 2]) })
  func formatLevel() async throws {
    let former = try #require(ReleasePrograms.former)
    try await DaemonCluster.with(3, release: former) { cluster in
      for member in [0, 1] {
        try await Self.exchange(member, of: cluster, by: .present)
        try await cluster.settle()
      }
      try await eventuallyRefused("one process is too old", { $0.metadata["cause"] == "TOO_OLD" }) {
        try await cluster.transferLeadership(to: 0)
        try await cluster.withClient { _ = try await $0.cluster.raiseFormatLevel() }
      }
      try await Self.exchange(2, of: cluster, by: .present)
      try await cluster.settle()
      cluster.use(former)
      let gateway = try await cluster.addGateway()
      cluster.use(.present)
      try await eventuallyRefused("a gateway is too old", { $0.metadata["processes"] == cluster.path(of: gateway) }) {
        try await cluster.withClient { _ = try await $0.cluster.raiseFormatLevel() }
      }
      try await cluster.stop(gateway)
      #expect(try await cluster.withClient { try await $0.cluster.raiseFormatLevel() } == 4)
      // The answer needs only a majority. A leader has applied the whole log, so its store has the new level.
      try await cluster.transferLeadership(to: 2)
      try await cluster.settle()
      try await cluster.stop(2)
      cluster.use(former)
      await #expect(throws: (any Error).self) { try await cluster.start(2) }
      #expect(cluster.logText(2).contains("has format 5"))
      cluster.use(.present)
      try await cluster.start(2)
      try await cluster.settle()
    }
  }

  @Test(
    "items of the former release stay restorable, and it preserves the rights of newer items",
    .enabled("Releases before 1.1 have no shares") { try await !Self.needsReleaseBeforeLevel3.evaluate() })
  func keptItems() async throws {
    let former = try #require(ReleasePrograms.former)
    let scratch = try Scratch()
    try await DaemonCluster.with(1, release: former) { cluster in
      let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      // Since 1.2, an item is open only to the users who had access when it was removed.
      let followsShare = try await Self.isFormerBefore([1, 2])
      let (remove, share) = ("btrpc rm /team/old /team/older", "btrpc share add /team /ann")
      let steps: [(ReleasePrograms, String)] = [
        (
          former,
          """
          btrpc cluster raise-format; btrpc trash keep / 1d; btrpc mkdir /team
          for person in ann bob; do btrpc user add /$person --create-profile $person; done
          for file in old older late new; do echo $file | btrpc put - /team/$file; done
          \(followsShare ? "\(remove); \(share)" : "\(share); \(remove)")
          """
        ),
        (.present, "btrpc --profile ann trash restore /team/old; btrpc rm /team/new"),
        (former, "btrpc rm /team/late; btrpc share add /team /bob; btrpc rekey --wait /team"),
        (
          .present,
          """
          btrpc --profile bob trash list /team >seen; test $(grep -c /team/new seen) = 0
          test $(grep -c /team/late seen) = \(followsShare ? 1 : 0)
          btrpc cluster raise-format; btrpc rekey --wait /team
          for file in older late new; do
            btrpc --profile ann trash restore /team/$file; test $(btrpc cat /team/$file) = $file
          done
          """
        ),
      ]
      for (release, script) in steps {
        try await Self.exchange(0, of: cluster, by: release)
        let end = try await shell.run("set -e\n" + script)
        try #require(end.status == 0, "\(end)")
      }
    }
  }

  @Test(
    "shares and devices wait for gateways and sites of the former release, which are refused afterwards",
    Self.needsReleaseBeforeLevel3)
  func sharing() async throws {
    let former = try #require(ReleasePrograms.former)
    let scratch = try Scratch()
    try await DaemonCluster.with(1) { cluster in
      func expectRefusal(_ cause: String, by process: Int) async throws {
        let isMeant = { (error: BlocktreeError) in
          error.metadata["cause"] == cause && error.metadata["processes"] == cluster.path(of: process)
        }
        try await cluster.withClient { owner in
          try await eventuallyRefused("a share", isMeant) { _ = try await owner.share("/team", with: ["/ann"]) }
          try await eventuallyRefused("a device", isMeant) {
            _ = try await Devices(owner).addLogin(named: "web", of: "/ann", profileAt: "\(scratch.path)/\(UUID())")
          }
        }
      }
      func expectLockout(of process: Int) async throws {
        let old = try Program(
          former.program("btnode"), ["run", "--dir", cluster.directory(process)], log: "\(scratch.path)/log")
        try await eventually("the process is refused") {
          cluster.logText(0).split(separator: "\n").contains {
            $0.contains("refusing a node of an earlier release") && $0.contains(cluster.path(of: process))
          }
        }
        await #expect(throws: (any Error).self) { try await cluster.withConnection(to: process) { _ in } }
        try await old.stop()
      }
      _ = try await cluster.addUser("/ann")
      for path in ["/team", "/site", "/later"] { try await cluster.btrpc("mkdir", path) }
      try await cluster.btrpc("cluster", "raise-format")
      cluster.use(former)
      let site = try await cluster.add(1, to: "/site")[0]
      try await expectRefusal("FORMAT_LEVEL", by: site)
      try await Self.exchange(site, of: cluster, by: .present)
      try await cluster.btrpc("cluster", "raise-format", "--path", "/site")

      cluster.use(former)
      let gateway = try await cluster.addGateway()
      try await expectRefusal("TOO_OLD", by: gateway)
      try await cluster.btrpc("--address", "\(cluster.networkAddress(of: gateway))", "mkdir", "/team/old")
      try await cluster.stop(gateway)
      try await expectRefusal("UNREACHABLE", by: gateway)
      cluster.use(.present)
      try await cluster.start(gateway)
      try await cluster.withClient { _ = try await $0.share("/team", with: ["/ann"]) }

      // The lockout and the list survive a restore.
      try await cluster.btrpc("cluster", "backup", "\(scratch.path)/backup")
      for process in [gateway, site, 0] { try await cluster.stop(process) }
      try FileManager.default.removeItem(atPath: "\(cluster.directory(0))/generation-1")
      let copy = try await cluster.copyDirectory(of: 0)
      cluster.use(former)
      await #expect(throws: (any Error).self) { try await cluster.restore("\(scratch.path)/backup", at: copy) }
      cluster.use(.present)
      try await cluster.restore("\(scratch.path)/backup", at: 0)
      #expect(try await cluster.withClient { try await $0.shares().folders.map(\.path) } == ["/team"])
      try await expectLockout(of: gateway)
      cluster.use(former)
      try await expectLockout(of: cluster.enroll(in: "/later"))
      await #expect(throws: (any Error).self) { try await cluster.start(site) }
      #expect(try await cluster.btrpc("ls", "/team").count == 1, "clients of the former release still work")
    }
  }

  @Test(
    "a mount shows each change during an upgrade, and gets leases only if all processes know them",
    .needs("mounts"))
  func leases() async throws {
    let former = try #require(ReleasePrograms.former)
    try await DaemonCluster.with(3, metrics: true, release: former) { cluster in
      for member in [0, 1] {
        try await Self.exchange(member, of: cluster, by: .present)
        try await cluster.settle()
      }
      try await cluster.btrpc("mkdir", "--parents", "/dir/sub")
      try await MountedFolder.with("/dir", profile: cluster.profileDirectory) { folder in
        func mode() async throws -> [String] {
          try await Program.succeed("stat", ["--format=%a", "\(folder)/sub"]).lines
        }
        func leaseCount() async throws -> Double { try await cluster.metric("blocktree_cluster_leases", of: 0) }
        try await cluster.transferLeadership(to: 0)
        // Releases that support format level 2 know leases.
        let formerKnowsLeases = try await cluster.status(of: 2).supportedFormatLevel >= 2
        try await eventually("the mount has got leases, or has given up") {
          _ = try await mode()
          if formerKnowsLeases { return try await leaseCount() > 0 }
          try #require(try await leaseCount() == 0)
          let call = ["method": "blocktree.v1.FilesystemService/HoldLeases", "status": "OK"]
          return try await cluster.metric("blocktree_calls_total", of: 0, call) > 0
        }
        for (leader, new) in [(2, "700"), (0, "750")] {
          try await cluster.transferLeadership(to: leader)
          try await cluster.btrpc("chmod", new, "/dir/sub")
          #expect(try await mode() == [new])
        }
        try await Self.exchange(2, of: cluster, by: .present)
        try await cluster.settle()
        try await eventually("the mount gets leases") {
          _ = try await mode()
          return try await cluster.metric("blocktree_cluster_leases", of: cluster.leader()) > 0
        }
      }
    }
  }

  @Test(
    "a follower under a leader of the former release searches a full trash at most twice",
    .enabled("Releases before 1.1 do not tell a follower which files are open") {
      try await !Self.isFormerBefore([1, 1])
    })
  func fullOfTrash() async throws {
    let former = try #require(ReleasePrograms.former)
    try await DaemonCluster.with(3, metrics: true, release: former) { cluster in
      let trash = try await FullTrash(in: cluster)
      try await Self.exchange(0, of: cluster, by: .present)
      try await cluster.settle()
      try await cluster.transferLeadership(to: 1)
      for (name, scope) in FullTrash.quotas {
        let count = try await trash.searchCount(at: 0, limiting: scope) {
          try await cluster.withConnection(to: 0) { connection in
            for number in 0..<100 {
              _ = try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client).write { stream in
                try await stream.write(
                  .with {
                    ($0.header.path, $0.header.writeMode) = ("/team/\(number)/\(name)", .create)
                    $0.data = Data(repeating: 1, count: 3_000)
                  })
              }
            }
          }
        }
        #expect((1...2).contains(count))
      }
      #expect(try await cluster.leader() == 1)
    }
  }

  @Test("attributes that the former release does not know survive its changes to the files")
  func unknownAttributes() async throws {
    let former = try #require(ReleasePrograms.former)
    try await DaemonCluster.with(1) { cluster in
      try await cluster.btrpc("mkdir", "/d")
      try await cluster.btrpc("trash", "keep", "/d", "1d")
      try await cluster.withClient { client in
        for name in ["kept", "removed"] { try await client.writeBytes([1], to: "/d/\(name)") }
        try await client.changeExtendedAttribute("user.k", of: "/d/kept", .set([7]))
      }
      try await cluster.btrpc("rm", "/d/removed")
      try await Self.exchange(0, of: cluster, by: former)
      try await cluster.btrpc("chmod", "0600", "/d/kept")
      try await cluster.withClient { client in
        try await client.writeBytes([2], to: "/d/kept", .append)
        // Only the first release lacks extended attributes and the trash.
        if try await Program.run(former.program("btrpc"), ["trash", "--help"]).output.contains("btrpc trash") {
          let attributes = try await client.extendedAttributes("/d/kept")
          #expect(attributes == ["user.k": [7]])
          return
        }
        let error = await #expect(throws: BlocktreeError.self) { try await client.extendedAttributes("/d/kept") }
        #expect(error?.code == .unimplemented)
        let unknown = await #expect(throws: BlocktreeError.self) { try await client.trash(of: "/d") }
        #expect(unknown?.code == .unimplemented)
      }
      try await Self.exchange(0, of: cluster, by: .present)
      try await cluster.btrpc("trash", "restore", "/d/removed")
      try await cluster.withClient { client in
        let attributes = try await client.extendedAttributes("/d/kept")
        #expect(attributes == ["user.k": [7]])
        #expect(try await client.readBytes("/d/kept").bytes == [1, 2])
        #expect(try await client.readBytes("/d/removed").bytes == [1])
      }
    }
  }
}
