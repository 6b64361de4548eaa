// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import GRPCCore
import TestSupport
import Testing

@testable import BlocktreeClient

@Suite("The calling side of exposed servers", .timeLimit(.minutes(10)))
struct ServiceRouteTests {
  private static let method: MethodDescriptor = .init(fullyQualifiedService: "shop.Stock", method: "Get")

  @Test("Running calls overflow to further connections, and to a gateway")
  func manyCalls() async throws {
    let scratch = try Scratch()
    let server = NamingServer("first", in: scratch)
    try await server.start()
    try await EmbeddedCluster.with { cluster in
      _ = try await cluster.addGateway()
      let ann = try await cluster.addUser("/ann")
      async let _ = cluster.withClient { try await server.expose($0) }
      try await withClient(ann) { client in
        try await eventually { (try? await client.withExposedServer("stock", scope: "/") { _ in }) != nil }
        try await client.withExposedServer("stock", scope: "/") { stock in
          let (answers, sink) = AsyncThrowingStream.makeStream(of: [UInt8].self)
          try await withThrowingTaskGroup(of: Void.self) { group in
            // More than two connections hold, and more than one principal may have at one process.
            for _ in 0..<600 {
              group.addTask {
                do {
                  try await stock.call(
                    Self.method,
                    ByteCall(metadata: ["endless": "1"], timeout: nil, next: { nil }, answered: { sink.yield($0) }))
                } catch {
                  sink.finish(throwing: error)
                }
              }
            }
            for try await answer in answers.prefix(600) { #expect(answer == Array("first /ann".utf8)) }
            group.cancelAll()
          }
        }
      }
    }
  }

  @Test("A check may wait behind an upload for longer than its timeout, but fails when nothing moves")
  func slowUpload() async throws {
    let (node, scratch, host) = (try NodeUnderTest(), try Scratch(), NodeUnderTest.newHost())
    let way = try await SlowWay(to: (host, 7777), rate: 100_000)
    try await NodeUnderTest.makePublicDomain(
      ["--dir", node.directory, "--listen", "\(host):7777", "--advertise", way.address])
    let process = try await node.start()
    defer { process.killAll() }
    let (profile, server) = (try Profile(contentsOf: "\(node.directory)/profile"), NamingServer("first", in: scratch))
    try await server.start()
    async let _ = withClient(profile) { try await server.expose($0) }
    try await withClient(profile, configuration: .init(timeout: .seconds(4))) { client in
      try await client.withTransport(to: "stock", scope: "/") { transport, outcomes in
        #expect(await outcomes.contains { $0 == nil })
        try await transport.withStream(descriptor: Self.method, options: .defaults) { stream, _ in
          try await stream.outbound.write(.metadata(["endless": "1"]))
          async let _ = stream.outbound.write(.message([UInt8](repeating: 1, count: 900_000)))
          for await failure in outcomes.prefix(1) { #expect(failure == nil) }
          way.close()
          #expect(await outcomes.contains { $0 != nil })
        }
      }
    }
  }

  @Test("A port waits for its domain and its server, but not for a scope without processes")
  func waiting() async throws {
    let scratch = try Scratch()
    let server = NamingServer("first", in: scratch)
    let address = "unix:\(scratch.path)/port"
    let port = try #require(ServicePort(at: address))
    try await EmbeddedCluster.with { cluster in
      let (events, sink) = AsyncThrowingStream.makeStream(of: ServicePort.Event.self)
      @Sendable func run(in scope: String) async throws {
        try await withClient(cluster.profile, configuration: .init(connectionPatience: .zero)) { client in
          try await port.run(
            to: "stock", scope: scope, client, until: { try? await Task.sleep(for: .seconds(600)) },
            report: { sink.yield($0) })
        }
      }
      #expect(await #expect(throws: BlocktreeError.self) { try await run(in: "/none") }?.code == .notFound)

      await cluster.stop(0)
      let running = Task { do { try await run(in: "/") } catch { sink.finish(throwing: error) } }
      defer { running.cancel() }
      func nextCause() async throws -> BlocktreeError.Reason? {
        if case .waiting(let error)? = try await events.first(where: { _ in true }) { error.reason } else { nil }
      }
      #expect(try await nextCause() == .peerUnreachable)
      try await cluster.start(0)
      #expect(try await events.contains(.listening(address: address)))
      #expect(try await nextCause() == .notExposed)
      try await server.start()
      async let _ = cluster.withClient { try await server.expose($0) }
      #expect(try await events.contains(.available))
    }
  }
}
