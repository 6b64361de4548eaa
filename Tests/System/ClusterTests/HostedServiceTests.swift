// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing
import Transport

@testable import Node

@Suite("Hosted services at any process", .needsMake, .timeLimit(.minutes(15)), .timed)
struct HostedServiceTests {
  private typealias Relay = Blocktree_V1_RelayService.Client<NodeClientTransport>

  /// A program at one process. It echoes calls, except those to the service `stuck`.
  private final class Host: Sendable {
    private let state: Mutex<(actor: String, messages: [Blocktree_V1_Message])> = Mutex(("", []))

    var actor: String { self.state.withLock { $0.actor } }
    var messages: [Blocktree_V1_Message] { self.state.withLock { $0.messages } }

    func run(_ service: String?, at member: Int, as caller: Profile? = nil, _ cluster: EmbeddedCluster) async throws {
      let (requests, request) = AsyncStream.makeStream(of: Blocktree_V1_AttachRequest.self)
      request.yield(
        .with {
          $0.registration.services = service.map { [$0] } ?? []
          $0.registration.concurrency = 256
          $0.registration.confirms = true
        })
      try await cluster.withConnection(to: member, as: caller) { connection in
        try await Relay(wrapping: connection.client).attach { writer in
          for await request in requests { try await writer.write(request) }
        } onResponse: { responses in
          defer { request.finish() }
          for try await response in responses.messages {
            guard case .message(let message)? = response.response else {
              self.state.withLock { $0.actor = response.registered.actor }
              continue
            }
            self.state.withLock { $0.messages.append(message) }
            if message.call == 0 {
              request.yield(.with { $0.replies.received = 1 })
            } else if service != "stuck" {
              request.yield(
                .with {
                  $0.reply.call = message.call
                  $0.reply.payload = message.payload
                })
            }
          }
        }
      }
    }
  }

  private static func hosting(
    _ service: String, at member: Int, _ cluster: EmbeddedCluster, _ body: (Host) async throws -> Void
  ) async throws {
    let host = Host()
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { try await host.run(service, at: member, cluster) }
      defer { group.cancelAll() }
      try await eventually("the program is attached") { !host.actor.isEmpty }
      try await body(host)
    }
  }

  private static func request(_ service: String, actor: String = "") -> Blocktree_V1_CallRequest {
    .with {
      $0.scope = service.isEmpty ? "" : "/"
      $0.service = service
      $0.actor = actor
      $0.payload.data = Data([7])
      $0.timeoutMs = 600_000
    }
  }

  /// Returns the reason of the call's error; nil if it succeeds.
  private static func failure(
    at member: Int, as caller: Profile? = nil, _ cluster: EmbeddedCluster, _ call: (Relay) async throws -> Any
  ) async -> String? {
    do {
      try await cluster.withConnection(to: member, as: caller) { _ = try await call(Relay(wrapping: $0.client)) }
      return nil
    } catch {
      return StatusDetails(describing: error).reason ?? "\(error)"
    }
  }

  @Test("programs are called at every member, and are found from every cluster")
  func anyProcess() async throws {
    try await EmbeddedCluster.with(3) { cluster in
      let ann = try await cluster.addUser("/ann")
      try await Self.hosting("echo", at: 2, cluster) { echo in
        try await self.everyMemberDelivers(to: echo, from: ann, cluster)
        try await self.eachHostIsReached(echo, cluster)
        try await self.statedSendersReachOnlyLocalPrograms(cluster)
        try await self.slowProgramDelaysNoOther(cluster)
        try await self.programWithoutServicesIsAnActor(cluster)
        try await self.discoveryCrossesClusters(cluster)
        try await self.closedDirectoryHidesNames(from: ann, cluster)
        try await self.stoppedMemberIsReported(echo, cluster)
      }
    }
  }

  private func everyMemberDelivers(to echo: Host, from ann: Profile, _ cluster: EmbeddedCluster) async throws {
    for member in cluster.members {
      try await cluster.withConnection(to: member, as: ann) { connection in
        let relay = Relay(wrapping: connection.client)
        for request in [Self.request("echo"), Self.request("", actor: echo.actor)] {
          #expect(try await relay.call(request).payload == request.payload)
        }
        _ = try await relay.send(.with { ($0.scope, $0.service, $0.origin.actor) = ("/", "echo", echo.actor) })
        #expect(echo.messages.last?.call == 0 && echo.messages.last?.origin.actor == echo.actor)
      }
      #expect(await Self.failure(at: member, cluster) { try await $0.call(Self.request("none")) } == "NO_SUCH_SERVICE")
    }
    #expect(echo.messages.map(\.sender) == Array(repeating: "/ann", count: 9))
  }

  private func eachHostIsReached(_ first: Host, _ cluster: EmbeddedCluster) async throws {
    try await Self.hosting("echo", at: 2, cluster) { second in
      let list = try await cluster.withClient { try await $0.hosts(in: "/") }
      #expect(list.hosts.map(\.actor) == [first.actor, second.actor].sorted() && list.unlistedProcesses.isEmpty)
      let before = first.messages.count
      for host in list.hosts {
        #expect(
          await Self.failure(at: 0, cluster) { try await $0.call(Self.request("echo", actor: host.actor)) } == nil)
      }
      #expect(first.messages.count == before + 1 && second.messages.map(\.service) == ["echo"])
      let other = await Self.failure(at: 0, cluster) { try await $0.call(Self.request("other", actor: second.actor)) }
      #expect(other == "NO_SUCH_ACTOR")
    }
  }

  private func statedSendersReachOnlyLocalPrograms(_ cluster: EmbeddedCluster) async throws {
    let identity = try cluster.directory(0).identity(at: .now)
    let dialer = Dialer(try identity.transportSecurity(), group: .singletonMultiThreadedEventLoopGroup)
    try await dialer.withConnection(to: cluster.networkAddress(of: 1), expecting: nil) { connection in
      for service in ["filesystem", "sector", "discovery", "echo"] {
        let request = Blocktree_V1_ForwardRequest.with {
          ($0.sender, $0.message, $0.isCall) = ("/ann", Self.request(service), true)
        }
        let error = await #expect(throws: RPCError.self) {
          try await Relay(wrapping: connection.client).forward(request)
        }
        #expect(error.flatMap { StatusDetails($0).reason } == "NO_SUCH_SERVICE")
      }
    }
  }

  private func slowProgramDelaysNoOther(_ cluster: EmbeddedCluster) async throws {
    try await cluster.withConnection(to: 0) { connection in
      try await withThrowingTaskGroup(of: Void.self) { group in
        try await Self.hosting("stuck", at: 2, cluster) { stuck in
          // As many calls as one connection has streams.
          for _ in 0..<256 {
            group.addTask { _ = try await Relay(wrapping: connection.client).call(Self.request("stuck")) }
          }
          try await eventually("all calls have arrived") { stuck.messages.count == 256 }
          #expect(await Self.failure(at: 0, cluster) { try await $0.call(Self.request("echo")) } == nil)
        }
        var stoppedCount = 0
        while let result = await group.nextResult() {
          if case .failure(let error) = result, StatusDetails(describing: error).reason == "ACTOR_STOPPED" {
            stoppedCount += 1
          }
        }
        #expect(stoppedCount == 256)
      }
    }
  }

  private func discoveryCrossesClusters(_ cluster: EmbeddedCluster) async throws {
    var sites: [Int] = []
    for directory in ["/a", "/a/b"] {
      try await cluster.withClient { _ = try await $0.makeDirectory(directory) }
      sites += try await cluster.add(1, to: directory)
    }
    let gateway = try await cluster.addGateway()
    func expect(_ kind: FindKind, _ scope: String, _ hosts: [Int]) async throws {
      for start in [1, gateway] + sites {
        try await withClient(cluster.profile(startingFrom: start)) { client in
          // The second search begins at cached routes.
          for _ in 0..<2 {
            let found = try await client.find(kind, service: "echo", scope: scope, refresh: true).found
            #expect(found.processes.map(\.path) == hosts.map(cluster.path), "\(kind) \(scope) from \(start)")
            #expect(found.lifetime <= .seconds(2) && !found.processes.contains { $0.services.contains("echo") })
          }
        }
      }
    }
    try await expect(.contained, "/a", [])
    try await expect(.nearest, "/a/b/file", [2])
    try await Self.hosting("echo", at: sites[0], cluster) { echo in
      try await expect(.contained, "/a", [sites[0]])
      try await expect(.nearest, "/a/b/file", [sites[0]])
      try await self.actorOwnsFileAtSiblingSite(echo.actor, cluster)
    }
    try await Self.hosting("echo", at: gateway, cluster) { echo in
      try await expect(.contained, "/", [2, gateway])
      for other in [1] + sites {
        let called = await Self.failure(at: other, cluster) { try await $0.call(Self.request("", actor: echo.actor)) }
        let watched = await Self.failure(at: other, cluster) {
          try await $0.watchActors(.with { $0.actors = [echo.actor] })
        }
        #expect(called == "PEER_UNREACHABLE" && watched == "INVALID_REQUEST")
      }
    }
  }

  private func actorOwnsFileAtSiblingSite(_ actor: String, _ cluster: EmbeddedCluster) async throws {
    try await cluster.withClient { _ = try await $0.makeDirectory("/sibling") }
    try await cluster.add(1, to: "/sibling")
    try await cluster.withClient { owner in
      try await eventually("the site stores the file") {
        try await owner.write([1], to: "/sibling/owned").id.generation > 1
      }
      try await owner.withOpenFile("/sibling/owned", owner: actor) { _ = try await $0.read(count: 1) }
    }
  }

  private func programWithoutServicesIsAnActor(_ cluster: EmbeddedCluster) async throws {
    let bob = try await cluster.addUser("/bob")
    let program = Host()
    async let _ = program.run(nil, at: 1, as: bob, cluster)
    try await eventually("the program is attached") { !program.actor.isEmpty }
    #expect(await Self.failure(at: 0, cluster) { try await $0.call(Self.request("", actor: program.actor)) } == nil)
    try await withClient(cluster.profile(startingFrom: 0)) { owner in
      _ = try await owner.write([1], to: "/owned")
      try await owner.withOpenFile("/owned", owner: program.actor) { file in
        _ = try await file.read(count: 1)
        try await owner.removeCredential("/bob")
        try await owner.waitForEnd(ofActor: program.actor)
        try await eventually("the file is closed") { (try? await file.read(count: 1)) == nil }
      }
    }
  }

  private func closedDirectoryHidesNames(from ann: Profile, _ cluster: EmbeddedCluster) async throws {
    try await cluster.withClient { _ = try await $0.setAttributes("/", AttributeChanges(mode: 0o700)) }
    for isLocal in [false, true] {
      let request = Blocktree_V1_ListHostsRequest.with { ($0.scope, $0.isLocal) = ("/", isLocal) }
      #expect(await Self.failure(at: 2, as: ann, cluster) { try await $0.listHosts(request) } == "PERMISSION_DENIED")
      let servers = Blocktree_V1_ListHostsRequest.with {
        ($0.scope, $0.service, $0.isLocal, $0.withExposedServers) = ("/", "echo", isLocal, true)
      }
      #expect(await Self.failure(at: 2, as: ann, cluster) { try await $0.listHosts(servers) } == "PERMISSION_DENIED")
    }
  }

  private func stoppedMemberIsReported(_ echo: Host, _ cluster: EmbeddedCluster) async throws {
    await cluster.stop(2)
    try await cluster.withClient { client in
      let list = try await client.hosts(in: "/")
      let found = try await client.find(.contained, service: "echo", scope: "/").found
      #expect(list.unlistedProcesses == [cluster.path(of: 2)] && found.isStale)
    }
    let reason = await Self.failure(at: 0, cluster) { try await $0.call(Self.request("", actor: echo.actor)) }
    #expect(reason == "PEER_UNREACHABLE")
  }
}
