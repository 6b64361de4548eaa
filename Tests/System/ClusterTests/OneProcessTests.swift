// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("A cluster of one process", .needsMake, .timeLimit(.minutes(15)), .timed)
struct OneProcessTests {
  @Test("a single process loses no acknowledged change when it is killed under load")
  func killUnderLoad() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with { cluster in
      let workload = Workload(cluster, seed: random.seed)
      try await workload.prepare()
      try await workload.run { load in
        for _ in 0..<usually(1, soak: 3) {
          try await load.progress(by: Int.random(in: 1...60, using: &random))
          await cluster.kill(0)
          try await cluster.start(0)
        }
        try await load.progress(by: 20)
      }
      try await workload.verify()
    }
  }

  @Test("a single process goes on where it was when it is paused and resumed under load", .soak)
  func pauseUnderLoad() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with { cluster in
      let workload = Workload(cluster, seed: random.seed)
      try await workload.prepare()
      try await workload.run { load in
        for _ in 0..<usually(1, soak: 2) {
          try await load.progress(by: Int.random(in: 1...40, using: &random))
          cluster.pause(0)
          // This is the length of the pause, and not a wait for a condition.
          try await Task.sleep(for: .milliseconds(Int.random(in: 50...1_500, using: &random)))
          cluster.resume(0)
          try await load.progress(by: 20)
        }
      }
      try await workload.verify()
    }
  }

  @Test("clients notice only a delay when a single process is stopped and started under load")
  func restartUnderLoad() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with { cluster in
      let workload = Workload(cluster, seed: random.seed, failsNever: true)
      try await workload.prepare()
      try await workload.run { load in
        for _ in 0..<usually(1, soak: 3) {
          try await load.progress(by: Int.random(in: 1...40, using: &random))
          try await cluster.stop(0)
          try await cluster.start(0)
        }
        try await load.progress(by: 20)
      }
      try await workload.verify()
      #expect(workload.recorder.failures == [])
    }
  }

  @Test(
    "a single process loses nothing when its network to the clients is cut under load", .soak,
    .needs("network-namespaces"))
  func cutUnderLoad() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with(on: .namespaces) { cluster in
      let workload = Workload(cluster, seed: random.seed)
      try await workload.prepare()
      try await workload.run { load in
        for _ in 0..<usually(1, soak: 2) {
          try await load.progress(by: Int.random(in: 1...40, using: &random))
          try await cluster.isolate(0, fromClients: true)
          try await Task.sleep(for: .milliseconds(Int.random(in: 50...1_500, using: &random)))
          try await cluster.heal()
          try await load.progress(by: 20)
        }
      }
      try await workload.verify()
    }
  }
}
