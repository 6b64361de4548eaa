// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import GRPCCore
import SwiftProtobuf
import Synchronization
import TestDomains
import Testing
import Transport
import Trust

@testable import Relay

@Suite("Forwarding between members")
struct MessageRouterTests {
  /// The other members, `/b` and `/c`.
  private final class Members: RelayPeers, MessageScope {
    let isMember: Bool = true
    let forwarded: Mutex<[TreePath]> = Mutex([])
    let servers: Mutex<[Blocktree_V1_ExposedServer]> = Mutex([])
    private let failure: StatusDetails
    private let hosts: @Sendable (TreePath) throws -> [Blocktree_V1_ServiceHost]

    init(
      failure: StatusDetails = StatusDetails(code: .unknown, message: ""),
      hosts: @escaping @Sendable (TreePath) throws -> [Blocktree_V1_ServiceHost] = { [MessageRouterTests.host(at: $0)] }
    ) {
      (self.failure, self.hosts) = (failure, hosts)
    }

    func processes() -> [KnownProcess] {
      ["/a", "/b", "/c"].map { KnownProcess(path: path($0), services: [.sector, .filesystem], addresses: []) }
        // A storage-only member, which no test may see among the hosts or targets.
        + [KnownProcess(path: path("/disk"), services: [.sector], addresses: [])]
    }

    func mayForward(_: VerifiedCredential) -> Bool { false }
    func requireListPermission(_: VerifiedCredential) {}

    func listHosts(_ request: Blocktree_V1_ListHostsRequest, at process: KnownProcess) throws
      -> Blocktree_V1_ListHostsResponse
    {
      try .with {
        $0.hosts = try self.hosts(process.path)
        if request.withExposedServers { $0.exposedServers = self.servers.withLock { $0 } }
      }
    }

    func forward(
      to process: KnownProcess, _: @Sendable () throws -> Blocktree_V1_ForwardRequest
    ) throws -> Blocktree_V1_ForwardResponse {
      self.forwarded.withLock { $0.append(process.path) }
      throw self.failure
    }
  }

  private static func host(_ service: String = "echo", at process: TreePath) -> Blocktree_V1_ServiceHost {
    .with {
      $0.service = service
      $0.kind = .messages
      $0.process = "\(process)"
      $0.actor = "\(process)@5f1c0e9b22d1a7c4.1"
    }
  }

  private static func server(_ service: String, _ health: ServerHealth) throws -> ExposedServers.Entry {
    .init(service: try Service(service), host: path("/ann"), health: health, takesCalls: health.takesCalls)
  }

  private func list(_ members: Members, exposed: [ExposedServers.Entry] = []) async -> Blocktree_V1_ListHostsResponse {
    let hub = MessageHub(process: path("/a"))
    let list = await HostDirectory(process: path("/a"), hub: hub, exposed: { exposed }, peers: members)
      .hosts(of: nil, at: members.processes(), withServers: true, within: .seconds(60))
    await hub.end()
    return list
  }

  private func failure(through members: Members) async throws -> StatusDetails {
    let message = try AddressedMessage(
      to: .service(Service("echo"), in: .root), from: MessageSenderIdentity(path("/ann")), MessagePayload(data: []),
      timeoutMs: 60_000, isCall: true)
    let hub = MessageHub(process: path("/a"))
    let router = MessageRouter(
      HostDirectory(process: path("/a"), hub: hub, exposed: { [] }, peers: members), in: members)
    let error = await #expect(throws: MessageError.self) { try await router.forward(message) }
    await hub.end()
    return StatusDetails(describing: try #require(error))
  }

  private static let failures: [(RPCError.Code, String?, String, Int)] = [
    (.unavailable, nil, "ACTOR_STOPPED", 1), (.deadlineExceeded, nil, "MESSAGE_EXPIRED", 1),
    (.aborted, "ACTOR_STOPPED", "ACTOR_STOPPED", 1), (.resourceExhausted, "MAILBOX_FULL", "MAILBOX_FULL", 1),
    (.failedPrecondition, "MESSAGE_REFUSED", "MESSAGE_REFUSED", 1),
    (.notFound, "NO_SUCH_SERVICE", "NO_SUCH_SERVICE", 2), (.unimplemented, nil, "NO_SUCH_SERVICE", 2),
    (.unavailable, "CALL_NOT_BEGUN", "NO_SUCH_SERVICE", 2),
  ]

  @Test("a second member gets a message only if the first has certainly not delivered it", arguments: failures)
  func atMostOnce(code: RPCError.Code, reason: String?, expected: String, count: Int) async throws {
    let members = Members(failure: StatusDetails(code: code, message: "", reason: reason))
    #expect(try await self.failure(through: members).reason == expected)
    let forwarded = members.forwarded.withLock { $0 }
    #expect(forwarded.count == count && Set(forwarded).count == count)
  }

  @Test("a member of an earlier release gets no message, and the error names it")
  func earlierRelease() async throws {
    let members = Members { _ in throw RPCError(code: .unimplemented, message: "") }
    let failure = try await self.failure(through: members)
    #expect(failure.reason == "NO_SUCH_SERVICE" && failure.metadata["unreachable"] == "/b")
    #expect(members.forwarded.withLock { $0.isEmpty })
  }

  @Test("a list has exposed servers, but no built-in names and no claims about other processes")
  func credibleHosts() async throws {
    let members = Members { [$0 == path("/b") ? Self.host("sector", at: $0) : Self.host(at: path("/b"))] }
    let list = await self.list(members, exposed: [try Self.server("stock", .serving)])
    #expect(list.hosts.map(\.service) == ["stock"] && list.hosts.map(\.kind) == [.grpc])
    #expect(list.unlistedProcesses == ["/b", "/c"])
  }

  @Test("each process describes its own servers, and a service is a host only while it takes calls")
  func servers() async throws {
    let members = Members { _ in [] }
    members.servers.withLock { $0 = [.with { ($0.service, $0.process, $0.principal) = ("stock", "/b", "/bob") }] }
    let own = try [Self.server("till", .down), Self.server("stock", .serving), Self.server("stock", .late)]
    let list = await self.list(members, exposed: own)
    #expect(list.hosts.map(\.service) == ["stock"] && list.unlistedProcesses == ["/c"])
    #expect(
      list.exposedServers.map { "\($0.service) \($0.process) \($0.principal) \($0.health)" } == [
        "stock /a /ann late", "stock /a /ann serving", "stock /b /bob ", "till /a /ann down",
      ])
  }

  @Test("a list that exceeds its size names the process whose programs are missing")
  func longList() async throws {
    let name = String(repeating: "a", count: 64)
    let list = await self.list(Members { Array(repeating: Self.host(name, at: $0), count: 6_000) })
    #expect(list.unlistedProcesses.count == 1)
    #expect(try (list.serializedBytes() as [UInt8]).count <= MessageLimits.hostListByteCountMax)
  }
}
