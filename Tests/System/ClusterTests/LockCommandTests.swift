// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import Glibc
import TestSupport
import Testing

@Suite("btrpc lock", .needsMake, .timeLimit(.minutes(15)), .timed)
struct LockCommandTests {
  private static let path = "/lock"

  /// How long a program sleeps if a signal must end it first.
  private static let longSleepSeconds = 120

  /// Runs a command under the lock. Returns when the command has begun.
  private static func start(
    _ cluster: DaemonCluster, _ script: String, shared: Bool = false
  ) async throws -> Program {
    let program = try cluster.startBtrpc(
      at: 0, ["lock"] + (shared ? ["--shared"] : []) + [Self.path, "--", "bash", "-c", script])
    #expect(try await program.line() == "begun")
    return program
  }

  /// Whether the lock is free, as one member sees it.
  private static func isFree(_ cluster: DaemonCluster, over member: Int) async throws -> Bool {
    try await withClient(cluster.profile(startingFrom: member)) { client in
      try await client.withOpenFile(Self.path, writes: true) { file in
        do { _ = try await file.lock(.exclusive) } catch let error as BlocktreeError where error.reason == .locked {
          return false
        }
        return true
      }
    }
  }

  /// Whether a program with this text in its command line runs.
  private static func isRunning(_ text: String) throws -> Bool {
    try FileManager.default.contentsOfDirectory(atPath: "/proc").contains { id in
      guard Int32(id) != nil, let line = FileManager.default.contents(atPath: "/proc/\(id)/cmdline") else {
        return false
      }
      return String(decoding: line, as: UTF8.self).contains(text)
    }
  }

  /// Whether a program has installed a handler for a signal (proc_pid_status(5)).
  private static func handles(_ signal: Int32, _ program: Program) -> Bool {
    let status = FileManager.default.contents(atPath: "/proc/\(program.id)/status") ?? Data()
    let mask = String(decoding: status, as: UTF8.self).firstMatch(of: /SigCgt:\s*([0-9a-f]+)/)
    return (mask.flatMap { UInt64($0.1, radix: 16) } ?? 0) & (1 << UInt64(signal - 1)) != 0
  }

  @Test(
    "the command keeps its lock while one member after the other is stopped",
    arguments: usually([false], soak: [false, true]))
  func stops(shared: Bool) async throws {
    try await DaemonCluster.with(3) { cluster in
      _ = try await cluster.withClient { try await $0.write([UInt8](), to: Self.path) }
      let program = try await Self.start(
        cluster, "echo begun; read line; echo done", shared: shared)
      // The second leader to stop is the one that has taken the lock over.
      for _ in 0..<2 {
        let leader = try await cluster.leader()
        try await cluster.stop(leader)
        let other = try await cluster.leader(except: [leader])
        #expect(try await !Self.isFree(cluster, over: other))
        try await cluster.start(leader)
        try await cluster.settle()
        #expect(try await !Self.isFree(cluster, over: leader))
      }
      let end = try await program.end()
      #expect(end.status == 0 && end.lines.last == "done", "\(end)")
      try await eventually("the lock is free") { try await Self.isFree(cluster, over: 1) }
    }
  }

  @Test("the command gets the descriptors that the user has passed, but none of the connections of btrpc")
  func descriptors() async throws {
    try await DaemonCluster.with(1) { cluster in
      let script = "\"$0\" lock \(Self.path) -- sh -c 'ls -l /proc/$$/fd/' 7</dev/zero"
      let listing = try await Program.succeed(
        "bash", ["-c", script, Program.path(of: "btrpc")], environment: ["BLOCKTREE_PROFILE": cluster.profileDirectory]
      ).output
      #expect(listing.contains(" 7 -> /dev/zero"), "\(listing)")
      // One socket marks the programs of the command.
      #expect(listing.ranges(of: "socket:").count == 1 && !listing.contains("anon_inode:"), "\(listing)")
    }
  }

  /// How a command leaves a program behind, which writes `over` some time later.
  enum Remainder: String, CaseIterable {
    case child = "sh -c \"$LATER\""
    case ownSession = "setsid sh -c \"$LATER\""
    case ignoring = "trap '' TERM; sh -c \"trap '' TERM; $LATER\""
    case orphan = "sh -c 'sh -c \"$LATER\" &'; sleep 600"
    case detachedOrphan = "sh -c 'setsid sh -c \"$LATER\" &'; sleep 600"
  }

  @Test("all programs of the command get signals, and keep the lock until they end", arguments: Remainder.allCases)
  func signals(_ remainder: Remainder) async throws {
    try await DaemonCluster.with(1) { cluster in
      let scratch = try Scratch()
      let state = "\(scratch.path)/state"
      let seconds = remainder == .ignoring ? 2 : Self.longSleepSeconds
      let program = try await Self.start(
        cluster, "export LATER='echo begun; sleep \(seconds); echo over >\(state)'; \(remainder.rawValue)")
      program.signal(SIGTERM)
      // The next holder begins when all of these programs have ended.
      #expect(try await cluster.startBtrpc(at: 0, "lock", Self.path, "--", "true").end().status == 0)
      #expect(try !Self.isRunning(state))
      #expect(FileManager.default.fileExists(atPath: state) == (remainder == .ignoring))
      #expect(try await program.end().status == (remainder == .ignoring ? 0 : 128 + SIGTERM))
    }
  }

  @Test("the command keeps the lock for programs that it leaves in the background, but not for a daemon")
  func background() async throws {
    try await DaemonCluster.with(1) { cluster in
      let scratch = try Scratch()
      let state = "\(scratch.path)/state"
      for way in ["", "setsid "] {
        let program = try await Self.start(
          cluster, "\(way)sh -c 'sleep 1; echo over >\(state)' & echo begun; exit 3")
        #expect(try await cluster.startBtrpc(at: 0, "lock", Self.path, "--", "true").end().status == 0)
        #expect(FileManager.default.fileExists(atPath: state))
        #expect(try await program.end().status == 3)
        try FileManager.default.removeItem(atPath: state)
      }
      let daemon = try await Self.start(
        cluster,
        """
        setsid python3 -c 'import os, time; os.closerange(0, 1000); time.sleep(600)' & disown; sleep 1; echo begun
        """)
      #expect(try await daemon.end().status == 0)
      daemon.killAll()
    }
  }

  @Test("a command ends when one of the two processes of 'btrpc lock' is killed", arguments: [false, true])
  func killed(isKeeper: Bool) async throws {
    try await DaemonCluster.with(1) { cluster in
      let scratch = try Scratch()
      let state = "\(scratch.path)/state"
      let program = try await Self.start(
        cluster,
        "echo $PPID >\(scratch.path)/keeper; echo begun; (sleep \(Self.longSleepSeconds); echo over >\(state)) & wait")
      let keeper = try #require(
        Int32(String(contentsOfFile: "\(scratch.path)/keeper", encoding: .utf8).dropLast()))
      kill(isKeeper ? keeper : program.id, SIGKILL)
      #expect(try await cluster.startBtrpc(at: 0, "lock", Self.path, "--", "true").end().status == 0)
      #expect(try !Self.isRunning(state))
      #expect(!FileManager.default.fileExists(atPath: state))
      #expect(try await program.end().status != 0)
    }
  }

  @Test("a command is ended when no process can be reached, even if it ignores SIGTERM")
  func unreachable() async throws {
    try await DaemonCluster.with(1) { cluster in
      let scratch = try Scratch()
      let state = "\(scratch.path)/state"
      let program = try await Self.start(cluster, "trap '' TERM; echo begun; sleep 600; echo over >\(state)")
      await cluster.kill(0)
      let end = try await program.end()
      #expect(end.status == 1 && end.errors.contains("the lock was lost"), "\(end)")
      #expect(try !Self.isRunning(state))
      #expect(!FileManager.default.fileExists(atPath: state))
    }
  }

  @Test("a command that waits for the lock gives up when it is interrupted")
  func waiting() async throws {
    try await DaemonCluster.with(1) { cluster in
      let holder = try await Self.start(cluster, "echo begun; read line")
      let other = try cluster.startBtrpc(at: 0, ["lock", Self.path, "--", "echo", "never"])
      try await eventually("the command handles SIGINT") { Self.handles(SIGINT, other) }
      // Give it time to ask for the lock. The result is the same if the signal comes earlier.
      try await Task.sleep(for: .seconds(1))
      other.signal(SIGINT)
      let end = try await other.end()
      #expect(end.status == 128 + SIGINT && end.lines.isEmpty)
      #expect(try await holder.end().status == 1)
    }
  }
}
