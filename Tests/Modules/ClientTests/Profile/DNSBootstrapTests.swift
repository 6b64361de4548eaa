// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DNSFixture
import Foundation
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@testable import ClientFixtures

@Suite(
  "Finding processes by DNS",
  .needs("dnsmasq"))
struct DNSBootstrapTests {
  /// A DNS server with records for these members, in this order.
  private func dns(_ members: [MockCluster.Member]) async throws -> DNSServer {
    try await DNSServer(
      ["--host-record=here.example.test,127.0.0.1"]
        + members.enumerated().map { index, member in
          "--srv-host=_blocktree._tcp.example.test,here.example.test,\(member.address.port),\(index),0"
        })
  }

  private func configuration(_ dns: DNSServer) -> ClientConfiguration {
    // Gives up at once on unreachable processes.
    ClientConfiguration(
      connectionPatience: .zero, reconnectionPatience: .zero, dnsServers: ["127.0.0.1:\(dns.port)"])
  }

  /// Runs `body` with a client whose profile has these starting points, perhaps none, and a name in DNS.
  private func withClient(
    of domain: TestDomain, knowing processes: [Profile.Process] = [], _ dns: DNSServer,
    name: String = "example.test", _ body: (Client) async throws -> Void
  ) async throws {
    try await withDirectory { directory in
      let place = "\(directory)/profile"
      try domain.makeProfile(at: place, authority: nil, processes: processes)
      try Profile.setDNS(name, in: place)
      try await BlocktreeClient.withClient(
        Profile(contentsOf: place), configuration: self.configuration(dns), body)
    }
  }

  @Test("A client without starting points finds processes by DNS")
  func withoutStartingPoints() async throws {
    try await MockCluster.run { cluster in
      // The first process that the client finds does not lead.
      cluster.state.withLock { $0.leader = 2 }
      let dns = try await self.dns(cluster.members)
      try await self.withClient(of: cluster.domain, dns) { client in
        let info = try await client.makeDirectory("/a")
        #expect(cluster.state.withLock { $0.files["/a"]?.inode } == info.id.inode)
      }
    }
  }

  @Test("A client whose starting points are gone finds processes by DNS, once for all calls")
  func unreachable() async throws {
    try await MockCluster.run { cluster in
      let dns = try await self.dns(cluster.members)
      let gone = Profile.Process(path: "/node9", addresses: ["127.0.0.1:\(try DatagramSocket().port)"])
      try await self.withClient(of: cluster.domain, knowing: [gone], dns) { client in
        try await withThrowingTaskGroup(of: Void.self) { group in
          for index in 0..<20 { group.addTask { try await client.makeDirectory("/\(index)") } }
          try await group.waitForAll()
        }
        #expect(cluster.state.withLock { $0.files.count } == 20)
      }
    }
  }

  @Test("A client does not ask DNS while a process is reachable")
  func reachable() async throws {
    try await MockCluster.run(1) { cluster in
      // This DNS server knows no processes.
      let silent = try await self.dns([])
      let member = Profile.Process(path: "/node1", addresses: ["\(cluster.members[0].address)"])
      try await self.withClient(of: cluster.domain, knowing: [member], silent, name: "nowhere.example.test") { client in
        try await client.makeDirectory("/a")
      }
    }
  }

  @Test("A client finds the root's processes if those of a delegated directory are gone")
  func delegated() async throws {
    try await MockCluster.run(1) { cluster in
      let dns = try await self.dns(cluster.members)
      let gone = Profile.Process(path: "/site-b/nas1", addresses: ["127.0.0.1:\(try DatagramSocket().port)"])
      try await self.withClient(of: cluster.domain, knowing: [gone], dns) { client in
        try await client.makeDirectory("/site-b/a")
        try await client.makeDirectory("/c")
        #expect(cluster.state.withLock { Set($0.files.keys) } == ["/site-b/a", "/c"])
      }
    }
  }

  @Test("A client refuses a process of another domain that DNS names, and tries the next one")
  func impostor() async throws {
    try await MockCluster.run(1) { impostors in
      try await MockCluster.run(1) { cluster in
        let dns = try await self.dns(impostors.members + cluster.members)
        try await self.withClient(of: cluster.domain, dns) { client in
          try await client.makeDirectory("/a")
        }
        #expect(cluster.state.withLock { $0.files["/a"] } != nil)
        #expect(impostors.state.withLock { $0.askedPaths }.isEmpty)
      }
    }
  }

  @Test("A call fails if DNS names only processes of another domain")
  func impostorsOnly() async throws {
    try await MockCluster.run(2) { impostors in
      let dns = try await self.dns(impostors.members)
      try await self.withClient(of: try TestDomain(), dns) { client in
        let error = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/a") }
        #expect([.peerNotTrusted, .credentialRefused, .peerUnreachable].contains(error?.reason))
        #expect(impostors.state.withLock { $0.askedPaths }.isEmpty)
      }
    }
  }

  @Test("A client skips processes of other directories, which may know less than the root's")
  func otherDirectory() async throws {
    let domain = try TestDomain()
    try await MockCluster.run(1, in: "/site-b", of: domain) { others in
      try await MockCluster.run(1, of: domain) { cluster in
        let dns = try await self.dns(others.members + cluster.members)
        try await self.withClient(of: domain, dns) { client in try await client.makeDirectory("/a") }
        #expect(cluster.state.withLock { $0.files["/a"] } != nil)
        #expect(others.state.withLock { $0.askedPaths }.isEmpty)
      }
    }
  }

  @Test("A call fails if DNS names only processes of other directories")
  func otherDirectoryOnly() async throws {
    let domain = try TestDomain()
    try await MockCluster.run(1, in: "/site-b", of: domain) { others in
      let dns = try await self.dns(others.members)
      try await self.withClient(of: domain, dns) { client in
        let error = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/a") }
        // The error must not be a timeout.
        #expect(error?.code == .unavailable && error?.reason == .peerUnreachable, "\(String(describing: error))")
      }
      #expect(others.state.withLock { $0.askedPaths }.isEmpty)
    }
  }

  @Test("The error contains that of DNS if no process is found")
  func unknown() async throws {
    let dns = try await self.dns([])
    try await self.withClient(of: try TestDomain(), dns, name: "nowhere.example.test") { client in
      let error = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/a") }
      #expect(error?.code == .unavailable)
      #expect(error?.message.contains("nowhere.example.test") == true, "\(String(describing: error))")
    }
  }

  @Test("Invalid DNS servers are refused")
  func servers() async throws {
    try await withDirectory { directory in
      try TestDomain().makeProfile(at: "\(directory)/profile")
      try Profile.setDNS("example.test", in: "\(directory)/profile")
      let profile = try Profile(contentsOf: "\(directory)/profile")
      let error = #expect(throws: BlocktreeError.self) {
        try Client(profile, configuration: ClientConfiguration(dnsServers: ["localhost"]))
      }
      #expect(error?.code == .invalidArgument)
    }
  }
}

@Suite("The DNS name in a profile")
struct ProfileNameTests {
  @Test("The name survives all other changes of the profile until it is removed")
  func kept() async throws {
    try await withDirectory { directory in
      let place = "\(directory)/profile"
      try TestDomain().makeProfile(at: place)
      #expect(try Profile(contentsOf: place).dns == nil)
      try Profile.setDNS("Example.TEST.", in: place)
      #expect(try Profile(contentsOf: place).dns == "example.test")
      try Profile.add(.init(path: "/node2", addresses: ["127.0.0.1:7002"]), in: place)
      let profile = try Profile(contentsOf: place)
      #expect(profile.dns == "example.test")
      #expect(profile.anonymous.dns == "example.test")
      #expect(try profile.starting(from: ["127.0.0.1:1"]).dns == "example.test")
      #expect(try profile.finding(by: "example.invalid").dns == "example.invalid")
      #expect(profile.startingPoints.count == 3)
      try Profile.setDNS(nil, in: place)
      #expect(try Profile(contentsOf: place).dns == nil)
      #expect(try Profile(contentsOf: place).startingPoints.count == 3)
    }
  }

  @Test("The name must be a valid DNS name")
  func malformed() async throws {
    try await withDirectory { directory in
      let place = "\(directory)/profile"
      try TestDomain().makeProfile(at: place)
      let before = try String(contentsOfFile: "\(place)/profile.json", encoding: .utf8)
      for name in ["", "a..b", "a b", "[::1]:53", String(repeating: "a", count: 300)] {
        #expect(throws: ProfileError.self) { try Profile.setDNS(name, in: place) }
        #expect(throws: ProfileError.self) { try Profile(contentsOf: place).finding(by: name) }
      }
      #expect(try String(contentsOfFile: "\(place)/profile.json", encoding: .utf8) == before)
    }
  }
}
