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

/// Tests processes with the filesystem mark that store nothing.
@Suite("Gateways", .needsMake, .timeLimit(.minutes(15)), .timed)
struct GatewayTests {
  private static let marker = "the-plain-text-that-must-not-be-there\n"
  private static let bytes = Array(String(repeating: Self.marker, count: (3 << 20) / Self.marker.utf8.count).utf8)

  private static func expect(_ path: String, _ client: Client, has bytes: [UInt8]) async throws {
    #expect(try await client.readAll(path).bytes == bytes, "\(path)")
  }

  /// Uses files below a directory as people do, through one process.
  private static func useFiles(in directory: String, _ client: Client) async throws {
    let base = directory == "/" ? "/work" : "\(directory)/work"
    try await client.makeDirectory(base)
    try await client.write(Self.bytes, to: "\(base)/large")
    try await client.write(Array("small".utf8), to: "\(base)/small")
    try await Self.expect("\(base)/large", client, has: Self.bytes)
    try await client.rename("\(base)/small", to: "\(base)/renamed")
    try await client.makeLink("\(base)/link", to: "\(base)/renamed")
    try await client.makeSymbolicLink("\(base)/symbolic", to: "renamed")
    try await Self.expect("\(base)/symbolic", client, has: Array("small".utf8))
    try await client.write(Array("SMALLER".utf8), to: "\(base)/renamed")
    try await client.makeDirectory("\(base)/directory")
    try await client.write([1, 2, 3], to: "\(base)/directory/file")
    try await client.rename("\(base)/directory", to: "\(base)/moved")
    try await Self.expect("\(base)/moved/file", client, has: [1, 2, 3])
    try await client.remove("\(base)/link")
    let names = try await client.listPage(base).entries.map(\.name).sorted()
    #expect(names == ["large", "moved", "renamed", "symbolic"])
  }

  /// The bytes that a member has sent in plain text and sealed.
  private static func sent(_ cluster: some LiveCluster, by member: Int) async throws -> (plain: Double, sealed: Double)
  {
    (
      try await cluster.metric("blocktree_plain_bytes_sent_total", of: member),
      try await cluster.metric("blocktree_sealed_bytes_sent_total", of: member)
    )
  }

  @Test("a gateway serves the root directory, and passes on to a member what only members do")
  func root() async throws {
    try await EmbeddedCluster.with(1, metrics: true) { cluster in
      let gateway = try await cluster.addGateway()
      let owner = try cluster.profile(startingFrom: gateway)
      let ann = try await cluster.addUser("/ann")
      try await withClient(owner) { client in
        // The profile has only the gateway's address, so all calls go there unless the gateway redirects them.
        #expect(try await client.listPage("/").entries.map(\.name).contains("node1"))
        #expect(try await client.stat("/").id.generation == 1)
        try await client.write(Self.bytes, to: "/first")
        let before = try await Self.sent(cluster, by: 0)
        try await Self.expect("/first", client, has: Self.bytes)
        #expect(try await Self.sent(cluster, by: gateway).plain == Double(Self.bytes.count))
        let after = try await Self.sent(cluster, by: 0)
        #expect(after.plain == before.plain && after.sealed - before.sealed >= Double(Self.bytes.count))
        try await Self.useFiles(in: "/", client)
        try await client.grant("/first", to: "/ann", permission: 4, withKey: true)
        let (_, task) = try await client.rekey("/work")
        #expect(task?.kind == .rekey)
      }
      // Other processes see the gateway's changes at once.
      try await cluster.withClient { client in
        try await Self.expect("/work/renamed", client, has: Array("SMALLER".utf8))
      }
      try await withClient(try cluster.profile(ann, startingFrom: [gateway])) { client in
        try await Self.expect("/first", client, has: Self.bytes)
        let error = await #expect(throws: BlocktreeError.self) { try await client.write([1], to: "/first") }
        #expect(error?.code == .permissionDenied)
      }
      try await withClient(try cluster.profile(ann, startingFrom: [gateway]).anonymous) { client in
        let names = try await client.listPage("/").entries.map(\.name)
        #expect(names.contains("work"))
      }
    }
  }

  @Test("a gateway serves a directory without a cluster of its own, and its cluster as soon as it has one")
  func ordinaryDirectory() async throws {
    try await EmbeddedCluster.with(1) { cluster in
      try await cluster.withClient { client in _ = try await client.makeDirectory("/dir") }
      let gateway = try await cluster.addGateway(to: "/dir")
      let owner = try cluster.profile(startingFrom: gateway)
      try await withClient(owner) { client in
        try await Self.useFiles(in: "/dir", client)
        #expect(try await client.stat("/dir/work").id.generation == 1)
        // Processes above answer for files outside the directory.
        #expect(try await client.stat("/").id.generation == 1)
        try await client.write([4], to: "/dir/file")
        let contained = try await client.find(.contained, service: "filesystem", scope: "/dir").found
        #expect(contained.processes.map(\.path) == [cluster.path(of: gateway)])
      }
      try await cluster.withClient { client in
        let nearest = try await client.find(.nearest, service: "filesystem", scope: "/dir/work/moved").found
        #expect(nearest.directory == "/dir" && nearest.processes.map(\.path) == [cluster.path(of: gateway)])
        let sector = try await client.find(.nearest, service: "sector", scope: "/dir/work/moved").found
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
        try await Self.useFiles(in: "/dir/work", client)
      }
    }
  }

  @Test("a gateway follows the trash rule from above", arguments: [false, true])
  func inheritedTrash(isDelegated: Bool) async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.btrpc("trash", "keep", "/", "1d")
      try await cluster.withClient { client in _ = try await client.makeDirectory("/dir") }
      if isDelegated { try await cluster.add(1, to: "/dir", services: "sector") }
      let gateway = try await cluster.addGateway(to: "/dir")
      let owner = try cluster.profile(Profile(contentsOf: cluster.profileDirectory), startingFrom: [gateway])
      try await withClient(owner) { client in
        try await client.write([1], to: "/dir/file")
        try await client.discard("/dir/file")
        let item = try #require(try await client.trash(of: "/dir").first)
        try await client.rename("/dir/\(item.name)", to: "/dir/file")
        try await Self.expect("/dir/file", client, has: [1])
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

  @Test("a gateway reads and writes files that the processes of its directory only store")
  func storedOnly() async throws {
    try await DaemonCluster.with(1, metrics: true) { cluster in
      try await cluster.withClient { client in _ = try await client.makeDirectory("/vault") }
      let stores = try await cluster.add(1, to: "/vault", services: "sector")
      let gateway = try await cluster.addGateway(to: "/vault")
      let ann = try await cluster.addUser("/ann")
      try await cluster.withClient { client in
        try await client.write(Self.bytes, to: "/vault/file")
        #expect(try await client.stat("/vault/file").id.generation == 2)
        let before = (root: try await Self.sent(cluster, by: 0), own: try await Self.sent(cluster, by: gateway))
        try await Self.expect("/vault/file", client, has: Self.bytes)
        // The client was redirected to the gateway, which opened the sectors.
        #expect(try await Self.sent(cluster, by: gateway).plain - before.own.plain == Double(Self.bytes.count))
        #expect(try await Self.sent(cluster, by: 0).plain == before.root.plain)
        try await Self.useFiles(in: "/vault", client)
        let refusal = await #expect(throws: TestError.self) { _ = try await cluster.addUser("/vault/work/bea") }
        #expect(refusal?.description.contains("storage-only site") == true)
        // No process in `/vault` has both services, so the gateway redirects these commands to a process above.
        try await client.grant("/vault/work", to: "/ann", permission: 5, withKey: true)
        let (_, task) = try await client.revoke("/vault/work", from: "/ann")
        #expect(task?.kind == .rekey)
        try await eventually("the keys are drawn anew") {
          try await client.tasks(at: "/vault").allSatisfy { $0.state == .finished }
        }
        try await Self.expect("/vault/work/large", client, has: Self.bytes)
        let found = try await client.find(.contained, service: "filesystem", scope: "/vault").found
        #expect(found.processes.map(\.path) == [cluster.path(of: gateway)])
      }
      try await withClient(ann) { client in
        try await Self.expect("/vault/file", client, has: Self.bytes)
      }
      try await cluster.withClient { client in
        // Without the gateway, processes above serve the directory again. Clients skip processes that they cannot
        // reach.
        await cluster.kill(gateway)
        try await cluster.btrpc("process", "remove", cluster.path(of: gateway))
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
      try await cluster.btrpc("process", "remove", cluster.path(of: gateway))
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
