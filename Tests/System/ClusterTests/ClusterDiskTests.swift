// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite(
  "A cluster of three members, one of which has a full or hanging disk", .needsMake, .timeLimit(.minutes(15)), .timed,
  .needs("disks"))
struct ClusterDiskTests {
  /// The role of the member whose disk fails.
  enum Part: CaseIterable, Sendable {
    case follows, leads
  }

  /// The member with a disk of its own.
  private static let member = 2

  @Test(
    "a cluster goes on while one member's disk is full, and that member recovers when space is free again",
    arguments: usually([.leads], soak: Part.allCases))
  func fullDisk(_ part: Part) async throws {
    let random = SeededRandom()
    try await Self.underLoad(part, seed: random.seed) { cluster, load in
      let disk = try cluster.disk(of: Self.member)
      let files = LargeFiles(cluster)
      try await load.progress(by: 20)
      try disk.fill()
      try await Self.useUp(cluster, with: files)
      _ = try await cluster.leader(except: [Self.member])
      try await eventually("the member follows") { await cluster.role(of: Self.member) == .follower }
      try await load.progress(by: 40)
      // The member may have found some free space in its log in the meantime.
      try await Self.useUp(cluster, with: files)
      for _ in 0..<4 { try await files.write() }

      try disk.empty()
      try await eventually("the member can write again") { try await cluster.status(of: Self.member).isWritable }
      try await cluster.settle()
      try await cluster.transferLeadership(to: Self.member)
      try await files.write()
      try await load.progress(by: 20)
      #expect(try await files.damaged() == [])
    }
  }

  @Test("on a full disk, the oldest files in the trash make room for new ones")
  func trash() async throws {
    try await DaemonCluster.with(1, disks: [0: TestDisk.usualBytes]) { cluster in
      try await cluster.btrpc("trash", "keep", "/", "30d")
      let files = LargeFiles(cluster)
      // More than the disk can hold.
      let count = usually(1, soak: 2) * (TestDisk.usualBytes >> 20) + 1
      try await files.writeAndDiscard(count)
      let names = try await cluster.withClient { try await $0.trash(of: "/").compactMap(\.trash?.originalName) }
      #expect(names.contains("large-\(count - 1)") && !names.contains("large-0"), "\(names.count)")
    }
  }

  @Test(
    "a cluster replaces a leader whose disk hangs, goes on without such a follower, and takes both back",
    arguments: usually([.leads], soak: Part.allCases))
  func hungDisk(_ part: Part) async throws {
    var random = SeededRandom()
    try await Self.underLoad(part, seed: random.seed) { cluster, load in
      let disk = try cluster.disk(of: Self.member)
      for _ in 0..<usually(1, soak: 2) {
        try await load.progress(by: Int.random(in: 1...40, using: &random))
        if part == .leads { try await cluster.transferLeadership(to: Self.member) }
        try await disk.freeze()
        // The member still runs and sends heartbeats, so it must step down by itself.
        try await eventually("the member does not lead") {
          try await cluster.status(of: Self.member).role != .leader
        }
        _ = try await cluster.leader(except: [Self.member])
        try await load.progress(by: 40)
        #expect(await cluster.role(of: Self.member) != .leader)
        await disk.thaw()
        try await load.progress(by: 20)
        try await cluster.settle()
      }
      // The member can lead again.
      try await cluster.transferLeadership(to: Self.member)
      try await load.progress(by: 20)
    }
  }

  /// Writes until the member reports that it cannot write. The free space within its files lasts for a while.
  private static func useUp(_ cluster: DaemonCluster, with files: LargeFiles) async throws {
    try await eventually("the member cannot write") {
      try await files.write()
      return try await !cluster.status(of: Self.member).isWritable
    }
  }

  private static func underLoad(
    _ part: Part, seed: UInt64, _ body: (DaemonCluster, Workload) async throws -> Void
  ) async throws {
    try await DaemonCluster.with(3, disks: [Self.member: TestDisk.usualBytes]) { cluster in
      let workload = Workload(cluster, seed: seed)
      try await workload.prepare()
      try await workload.run { load in
        try await load.progress(by: 20)
        switch part {
        case .follows: try await cluster.transferLeadership(to: 0)
        case .leads: try await cluster.transferLeadership(to: Self.member)
        }
        try await body(cluster, load)
      }
      try await workload.verify()
      try await cluster.expectAllApplied()
    }
  }
}

/// Files of a megabyte each, to fill a disk.
private final class LargeFiles {
  private let cluster: DaemonCluster
  /// The number of acknowledged files.
  private var count = 0

  init(_ cluster: DaemonCluster) { self.cluster = cluster }

  private static func path(_ number: Int) -> String { "/large-\(number)" }
  private static func contents(_ number: Int) -> [UInt8] {
    var random = SeededRandom(seed: UInt64(number))
    return random.bytes(1 << 20)
  }

  /// Writes another file. A leader without free space refuses, and hands leadership over.
  func write() async throws { try await self.cluster.withClient { try await self.write(with: $0) } }

  private func write(with client: Client) async throws {
    let contents = Self.contents(self.count)
    try await eventually("a file finds room") {
      do {
        try await client.writeBytes(contents, to: Self.path(self.count))
        return true
      } catch let error as BlocktreeError where error.reason == .noSpace {
        return false
      }
    }
    self.count += 1
  }

  /// Writes further files, and moves each to the trash before it writes the next one.
  func writeAndDiscard(_ count: Int) async throws {
    try await self.cluster.withClient { client in
      for _ in 0..<count {
        try await self.write(with: client)
        _ = try await client.discard(Self.path(self.count - 1))
      }
    }
  }

  /// The files whose content is not as it was written.
  func damaged() async throws -> [String] {
    try await self.cluster.withClient { client in
      var damaged: [String] = []
      for number in 0..<self.count {
        let bytes = try await client.readBytes(Self.path(number)).bytes
        if bytes != Self.contents(number) { damaged.append(Self.path(number)) }
      }
      return damaged
    }
  }
}
