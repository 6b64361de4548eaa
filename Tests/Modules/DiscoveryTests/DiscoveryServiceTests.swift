// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Discovery
import Filesystem
import Foundation
import GRPCCore
import NIOCore
import NIOPosix
import Routes
import SwiftProtobuf
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@Suite("The discovery service over real connections", .serialized)
struct DiscoveryServiceTests {
  private func fill(_ tree: TwoClusters) async throws {
    try await tree.makeDirectory("/open")
    try await tree.add(.process, "/open/p1", [.relay])
    try await tree.makeDirectory("/closed", mode: 0o700)
    try await tree.makeDirectory("/closed/there")
    try await tree.add(.user, "/ann")
    try await tree.makeDirectory("/site/deep")
    try await tree.add(.process, "/site/deep/q", [.relay])
    try await tree.add(.user, "/site/deep/bob")
    try await tree.add(.user, "/site/carol")
  }

  @Test("A node shows the scope of its search only to nodes that may see it")
  func disclosure() async throws {
    try await TestServers.with { servers in
      try await self.fill(servers.tree)
      let security = try TransportSecurity(
        root: servers.tree.domain.root, identity: servers.tree.identity(servers.tree.root.process.path.description))
      let pool = ConnectionPool(Dialer(security, group: MultiThreadedEventLoopGroup.singleton))
      let running = Task { await pool.run() }
      defer { running.cancel() }
      let client = PooledDiscoveryClient(pool, FindDisclosure(directory: .root, isGateway: false)) { _, _ in
        throw RPCError(code: .unavailable, message: "It has no keys.")
      }
      let site = KnownProcess(path: path("/site/nas1"), addresses: [servers.site.address])
      let below = FindQuery(kind: .contained, service: nil, scope: path("/site/deep"))
      await #expect(throws: UnreachableProcess.self) { _ = try await client.find(below, at: site) }
      let answer = try await client.find(FindQuery(kind: .contained, service: nil, scope: path("/open")), at: site)
      guard case .redirect(let redirect) = answer else { throw RPCError(code: .unknown, message: "\(answer)") }
      #expect(redirect.directory == .root)
    }
  }

  @Test("Only scopes that no certificate shows need a proof, except at a gateway's own storage")
  func disclosureRule() {
    let member = FindDisclosure(directory: path("/a/b/c"), isGateway: false)
    #expect(member.decision(for: path("/a/b/c"), atNodeIn: .root) == .send)
    #expect(member.decision(for: path("/x"), atNodeIn: path("/x/y")) == .send)
    #expect(member.decision(for: path("/a/b/c/d"), atNodeIn: path("/a")) == .sendAfterProof)
    #expect(member.decision(for: path("/a/x"), atNodeIn: path("/a/b")) == .askUpwards(path("/a")))
    #expect(member.decision(for: path("/x/y"), atNodeIn: path("/a/b")) == .askUpwards(.root))
    let gateway = FindDisclosure(directory: path("/a"), isGateway: true)
    #expect(gateway.decision(for: path("/a/site"), atNodeIn: .root) == .send)
    #expect(gateway.decision(for: path("/x"), atNodeIn: .root) == .sendAfterProof)
    #expect(gateway.decision(for: path("/a/site/x"), atNodeIn: path("/a/site")) == .sendAfterProof)
  }

  /// Returns the error of a call that must fail.
  private func failure<Result: Sendable>(_ body: () async throws -> Result) async throws -> RPCError {
    do {
      let result = try await body()
      Issue.record("it was answered: \(result)")
      return RPCError(code: .unknown, message: "")
    } catch let error as RPCError {
      return error
    }
  }

  private func find(
    _ connection: NodeConnection, _ kind: Blocktree_V1_FindKind, _ scope: String, _ service: String = "relay"
  ) async throws -> Blocktree_V1_FindResponse {
    try await Blocktree_V1_DiscoveryService.Client(wrapping: connection.client).find(
      .with {
        $0.kind = kind
        $0.scope = scope
        $0.service = service
      })
  }

  private func readCredential(
    _ connection: NodeConnection, _ path: String
  ) async throws -> Blocktree_V1_ReadCredentialResponse {
    try await Blocktree_V1_DiscoveryService.Client(wrapping: connection.client).readCredential(
      .with { $0.path = path })
  }

  @Test("A process finds another one through others, and answers have directory, processes and lifetime")
  func finds() async throws {
    try await TestServers.with { servers in
      try await self.fill(servers.tree)
      var search = try await servers.root.routes.find(.contained, .relay, path("/site/deep"))
      // On a busy machine, connecting to a process may take too long.
      try await eventually("the process is reached") {
        guard case .failed(.unreachable) = search.outcome else { return true }
        search = try await servers.root.routes.find(.contained, .relay, path("/site/deep"))
        return false
      }
      guard case .found(let found) = search.outcome else {
        Issue.record("\(search.outcome): \(search.explanation.map(\.description))")
        return
      }
      #expect(found.processes.map(\.path) == [path("/site/deep/q")])
      #expect(found.processes.map(\.services) == [[.relay]])
      #expect(found.lifetime > .seconds(20) && found.lifetime <= .seconds(30))
      let up = try await servers.site.routes.find(.nearest, .relay, path("/open/x"))
      guard case .found(let above) = up.outcome else {
        Issue.record("\(up.outcome): \(up.explanation.map(\.description))")
        return
      }
      #expect(above.processes.map(\.path) == [path("/open/p1")])
      // The digest of the credential file, by which other processes check their copies.
      let bytes = try servers.tree.principal("/open/p1").file.bytes
      let answer = try await servers.call(servers.root, as: "/ann") { try await self.find($0, .contained, "/open") }
      #expect(answer.found.processes.map(\.credentialDigest) == [Data(Digest32(sha256: bytes).bytes)])
      #expect(answer.found.lifetimeMs == 30_000)
    }
  }

  @Test("Malformed requests are refused by field, and hidden directories look exactly like missing ones")
  func refusals() async throws {
    try await TestServers.with { servers in
      try await self.fill(servers.tree)
      try await servers.call(servers.root, as: nil) { connection in
        let malformed = [
          (Blocktree_V1_FindKind.unspecified, "/open", "relay", "INVALID_REQUEST"),
          (.UNRECOGNIZED(7), "/open", "relay", "INVALID_REQUEST"),
          (.contained, "open", "relay", "INVALID_PATH"), (.contained, "/open/../closed", "relay", "INVALID_PATH"),
          (.contained, "", "relay", "INVALID_PATH"), (.contained, "/open", "Relay!", "INVALID_REQUEST"),
        ]
        for (kind, scope, service, reason) in malformed {
          let error = try await self.failure { try await self.find(connection, kind, scope, service) }
          #expect(error.code == .invalidArgument)
          #expect(StatusDetails(error).reason == reason)
        }
        let there = try await self.failure { try await self.find(connection, .contained, "/closed/there") }
        let nothing = try await self.failure { try await self.find(connection, .contained, "/closed/nothing") }
        #expect(there.code == .permissionDenied)
        #expect(there.message == nothing.message && there.code == nothing.code)
        func details(_ error: RPCError) -> [String] {
          error.metadata.filter { $0.key.hasPrefix("grpc-status") }.map { "\($0.key)=\($0.value)" }.sorted()
        }
        #expect(!details(there).isEmpty)
        #expect(details(there) == details(nothing))
        let credential = try await self.failure { try await self.readCredential(connection, "/owner") }
        #expect(StatusDetails(credential).reason == "PERMISSION_DENIED")
      }
    }
  }

  @Test("The cluster that stores a caller's credential confirms it, through others if necessary")
  func remotePrincipals() async throws {
    try await TestServers.with { servers in
      try await self.fill(servers.tree)
      for name in ["/site/deep/q", "/site/deep/bob"] {
        let answer = try await servers.call(servers.root, as: name) { try await self.readCredential($0, "/owner") }
        #expect(!answer.credential.credential.isEmpty)
      }
      for name in ["/ann", "/site/carol", "/site/old/eve", "/node1"] {
        let answer = try await servers.call(servers.site, as: name) {
          try await self.readCredential($0, "/site/deep/q")
        }
        #expect(!answer.credential.credential.isEmpty)
      }
      // The second call needs no lookup.
      let credential = try servers.tree.principal("/ann").credential
      #expect(await servers.site.lookup.confirm(credential) == .confirmed)
      #expect(!servers.site.lookup.hasLostConfirmation(credential))
    }
  }

  @Test("A caller without a stored credential is refused, even if its certificates are valid")
  func strangers() async throws {
    try await TestServers.with { servers in
      try await self.fill(servers.tree)
      for text in ["/stranger", "/site/deep/stranger", "/site/stranger"] {
        servers.tree.note(try servers.tree.domain.principal(.user, text))
        for server in [servers.root, servers.site] {
          let error = try await self.failure {
            try await servers.call(server, as: text) { try await self.find($0, .contained, "/open") }
          }
          #expect(StatusDetails(error).reason == "PERMISSION_DENIED", "\(text): \(error)")
        }
      }
      // Another principal's path with a different key.
      servers.tree.note(try servers.tree.domain.principal(.user, "/site/deep/bob"))
      let error = try await self.failure {
        try await servers.call(servers.root, as: "/site/deep/bob") { try await self.find($0, .contained, "/open") }
      }
      #expect(StatusDetails(error).reason == "PERMISSION_DENIED")
    }
  }

  @Test("If a caller cannot be confirmed at the moment, the error asks it to retry")
  func unreachable() async throws {
    try await TestServers.with { servers in
      try await self.fill(servers.tree)
      servers.site.stop()
      let error = try await self.failure {
        try await servers.call(servers.root, as: "/site/deep/bob") { try await self.find($0, .contained, "/open") }
      }
      #expect(error.code == .unavailable)
      #expect(StatusDetails(error).reason == "PARENT_UNREACHABLE")
      // Other callers are not affected.
      let answer = try await servers.call(servers.root, as: "/ann") { try await self.find($0, .contained, "/open") }
      #expect(answer.found.processes.count == 1)
    }
  }

  @Test("A connection is closed when its caller's credential is removed elsewhere, and a new one is refused")
  func revocation() async throws {
    var limits = PrincipalConfirmationLimits()
    // The second half is long enough for one check, even on a busy machine.
    limits.lifetimeMax = 4_000_000_000
    limits.negativeLifetime = 500_000_000
    try await TestServers.with(limits) { servers in
      try await self.fill(servers.tree)
      let (root, tree) = (servers.root, servers.tree)
      /// Runs one check, as a process does regularly.
      func look() -> Int {
        root.transport.connections.closeConnections { identity in
          identity.caller.credential.map { root.rule.isExpiredOrRevoked($0, at: Date()) } ?? false
        }
      }
      try await servers.call(root, as: "/site/deep/bob") { bob in
        try await servers.call(root, as: "/site/deep/q") { other in
          for connection in [bob, other] { _ = try await self.find(connection, .contained, "/open") }
          // For several lifetimes, without a call.
          let end = ContinuousClock.now + .seconds(9)
          while ContinuousClock.now < end {
            #expect(look() == 0)
            try await Task.sleep(for: .milliseconds(20))
          }
          _ = try await tree.site.filesystem.removals.remove(
            path("/site/deep/bob"), expecting: .credential, OperationContext(caller: .principal(TwoClusters.owner)))
          let deadline = ContinuousClock.now + .seconds(60)
          while look() == 0 {
            try #require(ContinuousClock.now < deadline, "The connection was not closed.")
            try await Task.sleep(for: .milliseconds(20))
          }
          // The other connection still works.
          _ = try await self.find(other, .contained, "/open")
        }
      }
      let error = try await self.failure {
        try await servers.call(root, as: "/site/deep/bob") { try await self.find($0, .contained, "/open") }
      }
      #expect(StatusDetails(error).reason == "PERMISSION_DENIED")
    }
  }

  @Test("Only operators of the process can list its routes")
  func routes() async throws {
    try await TestServers.with { servers in
      try await self.fill(servers.tree)
      _ = try await servers.root.routes.find(.contained, .relay, path("/site/deep"))
      func list(_ connection: NodeConnection, _ count: UInt32) async throws -> Blocktree_V1_ListRoutesResponse {
        try await Blocktree_V1_DiscoveryService.Client(wrapping: connection.client).listRoutes(
          .with { $0.count = count })
      }
      let answer = try await servers.call(servers.root, as: "/owner") { try await list($0, 0) }
      let route = try #require(answer.routes.first { $0.scope == "/site/deep" && $0.service == "relay" })
      #expect(route.processes.map(\.path) == ["/site/deep/q"])
      #expect(route.lifetimeMs > 0 && route.lifetimeMs <= 30_000)
      #expect(answer.total >= UInt64(answer.routes.count))
      #expect(try await servers.call(servers.root, as: "/owner") { try await list($0, 1) }.routes.count == 1)
      for (caller, count, reason) in [
        ("/ann" as String?, UInt32(0), "PERMISSION_DENIED"), (nil, 0, "PERMISSION_DENIED"),
        ("/owner", 1_001, "INVALID_REQUEST"),
      ] {
        let error = try await self.failure {
          try await servers.call(servers.root, as: caller) { try await list($0, count) }
        }
        #expect(StatusDetails(error).reason == reason)
      }
    }
  }
}
