// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Filesystem
import Foundation
import Inodes
import TestSupport
import Testing
import Trust

@testable import Node

/// Tests how gateways start, change and fail. `TopologyTests` covers everyday work through them.
@Suite("Gateways", .needsMake, .timeLimit(.minutes(15)), .timed)
struct GatewayTests {
  private static let marker = "the-plain-text-that-must-not-be-there\n"
  private static let bytes = Array(String(repeating: Self.marker, count: (3 << 20) / Self.marker.utf8.count).utf8)

  private static func expect(_ path: String, _ client: Client, has bytes: [UInt8]) async throws {
    #expect(try await client.readAll(path).bytes == bytes, "\(path)")
  }

  @Test("a gateway serves a directory without a cluster of its own, and its cluster as soon as it has one")
  func ordinaryDirectory() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { client in _ = try await client.makeDirectory("/dir") }
      let gateway = try await cluster.addGateway(to: "/dir")
      let owner = try cluster.profile(startingFrom: gateway)
      try await withClient(owner) { client in
        try await client.makeDirectory("/dir/work/inner", makesParents: true)
        #expect(try await client.stat("/dir/work").id.generation == 1)
        // Processes above answer for files outside the directory.
        #expect(try await client.stat("/").id.generation == 1)
        try await client.write([4], to: "/dir/file")
        let contained = try await client.find(.contained, service: "filesystem", scope: "/dir").found
        #expect(contained.processes.map(\.path) == [cluster.path(of: gateway)])
      }
      try await cluster.withClient { client in
        let nearest = try await client.find(.nearest, service: "filesystem", scope: "/dir/work/inner").found
        #expect(nearest.directory == "/dir" && nearest.processes.map(\.path) == [cluster.path(of: gateway)])
        let sector = try await client.find(.nearest, service: "sector", scope: "/dir/work/inner").found
        #expect(sector.directory == "/" && sector.processes.map(\.path) == ["/node1"])
      }
      try await cluster.add(1, to: "/dir")
      try await withClient(owner) { client in
        try await eventually("the gateway works on the new cluster") {
          let name = "/dir/new-\(UInt32.random(in: 0 ... .max))"
          guard (try? await client.write([5], to: name)) != nil else { return false }
          return try await client.stat(name).id.generation == 2
        }
        try await Self.expect("/dir/file", client, has: [4])
        #expect(try await client.write(Self.bytes, to: "/dir/work/large").id.generation == 1)
        try await Self.expect("/dir/work/large", client, has: Self.bytes)
      }
    }
  }

  @Test("an upload through a gateway continues when the only process that stores the data restarts")
  func restartDuringUpload() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { client in _ = try await client.makeDirectory("/dir") }
      let gateway = try await cluster.addGateway(to: "/dir")
      let owner = try cluster.profile(Profile(contentsOf: cluster.profileDirectory), startingFrom: [gateway])
      try await withClient(owner) { client in
        try await client.write(to: "/dir/large") { file in
          // Up to 2 MiB wait in the gateway's memory. A longer file is stored piece by piece.
          for _ in 0..<3 { try await file.write(Self.bytes) }
          try await cluster.stop(0)
          try await cluster.start(0)
          try await file.write(Self.bytes)
        }
        try await Self.expect("/dir/large", client, has: repeatElement(Self.bytes, count: 4).reduce([], +))
      }
    }
  }

  @Test("a gateway that gets the service 'sector' begins a cluster for its directory")
  func becomesMember() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { client in _ = try await client.makeDirectory("/dir") }
      // While the root's cluster serves the directory, the gateway stores that cluster's generation.
      let process = try await cluster.addGateway(to: "/dir")
      await cluster.stop(process)
      try await cluster.changeServices(of: process, to: ["sector", "filesystem"])
      try await cluster.start(process)
      try await cluster.withClient { client in
        try await eventually("the process stores new files") {
          let name = "/dir/new-\(UInt32.random(in: 0 ... .max))"
          guard (try? await client.write([1], to: name)) != nil else { return false }
          return try await client.stat(name).id.generation == 2
        }
      }
    }
  }

  @Test("storage-only nodes hold no plain text, and the nodes above serve their files after the gateway is removed")
  func storedOnly() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { client in _ = try await client.makeDirectory("/vault") }
      let stores = try await cluster.add(1, to: "/vault", services: "sector")
      let gateway = try await cluster.addGateway(to: "/vault")
      try await cluster.withClient { client in
        #expect(try await client.write(Self.bytes, to: "/vault/file").id.generation == 2)
        let found = try await client.find(.contained, service: "filesystem", scope: "/vault").found
        #expect(found.processes.map(\.path) == [cluster.path(of: gateway)])
      }
      try await cluster.withClient { client in
        // Without the gateway, processes above serve the directory again. Clients skip processes that they cannot
        // reach.
        await cluster.kill(gateway)
        try await cluster.btrpc("node", "remove", cluster.path(of: gateway))
        try await eventually("those above serve the directory") {
          (try? await client.readAll("/vault/file").bytes) == Self.bytes
        }
      }
      let marker = Data(Self.marker.utf8)
      for store in stores {
        let directory = cluster.directory(store)
        for name in try FileManager.default.subpathsOfDirectory(atPath: directory) {
          let data = FileManager.default.contents(atPath: "\(directory)/\(name)")
          #expect(data?.find(marker) == nil, "\(name)")
        }
      }
    }
  }

  @Test("the parent serves a storage-only site while its gateway is off, and finishes an upload after its return")
  func stoppedGateway() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { client in _ = try await client.makeDirectory("/vault") }
      try await cluster.add(1, to: "/vault", services: "sector")
      let gateway = try await cluster.addGateway(to: "/vault")
      try await cluster.withClient { client in
        try await client.makeDirectory("/vault/work")
        try await client.write([1], to: "/vault/work/file")
        await cluster.kill(gateway)
        try await eventually("a running client turns to the parent") {
          (try? await client.readAll("/vault/work/file").bytes) == [1]
        }
      }
      try await cluster.withClient { client in
        try await client.write(to: "/vault/work/large") { file in
          for _ in 0..<3 { try await file.write(Self.bytes) }
          try await cluster.start(gateway)
          try await file.write(Self.bytes)
        }
        try await Self.expect("/vault/work/large", client, has: repeatElement(Self.bytes, count: 4).reduce([], +))
      }
    }
  }

  @Test("a gateway goes on after a restart, and is locked out when its credential is removed")
  func removed() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { client in _ = try await client.makeDirectory("/site") }
      try await cluster.add(1, to: "/site")
      let gateway = try await cluster.addGateway(to: "/site")
      let owner = try cluster.profile(Profile(contentsOf: cluster.profileDirectory), startingFrom: [gateway])
      try await withClient(owner) { client in _ = try await client.write([1], to: "/site/file") }
      await cluster.kill(gateway)
      try await cluster.start(gateway)
      try await withClient(owner) { client in
        try await Self.expect("/site/file", client, has: [1])
      }
      try await cluster.btrpc("node", "remove", cluster.path(of: gateway))
      // Other processes cache what they know of the gateway for a while.
      try await eventually("it is locked out") {
        try await withClient(owner) { client in
          // Any answer counts, even from a process that the gateway redirects to.
          let explained = try? await client.stat("/site/file")
          return explained == nil
        }
      }
      try await cluster.withClient { client in
        try await Self.expect("/site/file", client, has: [1])
      }
    }
  }

  @Test("a gateway goes on while the cluster above cannot be reached, even after a restart")
  func cutOff() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { client in _ = try await client.makeDirectory("/site") }
      try await cluster.add(1, to: "/site")
      let gateway = try await cluster.addGateway(to: "/site")
      var version: UInt64 = 0
      try await cluster.withClient { client in
        for name in ["/site/people", "/site/d"] { try await client.makeDirectory(name) }
        try await client.write(Self.bytes, to: "/site/d/file")
      }
      let ann = try await cluster.addUser("/site/people/ann")
      try await cluster.btrpc("chmod", "0777", "/site")
      try await cluster.btrpc("chown", "/site/people/ann", "/site/d")
      try await cluster.withClient { client in version = try await client.stat("/site").version }
      try await eventually("the gateway has copies of what lies above") {
        let file = try? ParentCacheFile.read("\(cluster.directory(gateway))/above")
        return file?.copies.homeContent != nil
          && file?.copies.homeAndAncestorRecords.first?.version.rawValue ?? 0 >= version
      }
      await cluster.kill(0)
      try await withClient(cluster.profile(ann, startingFrom: [gateway])) { client in
        for isAgain in [false, true] {
          if isAgain {
            await cluster.kill(gateway)
            try await cluster.start(gateway)
          }
          try await Self.expect("/site/d/file", client, has: Self.bytes)
          #expect(try await client.stat("/site").isStale)
          #expect(try await !client.stat("/site/d").isStale)
          try await client.write([1], to: "/site/d/new-\(isAgain)")
        }
        var impatient = client
        impatient.timeout = .seconds(30)
        try await eventuallyRefused("nobody above is there", { $0.reason?.rawValue == "PARENT_UNREACHABLE" }) {
          _ = try await impatient.makeDirectory("/site/other")
        }
        try await cluster.start(0)
        try await eventually("what is made directly in it works again") {
          (try? await impatient.makeDirectory("/site/other", makesParents: true)) != nil
        }
        try await Self.expect("/site/d/new-true", client, has: [1])
      }
    }
  }
}
