// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import NIOPosix
import Node
import SwiftProtobuf
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@Suite("Joining with an invitation code", .timeLimit(.minutes(15)), .timed)
struct InvitationTests {
  private let scratch: Scratch

  init() throws { self.scratch = try Scratch() }

  private func profile(_ name: String) -> String { "\(self.scratch.path)/\(name)" }

  /// Invites a person or a process, and calls `body` once the code can be used. Returns the outcome of the invitation.
  private func inviting(
    _ path: String = "/ann", to cluster: EmbeddedCluster, as kind: CredentialKind = .user,
    lifetime: Duration = .seconds(600),
    replaces: Bool = false,
    _ body: @escaping @Sendable (InvitationTicket) async throws -> Void
  ) async throws -> Result<JoinPackage, any Error> {
    let owner = try cluster.profile
    let address = try #require(owner.startingPoints.first).address
    let (tickets, ticket) = AsyncStream.makeStream(of: InvitationTicket.self)
    return try await withThrowingTaskGroup(of: Result<JoinPackage, any Error>.self) { group in
      group.addTask {
        defer { ticket.finish() }
        do {
          return .success(
            try await withClient(owner) { client in
              try await client.invite(.init(kind, at: path, lifetime: lifetime, replaces: replaces)) { invitation in
                #expect(invitation.meetingPoint == "/node1" && invitation.meetingPointAddresses == [address])
                ticket.yield(InvitationTicket(invitation.code, at: address))
              }
            })
        } catch { return .failure(error) }
      }
      defer { group.cancelAll() }
      if let ticket = await tickets.first(where: { _ in true }) { try await body(ticket) }
      return try #require(try await group.next())
    }
  }

  @Test("The code alone gives a person a credential, once, with which the domain can be used")
  func joining() async throws {
    try await EmbeddedCluster.with { cluster in
      let (ann, bob) = (self.profile("ann"), self.profile("new/folder/bob"))
      let used = Mutex<InvitationTicket?>(nil)
      let package = try await self.inviting(to: cluster) { ticket in
        used.withLock { $0 = ticket }
        let package = try await Profile.join(with: ticket, in: ann)
        #expect(package.path == "/ann")
      }.get()
      #expect(package.path == "/ann")
      let joined = try Profile(contentsOf: ann)
      let domain = try cluster.profile.domain
      #expect(joined.path == "/ann" && joined.domain == domain)
      let root = try await withClient(joined) { client in try await client.stat("/") }
      #expect(root.type == .directory)

      let ticket = try #require(used.withLock { $0 })
      await #expect(throws: InvitationError.notOpen(ticket.address)) { try await Profile.join(with: ticket, in: bob) }
      #expect(!FileManager.default.fileExists(atPath: bob))
    }
  }

  @Test("A profile keeps the address by which it joined, before the published one")
  func otherAddress() async throws {
    try await EmbeddedCluster.with { cluster in
      let ann = self.profile("ann")
      _ = try await self.inviting(to: cluster) { ticket in
        // The same socket under another name: its IPv4 address as one number.
        let number = ticket.address.host.split(separator: ".").compactMap { Int($0) }.reduce(0) { $0 * 256 + $1 }
        let via = try NetworkAddress(host: "\(number)", port: ticket.address.port)
        _ = try await Profile.join(with: InvitationTicket(ticket.code, at: via), in: ann)
        #expect(try Profile(contentsOf: ann).startingPoints.map(\.address) == [via, ticket.address])
      }.get()
    }
  }

  @Test("A machine can repeat its setup if it was interrupted after the credential was stored")
  func interruptedSetup() async throws {
    try await EmbeddedCluster.with { cluster in
      let directory = NodeDirectory(self.profile("node2"))
      let services = CredentialKind.process(services: ["sector", "filesystem"])
      let package = try await self.inviting("/node2", to: cluster, as: services) { ticket in
        let (joiner, enrollment) = (InvitationJoiner(ticket), Enrollment(directory))
        let introduction = try await joiner.introduction()
        let request = try await enrollment.makeCredentialRequest(
          listen: ListenAddress(host: "127.0.0.1", port: 0), advertise: nil)
        let first = try await joiner.join(introduction, request: request)
        #expect(try enrollment.join(first).description == "/node2")

        // The directory of another process is left alone.
        await #expect(throws: NodeError.self) { try await NodeSetup(directory: cluster.directory(0).path).join(ticket) }
        let (outcome, second) = try await NodeSetup(directory: directory.path).join(ticket)
        #expect(second.pemRepresentation == first.pemRepresentation)
        #expect(second.newProcess?.addresses == ["\(outcome.address)"])
      }.get()
      #expect(package.path == "/node2")
      let second = try Program("btnode", ["run", "--dir", directory.path])
      #expect(try await second.ready().contains(" /node2 "))
    }
  }

  @Test("A wrong code is refused, and does not disturb the invited person")
  func wrongCode() async throws {
    try await EmbeddedCluster.with { cluster in
      let (ann, bob) = (self.profile("ann"), self.profile("bob"))
      let package = try await self.inviting(to: cluster) { ticket in
        let guess = InvitationTicket(InvitationCode(), at: ticket.address)
        await #expect(throws: InvitationError.notOpen(ticket.address)) { try await Profile.join(with: guess, in: bob) }
        _ = try await Profile.join(with: ticket, in: ann)
      }.get()
      #expect(package.path == "/ann")
      #expect(!FileManager.default.fileExists(atPath: bob))
    }
  }

  @Test("An expired or withdrawn invitation is refused")
  func late() async throws {
    try await EmbeddedCluster.with { cluster in
      let ann = self.profile("ann")
      let late = Mutex<InvitationTicket?>(nil)
      let outcome = try await self.inviting(to: cluster, lifetime: .milliseconds(1)) { ticket in
        late.withLock { $0 = ticket }
      }
      #expect(throws: InvitationError.expired) { try outcome.get() }
      let ticket = try #require(late.withLock { $0 })
      // The process learns of the withdrawal a moment later.
      try await eventually {
        do {
          _ = try await Profile.join(with: ticket, in: ann)
          return false
        } catch InvitationError.notOpen { return true }
      }
      #expect(!FileManager.default.fileExists(atPath: ann))
    }
  }

  @Test("If no credential can be issued, both sides get the reason")
  func refused() async throws {
    try await EmbeddedCluster.with { cluster in
      let ann = self.profile("ann")
      let owner = try cluster.profile
      let outcome = try await self.inviting(to: cluster) { ticket in
        // Another caller created a file at the path first.
        _ = try await withClient(owner) { client in try await client.write([1], to: "/ann") }
        await #expect(throws: InvitationError.self) { try await Profile.join(with: ticket, in: ann) }
      }
      #expect(throws: BlocktreeError.self) { try outcome.get() }
      let again = try await self.inviting(to: cluster) { _ in }
      #expect(throws: BlocktreeError.self) { try again.get() }
    }
  }

  // MARK: A man in the middle

  /// A process of another domain that forwards all messages to the right process.
  private struct Interloper: Blocktree_V1_InvitationService.SimpleServiceProtocol {
    let address: NetworkAddress
    let changes: @Sendable (inout Blocktree_V1_JoinResponse) -> Void
    let calls: Counter

    func join(
      request: Blocktree_V1_JoinRequest, context: ServerContext
    ) async throws -> Blocktree_V1_JoinResponse {
      self.calls.count.add(1, ordering: .relaxed)
      var response = try await UnverifiedConnection.withClient(
        self.address, group: .singletonMultiThreadedEventLoopGroup, within: .seconds(60)
      ) { client in
        try await Blocktree_V1_InvitationService.Client(wrapping: client).join(request)
      }
      self.changes(&response)
      return response
    }

    func invite(
      request: RPCAsyncSequence<Blocktree_V1_InviteRequest, any Error>,
      response: RPCWriter<Blocktree_V1_InviteResponse>, context: ServerContext
    ) async throws {}
  }

  private final class Counter: Sendable {
    let count = Atomic(0)
  }

  /// Calls `body` with the address of a process that forwards messages and changes the answers.
  private func withInterloper(
    _ address: NetworkAddress, changing changes: @escaping @Sendable (inout Blocktree_V1_JoinResponse) -> Void,
    _ body: (NetworkAddress, Counter) async throws -> Void
  ) async throws {
    let counter = Counter()
    try await self.withServer([Interloper(address: address, changes: changes, calls: counter)]) { address in
      try await body(address, counter)
    }
  }

  /// Calls `body` with the address of a process of another domain that has these services.
  private func withServer(
    _ services: [any RegistrableRPCService], _ body: (NetworkAddress) async throws -> Void
  ) async throws {
    let other = try TestDomain()
    let identity = try other.principal(.process, "/node1")
    let security = try TransportSecurity(root: other.root, identity: .init(chain: identity.chain, key: identity.key))
    try await withServices(services, security, body)
  }

  @Test("A process that forwards all messages is detected, and no keys are created")
  func between() async throws {
    try await EmbeddedCluster.with { cluster in
      let ann = self.profile("ann")
      let outcome = try await self.inviting(to: cluster) { ticket in
        try await self.withInterloper(ticket.address, changing: { _ in }) { address, calls in
          let error = await #expect(throws: InvitationError.self) {
            try await Profile.join(with: InvitationTicket(ticket.code, at: address), in: ann)
          }
          guard case .untrustedMeetingPoint(address, _)? = error else {
            Issue.record("should find out: \(String(describing: error))")
            return
          }
          #expect(calls.count.load(ordering: .relaxed) == 1)
        }
        #expect(!FileManager.default.fileExists(atPath: ann))
        // The direct way still works.
        _ = try await Profile.join(with: ticket, in: ann)
      }
      #expect(try outcome.get().path == "/ann")
    }
  }

  @Test("A root certificate changed in transit is refused")
  func otherRoot() async throws {
    try await EmbeddedCluster.with { cluster in
      let ann = self.profile("ann")
      let root = try TestDomain().root.der
      _ = try await self.inviting(to: cluster) { ticket in
        let change: @Sendable (inout Blocktree_V1_JoinResponse) -> Void = { response in
          var statement = (try? Blocktree_V1_InviterStatement(serializedBytes: response.message.content)) ?? .init()
          statement.introduction.rootCertificate = Data(root)
          response.message.content = (try? statement.serializedBytes()) ?? Data()
        }
        try await self.withInterloper(ticket.address, changing: change) { address, _ in
          await #expect(throws: InvitationError.unproved(address)) {
            try await Profile.join(with: InvitationTicket(ticket.code, at: address), in: ann)
          }
        }
        #expect(!FileManager.default.fileExists(atPath: ann))
        _ = try await Profile.join(with: ticket, in: ann)
      }
    }
  }

  @Test("A node without the service is reported as not in a cluster")
  func withoutService() async throws {
    let ann = self.profile("ann")
    try await self.withServer([]) { address in
      await #expect(throws: InvitationError.notInCluster(address)) {
        try await Profile.join(with: InvitationTicket(InvitationCode(), at: address), in: ann)
      }
    }
  }

  // MARK: Strangers

  @Test("A stranger that knows an invitation's id but not its code can only end the invitation")
  func knownID() async throws {
    try await EmbeddedCluster.with { cluster in
      let outcome = try await self.inviting(to: cluster) { ticket in
        for _ in 0...InvitationHost.unprovenMessagesMax {
          let answer = try? await UnverifiedConnection.withClient(
            ticket.address, group: .singletonMultiThreadedEventLoopGroup, within: .seconds(60)
          ) { client in
            try await Blocktree_V1_InvitationService.Client(wrapping: client)
              .join(.with { $0.invitation = Data(ticket.code.id) })
          }
          #expect(answer?.message.content.isEmpty ?? true)
        }
      }
      #expect(throws: InvitationError.attacked) { try outcome.get() }
    }
  }

  @Test("The inviting side learns at once that the process shuts down, which waits for no invitation")
  func stopping() async throws {
    try await EmbeddedCluster.with { cluster in
      let outcome = try await self.inviting(to: cluster) { _ in await cluster.stop(0) }
      #expect(throws: InvitationError.interrupted) { try outcome.get() }
    }
  }
}
