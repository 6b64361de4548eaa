// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import TestSupport
import Testing

@Suite("Directories with clusters of their own", .needsMake, .timeLimit(.minutes(15)), .timed)
struct DelegatedClusterTests {
  private static func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

  @Test("the tree stays usable when a delegated directory loses its process, and the error names the directory")
  func lostSite() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let site = try await cluster.add(1, to: "/site")
      try await cluster.withClient { client in
        try await client.write(Self.bytes("here"), to: "/site/file")
        await cluster.kill(site[0])
        var copy = client
        copy.timeout = .seconds(5)
        try await eventuallyRefused("it is named", { "\($0)".contains("/site") }) {
          _ = try await copy.readAll("/site/file")
        }
        try await client.write(Self.bytes("elsewhere"), to: "/file")
        #expect(try await client.stat("/site").type == .directory)
        try await cluster.start(site[0])
        #expect(try await client.readAll("/site/file").bytes == Self.bytes("here"))
      }
    }
  }

  @Test("a delegated directory gets one generation, even if all of its processes start at once")
  func race() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      var members: [Int] = []
      for _ in 0..<3 { members.append(try await cluster.enroll(in: "/site")) }
      try await withThrowingTaskGroup(of: Void.self) { group in
        for member in members { group.addTask { try await cluster.start(member) } }
        try await group.waitForAll()
      }
      var generations: Set<UInt64> = []
      try await eventually("all three vote in one cluster") {
        generations = []
        for member in members {
          guard let status = try? await cluster.statusNow(of: member),
            status.members.count(where: { $0.vote == .voter }) == 3
          else { return false }
          generations.insert(status.generation)
        }
        return true
      }
      #expect(generations.count == 1)
      try await cluster.withClient { client in
        #expect(try await client.stat("/site").servedByGeneration == generations.first)
        try await client.write([1], to: "/site/file")
      }
    }
  }

  @Test("no acknowledged file is lost, and each name leads to a file, when processes of both clusters are killed")
  func killed() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      try await cluster.add(3, to: "/site")
      try await cluster.withClient { client in
        var expected: [String: [UInt8]] = [:]
        // Files whose last operation has an unknown outcome.
        var unsettled: Set<String> = []
        var number = 0
        let roundCount = usually(2, soak: 4)
        for round in 0..<roundCount {
          let directory = round.isMultiple(of: 2) ? "/site" : nil
          let victim = try await cluster.leader(of: directory)
          let begun = number
          try await withThrowingTaskGroup(of: Void.self) { group in
            let delay = Int.random(in: 0...300, using: &random)
            group.addTask {
              try await Task.sleep(for: .milliseconds(delay))
              await cluster.kill(victim)
            }
            while number < begun + 12 {
              number += 1
              let name = "/site/f\(number)"
              do {
                try await client.write(Self.bytes(name), to: name)
                expected[name] = Self.bytes(name)
                switch number % 4 {
                case 1:
                  try await client.rename(name, to: name + "-renamed")
                  expected[name] = nil
                  expected[name + "-renamed"] = Self.bytes(name)
                case 2:
                  try await client.remove(name)
                  expected[name] = nil
                default: break
                }
              } catch let error as BlocktreeError where error.reason == .sessionUnknown {
                expected[name] = nil
                unsettled.formUnion([name, name + "-renamed"])
              }
            }
            try await group.waitForAll()
          }
          try await cluster.start(victim)
        }
        try await cluster.settle()
        try await cluster.settle("/site")
        var names: Set<String> = []
        for try await entry in client.list("/site", includesInfo: true) where entry.type == .file {
          #expect(!entry.isDamaged, "\(entry.name)")
          names.insert("/site/\(entry.name)")
        }
        #expect(names.subtracting(unsettled) == Set(expected.keys))
        #expect(unsettled.count <= 2 * roundCount, "at most one for each process that was killed")
        for (name, bytes) in expected { #expect(try await client.readAll(name).bytes == bytes, "\(name)") }
      }
    }
  }

  @Test("a delegated cluster locks out a process whose credential is removed, and goes on without it")
  func revoked() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let site = try await cluster.add(3, to: "/site")
      try await cluster.revoke(site[2])
      try await cluster.withClient { client in
        try await client.write([1], to: "/site/file")
        // Of the last two processes, one can be removed, but not both.
        try await cluster.revoke(site[1])
        let error = await #expect(throws: BlocktreeError.self) {
          try await client.removeCredential(cluster.path(of: site[0]), force: true)
        }
        #expect(error?.reason?.rawValue == "DELEGATED", "\(String(describing: error))")
        #expect(try await client.readAll("/site/file").bytes == [1])
      }
    }
  }

  @Test(
    "a delegated directory that is cut off stays usable, except for new names directly in it",
    .needs("network-namespaces"))
  func cutOff() async throws {
    try await DaemonCluster.with(1, on: .namespaces, spare: 1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let site = try await cluster.add(1, to: "/site")
      try await withClient(cluster.profile(startingFrom: site[0])) { client in
        try await client.makeDirectory("/site/d")
        try await client.write([1], to: "/site/d/file")
        try await client.write([2], to: "/site/file")
        #expect(try await client.readAll("/site/d/file").bytes == [1])
        #expect(try await client.readAll("/site/file").bytes == [2])
        try await cluster.cutOff("/site")
        #expect(try await client.readAll("/site/d/file").bytes == [1])
        #expect(try await client.readAll("/site/file").bytes == [2])
        try await client.write([3], to: "/site/d/new")
        var copy = client
        copy.timeout = .seconds(20)
        try await eventuallyRefused("nobody above is there", { $0.code == .unavailable }) {
          _ = try await copy.makeDirectory("/site/other")
        }
        let listed = try await client.listPage("/site")
        #expect(listed.entries.contains { $0.name == "d" })
        try await cluster.heal()
        try await eventually("what is made directly in it works again") {
          (try? await copy.makeDirectory("/site/other", makesParents: true)) != nil
        }
        #expect(try await client.readAll("/site/d/new").bytes == [3])
      }
    }
  }
}
