// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import BlocktreeSchema
import DaemonClusters
import Foundation
import Synchronization
import TestSupport
import Testing

@Suite("Processes that only store", .needsMake, .timeLimit(.minutes(15)), .timed)
struct CaretakerTests {
  private final class Flag: Sendable {
    let isSet = Atomic(false)
  }

  @Test("the owners of a directory can inspect its processes and host services there, until they lose the directory")
  func owners() async throws {
    try await DaemonCluster.with(1) { cluster in
      let ann = try await cluster.addUser("/ann")
      _ = try await cluster.withClient { try await $0.makeDirectory("/store") }
      // Only the node with keys carries messages.
      _ = try await cluster.add(1, to: "/store")
      let members = try await cluster.add(2, to: "/store", services: "sector")
      try await cluster.btrpc("chown", "/ann", "/store")
      func see(_ member: Int) async throws {
        let address = "\(try cluster.networkAddress(of: member))"
        for command in ["links", "routes"] { try await cluster.btrpc(command, "--address", address) }
      }
      for member in members { try await see(member) }

      let attached = Flag()
      let hosting = Task {
        try await withClient(ann) { client in
          while true {
            do {
              return try await client.host(
                ["echo"], in: "/store", attached: { _ in attached.isSet.store(true, ordering: .releasing) }
              ) {
                $0.payload
              }
            } catch let error as BlocktreeError
              where error.reason == .permissionDenied && !attached.isSet.load(ordering: .acquiring)
            {
              // The processes learn within two seconds who owns their directory.
              try await Task.sleep(for: .milliseconds(50))
            }
          }
        }
      }
      try await eventually("the service is hosted") { attached.isSet.load(ordering: .acquiring) }
      try await cluster.withClient { client in
        let payload = MessagePayload(bytes: [1, 2, 3])
        let answer = try await client.call("echo", scope: "/store", payload)
        #expect(answer.bytes == payload.bytes)
      }
      try await cluster.btrpc("chown", "/owner", "/store")
      let error = await #expect(throws: BlocktreeError.self) { try await hosting.value }
      #expect(error?.reason == .permissionDenied)

      // The owner can inspect a process even if the cluster has no leader.
      let survivor = try await cluster.leader(of: "/store")
      for member in members where member != survivor { await cluster.kill(member) }
      try await eventually("nobody leads") { try await !cluster.status(of: survivor).hasLeader }
      try await see(survivor)
    }
  }
}
