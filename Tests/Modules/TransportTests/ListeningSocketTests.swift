// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import Logging
import NIOCore
import NIOPosix
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Transport

@Suite("A socket that listens before its server runs", .timeLimit(.minutes(15)))
struct ListeningSocketTests {
  private let group = MultiThreadedEventLoopGroup.singleton

  /// A socket on a loopback address of its own, where its port stays free.
  private func listen() async throws -> (ListeningSocket, NetworkAddress) {
    let host = "127." + (0..<3).map { _ in "\(Int.random(in: 2...254))" }.joined(separator: ".")
    let socket = try await ListeningSocket(ListenAddress(host: host, port: 0), group: self.group)
    return (socket, try #require(socket.channel.localAddress.flatMap { NetworkAddress($0) }))
  }

  private func connect(to address: NetworkAddress) async throws -> any Channel {
    try await ClientBootstrap(group: self.group).connect(host: address.host, port: Int(address.port)).get()
  }

  @Test("Connections wait until the server runs, which then serves the socket")
  func served() async throws {
    let domain = try TestDomain()
    let (socket, address) = try await self.listen()
    let early = try await self.connect(to: address)
    try await early.writeAndFlush(ByteBuffer(repeating: 0xFF, count: 64)).get()
    let transport = try NodeServerTransport(
      security: TransportSecurity(root: domain.root, identity: domain.identity(.process, "/node1")), listeningOn: [],
      socket: socket, group: self.group, logger: Logger(label: "test"))
    let server = GRPCServer(transport: transport, services: [BytesService()])
    let client = dialer(try TransportSecurity(root: domain.root, identity: domain.identity(.user, "/ada")))
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask { try await server.serve() }
      #expect(try await transport.listeningAddresses == [address])
      let answer = try await client.withConnection(to: address) { try await $0.call(TestMethod.echo, [1, 2]) }
      #expect(answer == [1, 2])
      // The server has accepted the early connection, and closes it because it sent no handshake.
      try await early.closeFuture.get()
      tasks.cancelAll()
    }
    await socket.close()
  }

  @Test("Closing the socket ends the waiting connections, and frees the port")
  func closed() async throws {
    let (socket, address) = try await self.listen()
    let early = try await self.connect(to: address)
    await socket.close()
    await socket.close()
    try await early.closeFuture.get()
    // A child process that another test is starting may hold the socket for a moment.
    try await eventually("the port is free") {
      guard let next = try? await ListeningSocket(ListenAddress(address), group: self.group) else { return false }
      await next.close()
      return true
    }
  }
}
