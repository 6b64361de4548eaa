// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Filesystem
import Foundation
import Inodes
import TestSupport
import Testing
import Trust

@testable import Node

@Suite("Sites that cannot reach the cluster above", .needsMake, .timeLimit(.minutes(15)), .timed)
struct CutOffSiteTests {
  private static func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

  /// Waits until each process of a site has stored a copy of the site's directory, of at least this version.
  private static func copies(of directory: String, at version: UInt64, on cluster: DaemonCluster) async throws {
    for member in cluster.site(directory) {
      try await eventually("member \(member) has copies of what lies above") {
        let file = try? ParentCacheFile.read("\(cluster.directory(member))/above")
        return file?.copies.homeContent != nil
          && file?.copies.homeAndAncestorRecords.first?.version.rawValue ?? 0 >= version
      }
    }
  }

  @Test("a site serves its files after all of its processes have restarted, and marks stale answers")
  func beganAgain() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let site = try await cluster.add(3, to: "/site")
      var version: UInt64 = 0
      try await cluster.withClient { client in
        for name in ["/site/people", "/site/d"] { try await client.makeDirectory(name) }
        try await client.write(Self.bytes("deep"), to: "/site/d/file")
        try await client.write(Self.bytes("direct"), to: "/site/file-with-a-name")
      }
      let ann = try await cluster.addUser("/site/people/ann")
      try await cluster.btrpc("chmod", "0777", "/site")
      try await cluster.btrpc("chown", "/site/people/ann", "/site/d")
      try await cluster.withClient { version = try await $0.stat("/site").version }
      try await Self.copies(of: "/site", at: version, on: cluster)
      for member in site {
        let kept = try Data(contentsOf: URL(filePath: "\(cluster.directory(member))/above"))
        #expect(kept.find(Data("file-with-a-name".utf8)) == nil)
      }

      await cluster.kill(0)
      for member in site { await cluster.kill(member) }
      for member in site { try await cluster.start(member) }
      try await withClient(cluster.profile(ann, startingFrom: site)) { client in
        #expect(try await client.readAll("/site/d/file").bytes == Self.bytes("deep"))
        #expect(try await client.readAll("/site/file-with-a-name").bytes == Self.bytes("direct"))
        // Answers from the stored copy are marked as stale.
        #expect(try await client.stat("/site").isStale)
        let listed = try await client.listPage("/site")
        #expect(listed.isStale && listed.entries.contains { $0.name == "d" })
        #expect(try await !client.stat("/site/d").isStale)
        // Everything works in directories further down.
        try await client.write(Self.bytes("new"), to: "/site/d/new")
        try await client.rename("/site/d/new", to: "/site/d/renamed")
        #expect(try await client.readAll("/site/d/renamed").bytes == Self.bytes("new"))
        // The directories above cannot be searched for earlier folders of this name, which is only a gap.
        var hurried: Client = client
        hurried.timeout = .seconds(10)
        let trash: TrashSearch.Findings = try await TrashSearch(hurried).all(atOrBelow: "/site/d", asking: client)
        #expect(trash.unsearched.keys.map(\.description) == ["/site"])
        var impatient = client
        impatient.timeout = .seconds(30)
        try await eventuallyRefused("nobody above is there", { $0.reason?.rawValue == "PARENT_UNREACHABLE" }) {
          _ = try await impatient.makeDirectory("/site/other")
        }

        try await cluster.start(0)
        try await eventually("what is made directly in it works again") {
          (try? await impatient.makeDirectory("/site/other", makesParents: true)) != nil
        }
        try await eventually("nothing is old any more") { try await !client.stat("/site").isStale }
        #expect(try await client.readAll("/site/d/renamed").bytes == Self.bytes("new"))
        #expect(try await client.readAll("/site/file-with-a-name").bytes == Self.bytes("direct"))
      }
    }
  }

  @Test("a site restarts without a damaged copy of its directory, and fetches a new one")
  func damagedCopies() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let member = try await cluster.add(1, to: "/site")[0]
      var version: UInt64 = 0
      try await cluster.withClient { client in
        try await client.write([1], to: "/site/file")
        version = try await client.stat("/site").version
      }
      try await Self.copies(of: "/site", at: version, on: cluster)
      try await cluster.stop(member)
      let path = "\(cluster.directory(member))/above"
      var bytes = Array(try Data(contentsOf: URL(filePath: path)))
      bytes[bytes.count / 2] ^= 1
      try Data(bytes).write(to: URL(filePath: path))
      try FileManager.default.setAttributes([.posixPermissions: 0o600], ofItemAtPath: path)
      try await cluster.start(member)
      try await cluster.withClient { client in
        let bytes = try await client.readAll("/site/file").bytes
        #expect(bytes == [1])
      }
      try await Self.copies(of: "/site", at: version, on: cluster)
    }
  }
}
