// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import SwiftProtobuf
import TestSupport
import Testing

@testable import Node

@Suite("Giving up a store", .timeLimit(.minutes(15)))
struct StoreDiscardTests {
  @Test("The last good copy stays although no member has noticed the damage, unless the user accepts the loss")
  func unnoticedDamage() async throws {
    try await EmbeddedCluster.with(3) { cluster in
      _ = try await cluster.withClient { try await $0.write([UInt8](repeating: 1, count: 400_000), to: "/file") }
      try await cluster.settle()
      await cluster.stop(2)
      let paths = (0...2).map { cluster.directory($0).store(generation: 1) + "/data/sectors-000000" }
      for path in paths.prefix(2) {
        let handle = try FileHandle(forUpdating: URL(filePath: path))
        try handle.seek(toOffset: 40 * 4_096)
        try handle.write(contentsOf: Data(count: 20 * 4_096))
        try handle.close()
      }
      for acceptsLoss in [false, true] {
        try await eventually("the leader decides") {
          do {
            _ = try await StoreDiscard.run(in: cluster.directory(2), acceptsLoss: acceptsLoss) { _ in }
          } catch NodeError.storeMayBeUnique(let why) {
            #expect(why.contains("last good copy"))
          } catch NodeError.storeNeeded, NodeError.inUse {
            return false
          }
          return true
        }
        #expect(FileManager.default.fileExists(atPath: paths[2]) == !acceptsLoss)
      }
    }
  }

  @Test("A store outside the leader's history may have changes that the cluster lacks")
  func history() {
    let leader = LeaderInspection.Status.with {
      ($0.incarnation, $0.lastLogIndex, $0.members) = (2, 50, [.with { $0.member = 7 }])
    }
    let stores: [(UInt64, UInt64, UInt64)] = [(7, 2, 50), (8, 2, 50), (7, 1, 50), (7, 2, 51)]
    let risks = stores.map {
      StoreLossRisk.missingChanges(of: .init(member: $0, incarnation: $1, appliedIndex: $2), leader: leader) != nil
    }
    #expect(risks == [false, true, true, true])
  }

  @Test("A running member waits only for repairs that can succeed", arguments: [true, false])
  func repairs(isLost: Bool) {
    let leader = LeaderInspection.Status.with {
      $0.scrub.damages = [.with { ($0.file, $0.cause) = ("1:5", isLost ? .lost : .unreachable) }]
    }
    #expect((StoreLossRisk.pendingRepair(leader: leader) == nil) == isLost)
  }
}
