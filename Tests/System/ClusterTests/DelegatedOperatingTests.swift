// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("Operating the cluster of a directory", .needsMake, .timeLimit(.minutes(15)), .timed)
struct DelegatedOperatingTests {
  @Test("the owner of a directory can transfer leadership, scrub, back up, recover and restore its cluster")
  func all() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let site = try await cluster.add(3, to: "/site")
      try await cluster.withClient { client in
        try await client.makeDirectory("/site/d")
        try await client.write([1], to: "/site/d/file")
        try await client.write([2], to: "/site/direct")
      }
      let leader = try await cluster.leader(of: "/site")
      let target = try #require(site.first { $0 != leader })
      try await eventually("the cluster knows who owns its directory") {
        _ = try? await cluster.btrpc("cluster", "transfer", "--path", "/site", "--to", cluster.path(of: target))
        return try await cluster.leader(of: "/site") == target
      }
      try await cluster.btrpc("cluster", "scrub", "--path", "/site", "--wait")

      // Two members are lost for good: the third goes on with all acknowledged changes.
      let (survivor, lost) = try await cluster.killFollowers(of: "/site")
      try await eventually("nobody leads") { try await !cluster.status(of: survivor).hasLeader }
      try await cluster.btrpc("links", "--address", "\(cluster.networkAddress(of: survivor))")
      let key = "\(cluster.directory(0))/root-key.pem"
      try await cluster.btrpc(
        "cluster", "recover", "--address", "\(cluster.networkAddress(of: survivor))", "--root-key", key)
      try await cluster.withClient { client in
        #expect(try await client.readAll("/site/d/file").bytes == [1])
        #expect(try await client.readAll("/site/direct").bytes == [2])
        try await client.write([3], to: "/site/d/after")
      }
      for member in lost { try await cluster.start(member) }
      try await cluster.settle("/site")

      // All members are lost. A backup and a new process remain.
      let fresh = try await cluster.enroll(in: "/site")
      let backup = "\(cluster.directory(0))-site-backup"
      let name = Data(cluster.path(of: fresh).utf8)
      try await eventually("the backup knows the new process") {
        try? FileManager.default.removeItem(atPath: backup)
        try await cluster.btrpc("cluster", "backup", backup, "--path", "/site")
        return try Data(contentsOf: URL(filePath: backup)).find(name) != nil
      }
      try await cluster.btrpc("cluster", "verify-backup", backup)
      try await cluster.withClient { _ = try await $0.write([4], to: "/site/d/too-late") }
      for member in site { await cluster.kill(member) }
      try await cluster.withClient { client in
        var impatient = client
        impatient.timeout = .seconds(2)
        // The parent cluster must not answer for the lost one.
        await #expect(throws: BlocktreeError.self) { try await impatient.tasks(at: "/site") }
      }
      try await cluster.restore(backup, at: fresh, serving: "/site", rootKey: key)
      try await cluster.withClient { client in
        #expect(try await client.readAll("/site/d/file").bytes == [1])
        #expect(try await client.readAll("/site/d/after").bytes == [3])
        #expect(try await client.readAll("/site/direct").bytes == [2])
        #expect(try await !client.exists("/site/d/too-late"))
        try await client.write([5], to: "/site/d/new")
        try await client.write([6], to: "/site/new")
        // The parent may still have names for the numbers that were allocated after the backup.
        #expect(try await client.stat("/site/new").id.inode > 1_000_000)
      }
      // Former members follow the restored cluster after a rejoin.
      for member in site { try await cluster.btnode("rejoin", "--dir", cluster.directory(member), "--force") }
      for member in site { try await cluster.start(member) }
      try await cluster.settle("/site")
      try await cluster.withClient { client in
        let deep = try await client.readAll("/site/d/new").bytes
        #expect(deep == [5])
        #expect(try await client.readAll("/site/new").bytes == [6])
        #expect(try await !client.exists("/site/d/too-late"))
      }
    }
  }
}
