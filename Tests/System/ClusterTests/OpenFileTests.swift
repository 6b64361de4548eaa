// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Foundation
import Glibc
import Synchronization
import TestSupport
import Testing

/// Tests open files and their locks after the client, or the process where the file is open, is gone.
@Suite("Locks of clients and processes that are gone", .needsMake, .timeLimit(.minutes(15)), .timed)
struct OpenFileTests {
  private static let path = "/lock"

  private final class Counts: Sendable {
    let acknowledged = Atomic(0)
    let attempted = Atomic(0)
  }

  /// Locks the file and unlocks it, with a client that knows one member only.
  private static func lockAndLetGo(_ cluster: DaemonCluster, over member: Int, _ text: String = "") async throws {
    try await withClient(cluster.profile(startingFrom: member)) { client in
      try await client.withOpenFile(Self.path, writes: true) { file in
        _ = try await file.lock(.exclusive, patience: nil)
        if !text.isEmpty { try await file.write(Array(text.utf8), at: 0) }
        try await file.unlock()
      }
    }
  }

  private static func expectLocked(_ cluster: DaemonCluster, over member: Int) async throws {
    try await withClient(cluster.profile(startingFrom: member)) { client in
      try await client.withOpenFile(Self.path, writes: true) { try await Self.expectLocked($0) }
    }
  }

  private static func expectLocked(_ file: OpenFile) async throws {
    let error = await #expect(throws: BlocktreeError.self) { try await file.lock(.exclusive) }
    #expect(error?.reason == .locked && error?.metadata["owner"] == "/owner")
  }

  @Test("the lock of a killed program is free after some time, because the program might still run")
  func killedClient() async throws {
    try await DaemonCluster.with(1) { cluster in
      let program = try Program(
        "btrpc",
        [
          "lock", Self.path, "--profile", cluster.profileDirectory, "--", "sh", "-c",
          "echo locked with $BLOCKTREE_LOCK_TOKEN; echo $PPID; exec sleep 30",
        ])
      #expect(try await program.line()?.hasPrefix("locked with ") == true)
      let keeper = try #require(try await program.line().flatMap { Int32($0) })
      try await withClient(cluster.profile(startingFrom: 0)) { client in
        // Open the file first: on a busy machine, that may take as long as the lease.
        try await client.withOpenFile(Self.path, writes: true) { file in
          try await Self.expectLocked(file)
          let killed = ContinuousClock.now
          // Pause the keeper process: it would release the lock when it sees that the other process is gone.
          kill(keeper, SIGSTOP)
          program.killAll()
          try await Self.expectLocked(file)
          _ = try await file.lock(.exclusive, patience: nil)
          // The program renewed its lease every third of the lease's time, so more than two seconds of the lease were
          // left.
          #expect(ContinuousClock.now - killed > .seconds(2))
          try await file.unlock()
        }
      }
    }
  }

  @Test("large writes are sent while others are stored, and are done in their order, each once")
  func largeWrites() async throws {
    try await EmbeddedCluster.with(3) { cluster in
      _ = try await cluster.withClient { try await $0.write([UInt8](), to: Self.path) }
      let pieces = (1...5).map { number in
        [UInt8](repeating: UInt8(number), count: OpenFile.pieceByteCountMax / (number == 5 ? 1_000 : 1))
      }
      let changes = pieces.map { _ in OpenFileChange() }
      try await cluster.withClient { client in
        try await client.withOpenFile(Self.path, writes: true) { file in
          _ = try await file.write(pieces[0], at: nil, as: changes[0])
          _ = try await file.write(pieces[1], at: nil, as: changes[1], after: changes[0])
          let error = await #expect(throws: BlocktreeError.self) {
            _ = try await file.write(pieces[2], at: nil, as: changes[2], after: changes[0])
          }
          #expect(error?.reason == .outOfOrder)
          #expect(try await file.stat().size == UInt64(2 * OpenFile.pieceByteCountMax))
          _ = try await file.write(pieces[2], at: nil, as: changes[2])
          async let large = file.write(pieces[3], at: nil, as: changes[3], after: changes[2])
          do {
            _ = try await file.write(pieces[4], at: nil, as: changes[4], after: changes[3])
          } catch let error as BlocktreeError where error.reason == .outOfOrder {
            // This write has overtaken the one before.
            _ = try await large
            _ = try await file.write(pieces[4], at: nil, as: changes[4])
          }
          _ = try await large
        }
        #expect(try await client.readAll(Self.path).bytes == pieces.flatMap(\.self))
      }
    }
  }

  @Test("a lock is free after the process where its file was open is killed, and nothing is written late")
  func killedProcess() async throws {
    try await DaemonCluster.with(3) { cluster in
      _ = try await cluster.withClient { try await $0.write(Array("one".utf8), to: Self.path) }
      let leader = try await cluster.leader()
      let followers = cluster.members.filter { $0 != leader }
      // A file that is open at a follower can be written, too.
      try await withClient(cluster.profile(startingFrom: followers[0])) { client in
        try await client.withOpenFile(Self.path, writes: true) { file in
          #expect(file.address.hasPrefix("\(cluster.path(of: followers[0]))@"))
          _ = try await file.lock(.exclusive)
          try await file.write(Array("two".utf8), at: 0)
          try await Self.expectLocked(cluster, over: leader)
          // The process pauses with a pending write, and resumes after another client has had the lock.
          cluster.pause(followers[0])
          async let late: Void = {
            let error = await #expect(throws: BlocktreeError.self) { try await file.write(Array("late".utf8), at: 0) }
            #expect(
              error?.reason == .fenced || error?.reason == .noSuchActor || error?.code == .unavailable
                || error?.code == .deadlineExceeded,
              "\(error.map { "\($0)" } ?? "")")
          }()
          try await Self.lockAndLetGo(cluster, over: leader, "new")
          cluster.resume(followers[0])
          await late
          let lost = await #expect(throws: BlocktreeError.self) { try await file.write(Array("later".utf8), at: 0) }
          #expect(lost?.reason == .fenced || lost?.reason == .noSuchActor, "\(lost.map { "\($0)" } ?? "")")
        }
      }
      #expect(try await cluster.withClient { try await $0.readAll(Self.path).bytes } == Array("new".utf8))

      // Now the file is open at the leader, which is killed for good.
      let holder = try await cluster.leader()
      let rival = try #require(cluster.members.first { $0 != holder })
      try await withClient(cluster.profile(startingFrom: holder)) { client in
        let error = await #expect(throws: BlocktreeError.self) {
          try await client.withOpenFile(Self.path, writes: true) { file in
            try await file.withLock(.exclusive) { _ in
              await cluster.kill(holder)
              // The loss of the lock cancels this.
              try await Task.sleep(for: .seconds(600))
            }
          }
        }
        #expect(error?.reason == .fenced)
      }
      try await Self.lockAndLetGo(cluster, over: rival)
      try await cluster.start(holder)
    }
  }

  @Test("a lock is free after the process that hosted its owner is killed, and the owner's successor does not have it")
  func killedOwner() async throws {
    try await DaemonCluster.with(3) { cluster in
      _ = try await cluster.withClient { try await $0.write([1], to: Self.path) }
      try await withThrowingTaskGroup(of: Void.self) { group in
        let (places, attached) = AsyncStream.makeStream(of: HostedService.self)
        try await cluster.withClient { host in
          group.addTask {
            try await host.host(["owner"], in: "/", attached: { attached.yield($0) }) { $0.payload }
          }
          let first = try #require(await places.first { _ in true })
          let home = try #require(cluster.members.first { cluster.path(of: $0) == first.process })
          let other = try #require(cluster.members.first { $0 != home })
          try await withClient(cluster.profile(startingFrom: other)) { client in
            try await client.withOpenFile(Self.path, writes: true, owner: first.actor) { file in
              _ = try await file.lock(.exclusive)
              try await Self.expectLocked(cluster, over: other)
              await cluster.kill(home)
              // The program is hosted by another process now, at another address.
              let second = try #require(await places.first { _ in true })
              #expect(second.actor != first.actor)
              _ = try await client.call(actor: second.actor, MessagePayload(bytes: [1]))
              try await Self.lockAndLetGo(cluster, over: other)
              let error = await #expect(throws: BlocktreeError.self) { try await file.read(count: 1) }
              #expect(error?.reason == .noSuchActor)
            }
          }
          group.cancelAll()
          while await group.nextResult() != nil {}
          try await cluster.start(home)
        }
      }
    }
  }

  @Test("a lock has one holder at a time while the leader changes, so clients that count in a file lose no step")
  func counting() async throws {
    try await EmbeddedCluster.with(3) { cluster in
      _ = try await cluster.withClient { try await $0.write(Array("0".utf8), to: Self.path) }
      let counts = Counts()
      try await withThrowingTaskGroup(of: Void.self) { group in
        for member in cluster.members {
          for _ in 0..<2 {
            group.addTask {
              try await withClient(cluster.profile(startingFrom: member)) { client in
                for _ in 0..<12 {
                  try await client.withOpenFile(Self.path, writes: true) { file in
                    // Without a leader, this may take a few attempts.
                    try await eventually("the file is locked") {
                      (try? await file.lock(.exclusive, patience: .seconds(5))) != nil
                    }
                    // A client that does not renew its lease in time loses the lock.
                    guard let bytes = try? await file.read(count: 100) else { return }
                    let text = String(decoding: bytes, as: UTF8.self)
                    let number = try #require(Int(text))
                    counts.attempted.add(1, ordering: .relaxed)
                    let next = Array("\(number + 1)".utf8)
                    if (try? await file.write(next, at: 0)) != nil { counts.acknowledged.add(1, ordering: .relaxed) }
                    // Pending writes end before another client gets the lock.
                    _ = try? await file.unlock()
                  }
                }
              }
            }
          }
        }
        group.addTask {
          for _ in 0..<3 {
            try await Task.sleep(for: .milliseconds(400))
            let leader = try await cluster.leader()
            try await cluster.transferLeadership(to: (leader + 1) % 3)
          }
        }
        try await group.waitForAll()
      }
      let text = try await cluster.withClient { String(decoding: try await $0.readAll(Self.path).bytes, as: UTF8.self) }
      let number = try #require(Int(text))
      #expect(counts.acknowledged.load(ordering: .relaxed) > 0)
      #expect(
        (counts.acknowledged.load(ordering: .relaxed)...counts.attempted.load(ordering: .relaxed)).contains(number))
    }
  }
}
