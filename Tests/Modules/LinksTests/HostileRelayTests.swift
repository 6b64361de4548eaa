// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import GRPCCore
import NIOCore
import NIOPosix
import Synchronization
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import Links

/// A relay between a caller and a process that manipulates the bytes it forwards.
@Suite("A hostile relay", .timeLimit(.minutes(15)))
struct HostileRelayTests {
  enum Attack: CaseIterable, Sendable {
    /// Changes one bit.
    case alters
    /// Repeats earlier data.
    case repeats
    /// Omits data in the middle.
    case omits
    /// Swaps two pieces.
    case reorders
  }

  /// Forwards data between two sockets, and manipulates the first piece after a number of bytes.
  private final class Hand: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    private struct State {
      var other: (any Channel)?
      var early: [ByteBuffer] = []
      var byteCount = 0
      var attack: Attack?
      var held: ByteBuffer?
    }

    private let state: Mutex<State>
    private let start: Int

    init(_ attack: Attack?, after start: Int) {
      self.start = start
      self.state = Mutex(State(attack: attack))
    }

    func connect(to channel: any Channel) {
      let early = self.state.withLock { state in
        state.other = channel
        defer { state.early = [] }
        return state.early
      }
      for bytes in early { channel.writeAndFlush(bytes, promise: nil) }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      let bytes = self.unwrapInboundIn(data)
      let (other, pieces) = self.state.withLock { state -> ((any Channel)?, [ByteBuffer]) in
        guard let other = state.other else {
          state.early.append(bytes)
          return (nil, [])
        }
        state.byteCount += bytes.readableBytes
        return (other, self.pieces(bytes, &state))
      }
      for piece in pieces { other?.writeAndFlush(piece, promise: nil) }
    }

    private func pieces(_ bytes: ByteBuffer, _ state: inout State) -> [ByteBuffer] {
      guard let attack = state.attack, state.byteCount >= self.start else { return [bytes] }
      switch attack {
      case .alters:
        state.attack = nil
        var changed = bytes
        let index = changed.readerIndex + changed.readableBytes / 2
        if let byte: UInt8 = changed.getInteger(at: index) { changed.setInteger(byte ^ 1, at: index) }
        return [changed]
      case .repeats:
        state.attack = nil
        return [bytes, bytes]
      case .omits:
        state.attack = nil
        return []
      case .reorders:
        guard let held = state.held else {
          state.held = bytes
          return []
        }
        state.attack = nil
        return [bytes, held]
      }
    }

    func channelInactive(context: ChannelHandlerContext) {
      self.state.withLock { $0.other }?.close(promise: nil)
      context.fireChannelInactive()
    }
  }

  /// Creates the two sockets of a relay: one for the caller, one for the process.
  private func sockets(
    _ target: LinkProcess, _ attack: Attack?, after start: Int
  ) async throws -> (any Channel, any Channel) {
    let group = MultiThreadedEventLoopGroup.singleton
    let (fromCaller, fromTarget) = (Hand(attack, after: start), Hand(nil, after: 0))
    func pair(_ hand: Hand, _ eventLoop: any EventLoop) async throws -> (outer: any Channel, inner: any Channel) {
      let (accepted, accept) = AsyncStream.makeStream(of: (any Channel).self)
      let listener = try await ServerBootstrap(group: group).childChannelInitializer { channel in
        accept.yield(channel)
        return channel.pipeline.addHandler(hand)
      }.bind(host: "127.0.0.1", port: 0).get()
      let outer = try await ClientBootstrap(group: eventLoop).channelOption(.autoRead, value: false)
        .connect(to: #require(listener.localAddress)).get()
      let inner = try #require(await accepted.first { _ in true })
      try await eventually("it is open") { inner.isActive }
      try await listener.close()
      return (outer, inner)
    }
    let (caller, target) = (try await pair(fromCaller, group.next()), try await pair(fromTarget, target.eventLoop))
    fromCaller.connect(to: target.inner)
    fromTarget.connect(to: caller.inner)
    return (caller.outer, target.outer)
  }

  private func call(
    _ target: LinkProcess, expecting path: TreePath, _ dialer: Dialer, _ attack: Attack?, after start: Int
  ) async throws {
    let (near, far) = try await self.sockets(target, attack, after: start)
    target.transport.connections.serveWithoutWaiting(far, kind: .relayed(via: nil))
    let connection = try await dialer.performHandshake(near, authority: "test", expecting: path)
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await connection.run() }
      defer { connection.close() }
      var options = CallOptions.defaults
      // Only the timeout detects data that is held back.
      options.timeout = .seconds(attack == nil ? 30 : 2)
      for _ in 0..<20 {
        _ = try await Grpc_Health_V1_Health.Client(wrapping: connection.client).check(.init(), options: options)
      }
    }
  }

  @Test(
    "Altered, repeated, reordered and missing data never arrives undetected",
    arguments: Attack.allCases)
  func attacked(_ attack: Attack) async throws {
    let domain = try TestDomain()
    let target = try await LinkProcess(domain, "/site/nas1")
    let dialer = Dialer(
      try TransportSecurity(root: domain.root, identity: domain.identity(.user, "/ann")),
      group: MultiThreadedEventLoopGroup.singleton)
    try await running([target]) {
      // Without an attack, all data arrives.
      try await self.call(target, expecting: target.path, dialer, nil, after: 0)
      #expect(target.heard.all.count == 20)
      // Attack during the handshake and later.
      for start in [1, 3_000, 3_600] {
        let before = target.heard.all.count
        let error = await #expect(throws: (any Error).self, "\(attack) after \(start) bytes") {
          try await self.call(target, expecting: target.path, dialer, attack, after: start)
        }
        #expect(error != nil)
        // Calls before the attack succeeded, and each arrived once.
        #expect(target.heard.all.count - before < 20)
      }
    }
  }

  @Test("A relay cannot redirect a caller to another process of the same domain")
  func redirected() async throws {
    let domain = try TestDomain()
    let other = try await LinkProcess(domain, "/site/nas2")
    let dialer = Dialer(
      try TransportSecurity(root: domain.root, identity: domain.identity(.user, "/ann")),
      group: MultiThreadedEventLoopGroup.singleton)
    try await running([other]) {
      let error = await #expect(throws: ConnectionError.self) {
        try await self.call(other, expecting: TreePath(parsing: "/site/nas1"), dialer, nil, after: 0)
      }
      #expect("\(String(describing: error))".contains("/site/nas2"))
      #expect(other.heard.all.isEmpty)
    }
  }
}
