// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import SwiftProtobuf
import TestSupport
import Testing
import Trust

@testable import Node

@Suite("A member that gives up its store", .timeLimit(.minutes(10)))
struct RejoinTests {
  @Test("Only voters that the leader has heard since the stop show a quorum")
  func quorum() throws {
    var status = QuorumSearch.Status.with { $0.role = .leader }
    status.members = [("/own", 0), ("/leader", 0), ("/other", 500)].map { path, silence in
      .with { ($0.process, $0.vote, $0.progress.silenceMs) = (path, .voter, silence) }
    }
    let own = try TreePath(parsing: "/own")
    #expect(QuorumSearch.showsQuorum(status, without: own, within: .milliseconds(500)))
    #expect(!QuorumSearch.showsQuorum(status, without: own, within: .milliseconds(499)))
    status.members[2].vote = .learner
    #expect(!QuorumSearch.showsQuorum(status, without: own, within: .seconds(5)))
  }

  @Test("A rejoin is refused only if other members answer, and lack a quorum")
  func asksFirst() async throws {
    try await EmbeddedCluster.with(3) { (cluster: EmbeddedCluster) async throws in
      var warnings: [String] = []
      func rejoin(_ member: Int, isForced: Bool = false) async throws -> Bool {
        await cluster.stop(member)
        return try await Rejoining.prepare(cluster.directory(member), isForced: isForced) { warnings.append($0) } != nil
      }
      #expect(try await rejoin(2))
      await expectError("--force") { _ = try await rejoin(1) }
      #expect(try await rejoin(1, isForced: true))
      #expect(warnings.isEmpty)
      // As after a start without a network.
      #expect(try await rejoin(0))
      #expect(warnings.count == 1)
    }
  }

  @Test("A member keeps its store if the leader contradicts its committed entries")
  func diverged() async throws {
    try await EmbeddedCluster.with(3) { cluster in
      func write(_ name: String, at member: Int) async throws {
        try await retryingOutages("\(name) is written") {
          try await withClient(cluster.profile(startingFrom: member)) { try await $0.write([1], to: name) }
        }
      }
      let (files, directory) = (FileManager.default, cluster.directory(1).path)
      await cluster.stop(1)
      try files.copyItem(atPath: directory, toPath: directory + ".copy")
      // The rolled-back member forgets its votes. If it elects a second leader for one of member 0's terms, Raft cannot
      // tell the two leaders' entries apart. So member 2 must know member 0's last term.
      try await eventually("a write misses member 2, and no election does") {
        for member in [1, 2] where !cluster.canAnswer(member) { try await cluster.start(member) }
        try await cluster.transferLeadership(to: 0)
        try await cluster.settle()
        let term = try await cluster.status(of: 2).term
        await cluster.stop(2)
        try await write("/lost", at: 0)
        // A read makes the member apply the write.
        _ = try await withClient(cluster.profile(startingFrom: 0)) { try await $0.stat("/lost") }
        await cluster.stop(1)
        return try await cluster.status(of: 0).term == term
      }
      await cluster.stop(0)
      try files.removeItem(atPath: directory)
      try files.moveItem(atPath: directory + ".copy", toPath: directory)
      for member in [1, 2] { try await cluster.start(member) }
      for number in 1...8 { try await write("/new\(number)", at: 2) }

      try await cluster.start(0)
      try await eventually("the store is set aside") { try await !cluster.status(of: 0).storesSetAside.isEmpty }
      try await cluster.settle()
      let stores = try await cluster.status(of: 0).storesSetAside
      #expect(stores.count == 1 && stores[0].hasPrefix("generation-1.diverged-"), "\(stores)")
      try files.removeItem(atPath: "\(cluster.directory(0).path)/\(stores[0])")
      try await eventually("the store is no longer reported") { try await cluster.status(of: 0).storesSetAside.isEmpty }
    }
  }
}
