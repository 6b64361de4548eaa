// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import SectorStore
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

  @Test("A gateway is told that it has no data to copy")
  func gateway() async throws {
    try await EmbeddedCluster.with { (cluster: EmbeddedCluster) async throws in
      let gateway = try await cluster.addGateway()
      await cluster.stop(gateway)
      await expectError("is a gateway") { _ = try await Rejoining.prepare(cluster.directory(gateway)) }
    }
  }

  /// The index that a stopped node has recorded for a member; 0 if it is unknown.
  private func acknowledgedIndex(of member: UInt64, in directory: NodeDirectory) -> UInt64 {
    guard let store = try? SectorStore.open(at: directory.path + "/generation-1", appliesLog: false) else { return 0 }
    defer { store.stopWithoutCheckpoint() }
    let bytes: [UInt8] = (try? store.fact("member.acknowledged")) ?? []
    func number(at start: Int) -> UInt64 { bytes[start..<start + 8].reduce(0) { $0 << 8 | UInt64($1) } }
    guard let row = stride(from: 0, to: bytes.count, by: 24).first(where: { number(at: $0) == member }) else {
      return 0
    }
    return number(at: row + 16)
  }

  @Test("A rolled-back member does not help to elect a leader that lacks a write, and gets a new store")
  func rolledBack() async throws {
    try await EmbeddedCluster.with(3) { cluster in
      let (files, directory) = (FileManager.default, cluster.directory(1).path)
      let id = try await cluster.status(of: 1).member
      await cluster.stop(1)
      try files.copyItem(atPath: directory, toPath: directory + ".copy")
      let copied = try await cluster.status(of: cluster.leader()).lastLogIndex
      try await cluster.start(1)
      try await eventually("member 2 has stopped with a later position of member 1") {
        if !cluster.canAnswer(2) { try await cluster.start(2) }
        try await cluster.settle()
        try await cluster.expectAllApplied()
        await cluster.stop(2)
        return self.acknowledgedIndex(of: id, in: cluster.directory(2)) > copied
      }
      try await retryingOutages("the file is written") {
        try await withClient(cluster.profile(startingFrom: 0)) { try await $0.write([1], to: "/work") }
      }
      for member in [1, 0] { await cluster.stop(member) }
      try files.removeItem(atPath: directory)
      try files.moveItem(atPath: directory + ".copy", toPath: directory)
      for member in [1, 2] { try await cluster.start(member) }
      try await eventually("member 1 abstains") { try await cluster.status(of: 1).isRolledBack }
      #expect(try await cluster.status(of: 2).leader.member == 0)

      try await cluster.start(0)
      try await eventually("member 1 has a new store") { try await cluster.status(of: 1).member != id }
      try await cluster.settle()
      let stores = try await cluster.status(of: 1).storesSetAside
      #expect(stores.count == 1 && stores[0].hasPrefix("generation-1.rolled-back-"), "\(stores)")
      try await retryingOutages("the file is read") {
        _ = try await withClient(cluster.profile(startingFrom: 1)) { try await $0.stat("/work") }
      }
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
      // Member 2 stops before the copy is made, so it cannot notice the rollback.
      for member in [2, 1] { await cluster.stop(member) }
      try files.copyItem(atPath: directory, toPath: directory + ".copy")
      try await cluster.start(1)
      for number in 1...20 { try await write("/lost\(number)", at: 0) }
      // A read makes the member apply the writes.
      try await retryingOutages("the last write is read") {
        _ = try await withClient(cluster.profile(startingFrom: 0)) { try await $0.stat("/lost20") }
      }
      await cluster.stop(1)
      let term = try await cluster.status(of: 0).term
      await cluster.stop(0)
      try files.removeItem(atPath: directory)
      try files.moveItem(atPath: directory + ".copy", toPath: directory)
      for member in [1, 2] { try await cluster.start(member) }
      // Raft cannot tell the entries of two leaders of one term apart, so leave the terms that member 0 knows.
      while try await cluster.status(of: 2).term <= term {
        for member in [1, 2] { try await cluster.transferLeadership(to: member) }
      }
      for number in 1...8 { try await write("/new\(number)", at: 2) }

      try await cluster.start(0)
      try await eventually("the store is set aside") {
        // If the member has compacted its log, it can compare terms only once the leader's log is as long as its own.
        try await write("/later", at: 2)
        return try await !cluster.status(of: 0).storesSetAside.isEmpty
      }
      try await cluster.settle()
      let stores = try await cluster.status(of: 0).storesSetAside
      #expect(stores.count == 1 && stores[0].hasPrefix("generation-1.diverged-"), "\(stores)")
      try files.removeItem(atPath: "\(cluster.directory(0).path)/\(stores[0])")
      try await eventually("the store is no longer reported") { try await cluster.status(of: 0).storesSetAside.isEmpty }
    }
  }
}
