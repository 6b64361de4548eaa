// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import TestSupport
import Testing

/// Tests a delegated directory whose key is in no directory entry: only its own processes have it, by their readcaps.
@Suite("A delegated directory that is cut off from the directory above", .needsMake, .timeLimit(.minutes(15)), .timed)
struct CutOffDirectoryTests {
  @Test("a cut-off directory can be read and written, can gain and lose processes, and can be joined again")
  func all() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      try await cluster.add(2, to: "/site")
      try await cluster.withClient { client in
        try await client.makeDirectory("/site/d")
        try await client.write([1], to: "/site/d/file")
      }
      try await cluster.btrpc("revoke", "/site", "--parent")
      try await cluster.withClient { client in
        #expect(try await client.stat("/site").isCutOff)
        try await eventually("its processes go on with the new key") {
          (try? await client.write([2], to: "/site/direct")) != nil
        }
        #expect(try await client.readAll("/site/d/file").bytes == [1])
        #expect(try await client.listPage("/site").entries.map(\.name).sorted() == ["d", "direct", "nas1", "nas2"])
      }
      // The parent cluster cannot read the names, so it must redirect.
      try await withClient(cluster.profile(startingFrom: 0)) { client in
        let page = try await client.listPage("/site")
        #expect(page.entries.count == 4)
      }

      let added = try await cluster.add(1, to: "/site")[0]
      try await withClient(cluster.profile(cluster.profile, startingFrom: [added])) { client in
        let bytes = try await client.readAll("/site/direct").bytes
        #expect(bytes == [2])
      }
      try await cluster.btrpc("node", "remove", cluster.path(of: added))
      cluster.forget(added)
      try await cluster.settle("/site")

      // A restarted process finds its key.
      let restarted = cluster.site("/site")[0]
      await cluster.kill(restarted)
      try await cluster.start(restarted)
      try await cluster.settle("/site")
      try await withClient(cluster.profile(cluster.profile, startingFrom: [restarted])) { client in
        try await client.write([3], to: "/site/after")
        let bytes = try await client.readAll("/site/direct").bytes
        #expect(bytes == [2])
      }

      // Its processes give the key to a process above, which puts it back into the directory entry.
      try await cluster.btrpc("grant", "/site", "/node1", "--key")
      try await cluster.btrpc("grant", "/site", "--parent")
      try await cluster.withClient { client in
        #expect(try await !client.stat("/site").isCutOff)
        try await eventually("its processes go on with the new key") {
          (try? await client.write([4], to: "/site/joined")) != nil
        }
        for (name, byte) in [("d/file", UInt8(1)), ("direct", 2), ("after", 3), ("joined", 4)] {
          #expect(try await client.readAll("/site/" + name).bytes == [byte])
        }
      }
    }
  }
}
