// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import Glibc
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing
import Transport

@Suite("Watching a cluster", .needsMake, .timeLimit(.minutes(15)), .timed)
struct WatchTests {
  /// The files that a watch has reported or that were found in a new listing.
  private final class Seen: Sendable {
    private let paths = Mutex<Set<String>>([])
    let hasBegun = Mutex(false)

    var all: Set<String> { self.paths.withLock { $0 } }

    func insert(_ path: String) { self.paths.withLock { _ = $0.insert(path) } }
  }

  /// Watches a directory like a program that must know all names in it.
  private static func watch(_ directory: String, _ client: Client, _ seen: Seen) async throws {
    try await client.watch(directory) { report in
      seen.hasBegun.withLock { $0 = true }
      for event in report.events {
        switch event.kind {
        // After a break, a new file can also be reported as changed.
        case .created, .changed, .attributes: seen.insert(event.path)
        case .names, .lost: for try await entry in client.list(directory) { seen.insert("\(directory)/\(entry.name)") }
        default: Issue.record("\(event)")
        }
      }
    }
  }

  @Test("a watch misses nothing while one member after the other is stopped")
  func failover() async throws {
    try await DaemonCluster.with(3) { cluster in
      try await cluster.withClient { client in
        try await client.makeDirectory("/in")
        let seen = Seen()
        try await withThrowingTaskGroup(of: Void.self) { group in
          group.addTask { try await Self.watch("/in", client, seen) }
          try await eventually("the watch has begun") { seen.hasBegun.withLock { $0 } }
          var made: Set<String> = []
          for round in 0..<3 {
            let leader = try await cluster.leader()
            for number in 0..<20 {
              let path = "/in/\(round)-\(number)"
              // Half of the files are made while there is no leader, or another one.
              if number == 10 { await cluster.kill(leader) }
              try await client.write(Array("text".utf8), to: path)
              made.insert(path)
            }
            let expected = made
            try await eventually("all files were reported") { seen.all == expected }
            try await cluster.start(leader)
            try await cluster.settle()
          }
          group.cancelAll()
        }
      }
    }
  }

  @Test("each member serves a watch, and continues that of another one")
  func members() async throws {
    try await EmbeddedCluster.with(3) { cluster in
      _ = try await cluster.withClient { try await $0.makeDirectory("/in") }
      var position = try await Self.next(at: 0, cluster).position
      for member in cluster.members {
        _ = try await cluster.withClient { try await $0.write(Array("text".utf8), to: "/in/\(member)") }
        let report = try await Self.next(at: member, after: position, cluster)
        #expect(report.events.map(\.path) == ["/in/\(member)"] && report.events.map(\.kind) == [.created])
        position = report.position
      }
    }
  }

  @Test("a member without contact to the other members ends its watches, with an error that permits a retry")
  func withoutContact() async throws {
    try await DaemonCluster.with(2) { cluster in
      _ = try await cluster.withClient { try await $0.makeDirectory("/in") }
      let leader = try await cluster.leader()
      // On a busy machine, an election can end the watch before its first report.
      try await eventually("the watch has begun, and has ended") {
        let error = await #expect(throws: RPCError.self) {
          try await cluster.withConnection(to: leader) { connection in
            let files = Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
            try await files.watch(.with { $0.path = "/in" }) { response in
              for try await _ in response.messages {
                // A new watch checks its path once in any case. Let a second watch time out, so that this one is idle.
                let second = Blocktree_V1_WatchRequest.with { ($0.path, $0.waitMs) = ("/in", 3_000) }
                try await files.watch(second) { for try await _ in $0.messages {} }
                await cluster.kill(1 - leader)
              }
            }
          }
        }
        #expect(error?.code == .unavailable, "\(String(describing: error))")
        return !cluster.isRunning(1 - leader)
      }
      #expect(cluster.isRunning(leader))
    }
  }

  @Test("a watch ends with its client")
  func clients() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withConnection(to: 0) { connection in
        let files = Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
        // More than one user may have at the same time.
        for _ in 0..<1_100 {
          try await files.watch(.with { $0.path = "/" }) { response in
            for try await _ in response.messages { break }
          }
        }
      }
    }
  }

  /// The next report of a member to a plain client. Without a position, that is the first one.
  private static func next(
    at member: Int, after position: Data = Data(), _ cluster: EmbeddedCluster
  ) async throws -> Blocktree_V1_WatchResponse {
    var report: Blocktree_V1_WatchResponse?
    // On a busy machine, an election can end the watch before its first report.
    try await eventually("member \(member) reports") {
      do {
        report = try await Self.watchOnce(at: member, after: position, cluster)
        return true
      } catch let error as RPCError where error.code == .unavailable {
        return false
      }
    }
    return try #require(report)
  }

  private static func watchOnce(
    at member: Int, after position: Data, _ cluster: EmbeddedCluster
  ) async throws -> Blocktree_V1_WatchResponse {
    try await cluster.withConnection(to: member) { connection in
      let request = Blocktree_V1_WatchRequest.with {
        $0.path = "/in"
        $0.position = position
        $0.waitMs = position.isEmpty ? 1 : 60_000
      }
      return try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client).watch(request) { response in
        var last: Blocktree_V1_WatchResponse?
        for try await message in response.messages { last = message }
        return try #require(last)
      }
    }
  }

  @Test("a program in a shell gets a line for each change")
  func command() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { client in
        let program = try cluster.startBtrpc(at: 0, "watch", "/in", "--missing-ok")
        #expect(try await program.line() == "watching   /in")
        try await client.makeDirectory("/in")
        #expect(try await program.line() == "created    /in")
        try await client.write(Array("text".utf8), to: "/in/one")
        #expect(try await program.line() == "created    /in/one")
        try await client.rename("/in/one", to: "/in/two")
        #expect(try await program.line() == "renamed    /in/one -> /in/two")
        program.signal(SIGTERM)
        _ = try await program.end()
      }
    }
  }

  @Test("with --once, one machine runs the command, and another one continues when it fails")
  func once() async throws {
    try await DaemonCluster.with(1) { cluster in
      let scratch = try Scratch()
      let log = "\(scratch.path)/log"
      func lines() -> [String] {
        let text = (try? String(contentsOfFile: log, encoding: .utf8)) ?? ""
        return text.split(separator: "\n").map(String.init)
      }
      func start() throws -> Program {
        try cluster.startBtrpc(
          at: 0,
          [
            "watch", "/in", "--once", "--state", "/state", "--", "sh", "-c",
            "echo $BLOCKTREE_CHANGE $BLOCKTREE_PATH >> \(log)",
          ])
      }
      try await cluster.withClient { client in
        try await client.makeDirectory("/in")
        let first = try start()
        try await eventually("the first program has the lock") {
          guard try await client.exists("/state") else { return false }
          return try await client.stat("/state").size > 0
        }
        let second = try start()
        try await client.write(Array("text".utf8), to: "/in/one")
        try await eventually("the command has run") { lines() == ["created /in/one"] }
        // When the next command has run, the position before it is stored.
        try await client.write(Array("text".utf8), to: "/in/next")
        try await eventually("the command has run again") { lines().count == 2 }
        first.signal(SIGKILL)
        _ = try await first.end()
        try await client.write(Array("text".utf8), to: "/in/two")
        try await eventually("the second program continues") { lines().contains("created /in/two") }
        // Only the last change before the failure can be handled twice.
        #expect(lines().filter { $0 == "created /in/one" }.count == 1)
        second.signal(SIGTERM)
        #expect(try await second.end().status == 128 + SIGTERM)
        // No program watches now. The next one handles what has happened since.
        try await client.write(Array("text".utf8), to: "/in/three")
        let third = try start()
        try await eventually("the third program continues") { lines().contains("created /in/three") }
        third.signal(SIGTERM)
        _ = try await third.end()
      }
    }
  }
}
