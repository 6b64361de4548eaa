// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import GRPCCore
import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing
import Trust

@testable import Transport

@Suite("Exposed servers", .timeLimit(.minutes(10)))
struct ExposureTests {
  /// A method that the node serves, too.
  private static let health: MethodDescriptor = .init(fullyQualifiedService: "grpc.health.v1.Health", method: "Check")

  @Test("A call reaches a running server that allows its caller, until caller or host is revoked")
  func routing() async throws {
    let scratch = try Scratch()
    let (first, second) = (NamingServer("first", in: scratch), NamingServer("second", in: scratch))
    try await EmbeddedCluster.with(metrics: true) { cluster in
      try await cluster.withClient { owner in
        _ = try await owner.makeDirectory("/sales")
        let (ann, bob) = (try await cluster.addUser("/sales/ann"), try await cluster.addUser("/salesman"))
        let ben = try await cluster.addUser("/sales/ben")
        let denied = await #expect(throws: BlocktreeError.self) {
          try await withClient(bob) { try await first.expose($0) }
        }
        #expect(denied?.code == .permissionDenied)
        let empty = await #expect(throws: BlocktreeError.self) { try await first.expose(owner, in: "/sales") }
        #expect(empty?.message.hasPrefix("this directory has no nodes") == true)
        #expect(await Self.ask(as: ann) == "NOT_EXPOSED")

        let phone = try await cluster.addDevice("phone", of: "/salesman")
        async let _ = first.expose(owner, allowed: ["/sales", "/salesman@phone"])
        try await first.start()
        try await eventually { await Self.ask(as: ann) == "first /sales/ann" }
        #expect(await Self.ask(as: bob) == "PERMISSION_DENIED")
        #expect(await Self.ask(as: phone) == "first /salesman")

        let directory = "\(scratch.path)/host"
        let request = try Profile.makeKeysAndRequest(at: directory)
        try Profile.join(
          await owner.issueCredential(.process(services: ["stock"]), at: "/host", request: request), in: directory)
        let host = Task { try await withClient(Profile(contentsOf: directory)) { try await second.expose($0) } }
        defer { host.cancel() }
        try await second.start()
        try await eventually { await Self.ask(as: bob) == "second /salesman" }
        #expect(try await owner.hosts(in: "/").hosts.map(\.service) == ["stock"])

        first.stop()
        try await eventually { await Self.ask(as: ann) == "second /sales/ann" }

        _ = await Self.ask(as: ann) { try await owner.removeCredential("/sales/ann") }
        #expect(await Self.ask(as: bob) { try await owner.removeCredential("/host") } == "EXPOSED_CALL_BROKEN")
        // The first program still runs, but its server does not.
        #expect(await Self.ask(as: ben) == "NOT_EXPOSED")
        #expect(try await owner.hosts(in: "/").hosts.isEmpty)
        #expect(try await cluster.metric("blocktree_exposed_calls_total", of: 0, ["status": "OK"]) == 4)
        #expect(
          try await cluster.metric("blocktree_service_calls_total", of: 0, ["service": "stock", "status": "OK"]) == 4)
        #expect(try await cluster.metric("blocktree_exposed_calls_in_progress", of: 0) == 0)
      }
    }
  }

  @Test("A silent connection gets a successor, and keeps its running call")
  func silence() async throws {
    let scratch = try Scratch()
    let server = NamingServer("first", in: scratch)
    try await server.start()
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { owner in
        async let _ = server.expose(owner)
        let caller: Profile = try cluster.profile
        try await eventually { await Self.ask(as: caller).hasPrefix("first") }
        let end: String = await Self.ask(as: caller) {
          try await eventually {
            cluster.pause(0)
            try await Task.sleep(for: .seconds(7))
            cluster.resume(0)
            try await Task.sleep(for: .seconds(1))
            let table: String = try await cluster.btrpc("services", "--scope", "/").joined()
            return table.contains("stopping") && table.contains("serving")
          }
          server.stop()
        }
        #expect(end == "EXPOSED_CALL_BROKEN")
      }
    }
  }

  /// Returns the server's answer, or the reason of the error.
  ///
  /// - Parameter interrupt: makes the call endless, and runs after its first answer.
  private static func ask(as caller: Profile, interrupt: (@Sendable () async throws -> Void)? = nil) async -> String {
    let answer = Mutex<[UInt8]>([])
    do {
      try await withClient(caller) { client in
        try await client.withExposedServer("stock", scope: "/") { server in
          try await server.call(
            self.health,
            ByteCall(
              metadata: interrupt == nil ? [:] : ["endless": "1"], timeout: nil, next: { nil },
              answered: { bytes in
                answer.withLock { $0 = bytes }
                try await interrupt?()
              }))
        }
      }
    } catch {
      return (try? BlocktreeError(thrown: error))?.reason?.rawValue ?? "\(error)"
    }
    return String(decoding: answer.withLock { $0 }, as: UTF8.self)
  }
}

/// A server at a Unix socket, which answers each call with its own name and that of the caller.
final class NamingServer: Sendable {
  private let name: String
  private let path: String
  private let channels: OpenChannels = OpenChannels(countMax: 100)

  init(_ name: String, in scratch: Scratch) { (self.name, self.path) = (name, "\(scratch.path)/\(name)") }

  deinit { self.stop() }

  func start() async throws {
    let bootstrap = ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).childChannelInitializer {
      [name, channels] channel in
      channel.eventLoop.makeCompletedFuture {
        guard channels.add(channel) else { throw ConnectionError.closed }
        try channel.pipeline.syncOperations.addHandler(
          HTTP2Connection(isServer: true, limits: TransportLimits(), at: .now(), serve: { Self.answer($0, as: name) }))
      }
    }
    _ = self.channels.add(try await bootstrap.bind(unixDomainSocketPath: self.path).get())
  }

  private static func answer(_ stream: HTTP2Stream, as name: String) {
    stream.sendHead(.answer)
    stream.send(Array("\(name) \(stream.head.metadata[stringValues: "blocktree-caller"].joined())".utf8))
    if !stream.head.metadata.contains(where: { $0.key == "endless" }) { stream.sendEnd(.success) }
  }

  func stop() { for channel in self.channels.stopAdding() { channel.close(promise: nil) } }

  func expose(_ client: Client, in scope: String = "/", allowed: [String] = []) async throws {
    try await ServerExposure(client, address: "unix:\(self.path)", service: "stock", scope: scope, allowed: allowed)
      .run(until: { try? await Promise<Void>().value }, report: { _ in })
  }
}
