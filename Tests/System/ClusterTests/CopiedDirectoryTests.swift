// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("A copy of a process's directory", .needsMake, .timeLimit(.minutes(15)), .timed)
struct CopiedDirectoryTests {
  @Test("a copy does not serve while the original runs, and two copies that start at once do not both serve")
  func copies() async throws {
    try await DaemonCluster.with(3) { cluster in
      let copy = try await cluster.copyDirectory(of: 2)
      // On a busy machine, the copy may notice the original only after it has begun to serve.
      _ = try? await cluster.startElsewhere(copy)
      try await eventually("the copy ends") { !cluster.isRunning(copy) }
      #expect(cluster.logText(copy).contains("another node runs as /node3"), "\(cluster.logText(copy))")
      #expect(cluster.isRunning(2))

      try await cluster.stop(2)
      async let first: Void = cluster.start(2)
      async let second = cluster.startElsewhere(copy)
      _ = try? await first
      _ = try? await second
      try await eventually("one of them ends") { !cluster.isRunning(2) || !cluster.isRunning(copy) }
      // The other process goes on.
      #expect(cluster.isRunning(2) || cluster.isRunning(copy))
      try await cluster.btrpc("mkdir", "/after")
    }
  }

  @Test("an original without a store ends while its copy runs")
  func originalWithoutStore() async throws {
    try await DaemonCluster.with(2) { cluster in
      try await cluster.stop(1)
      let copy = try await cluster.copyDirectory(of: 1)
      try FileManager.default.removeItem(atPath: "\(cluster.directory(1))/generation-1")
      _ = try await cluster.startElsewhere(copy)
      _ = try? await cluster.start(1)
      try await eventually("the original ends") { !cluster.isRunning(1) }
      #expect(cluster.logText(1).contains("another node runs as /node2"), "\(cluster.logText(1))")
      #expect(cluster.isRunning(copy))
    }
  }

  @Test("a copy without a store ends while the original runs")
  func copyWithoutStore() async throws {
    try await DaemonCluster.with(2) { cluster in
      let copy = try await cluster.copyDirectory(of: 1)
      try FileManager.default.removeItem(atPath: "\(cluster.directory(copy))/generation-1")
      // On a busy machine, the original may answer too late for one start.
      try await eventually("the copy ends") {
        _ = try? await cluster.startElsewhere(copy)
        if cluster.isRunning(copy) { try await cluster.stop(copy) }
        return cluster.logText(copy).contains("another node runs as /node2")
      }
      #expect(cluster.isRunning(1))
    }
  }
}
