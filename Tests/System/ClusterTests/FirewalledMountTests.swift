// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import TestSupport
import Testing

/// Mounts one directory at two places, one of which is behind a firewall.
@Suite(
  "Two mounts, one of them behind a firewall", .needsMake, .timeLimit(.minutes(15)), .timed,
  .needs("network-namespaces", "mounts"))
struct FirewalledMountTests {
  @Test("real programs use both mounts as one folder, though one mount reaches a single process, which does not lead")
  func oneProcess() async throws {
    try await DaemonCluster.with(3, on: .namespaces, spare: 1, [3: .firewalled]) { cluster in
      let place = cluster.reservePlace()
      try await cluster.transferLeadership(to: 1)
      try await cluster.hide([1, 2], from: place)
      try await cluster.btrpc("mkdir", "/both")
      let profile = cluster.profileDirectory
      try await MountedFolder.with("/both", profile: profile) { one in
        try await MountedFolder.with(
          "/both", profile: profile, through: { try cluster.command(at: place, $0, $1) }
        ) { other, _ in
          func work(_ job: String) async throws {
            let end = try await MountJobs.twoFolders.run(job, in: one, other)
            #expect(end.status == 0, "\(end)")
          }
          for job in ["append", "flock", "sqlite", "exclusive", "rename"] { try await work(job) }
          // The process that this mount reaches relays its calls to the leader, unless it has led itself in the
          // meantime.
          try await eventually("something is handed on") {
            struct Report: Decodable { let relayedBytes: UInt64 }
            let links = try await cluster.btrpc("links", "--json", cluster.path(of: 0)).joined(separator: "\n")
            if try JSONDecoder().decode(Report.self, from: Data(links.utf8)).relayedBytes > 0 { return true }
            try await cluster.transferLeadership(to: 1)
            try await work("append")
            return false
          }
        }
      }
    }
  }
}
