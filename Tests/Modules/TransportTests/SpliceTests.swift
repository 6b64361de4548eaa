// SPDX-License-Identifier: Apache-2.0

import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing
import Trust

@testable import Transport

/// Uses real sockets with a relay between them.
@Suite("Splicing two connections", .timeLimit(.minutes(15)))
struct SpliceTests {
  /// Collects the received data. Can be told not to read at first.
  private final class Receiver: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer
    private let received = Mutex(ByteBuffer())
    private let end = Mutex(false)
    /// Whether the other side has ended its direction.
    var hasEnded: Bool { self.end.withLock { $0 } }
    var all: ByteBuffer { self.received.withLock { $0 } }
    var count: Int { self.received.withLock { $0.readableBytes } }
    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      let bytes = self.unwrapInboundIn(data)
      self.received.withLock { _ = $0.writeImmutableBuffer(bytes) }
    }
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
      if case .inputClosed? = event as? ChannelEvent { self.end.withLock { $0 = true } }
    }
  }

  private struct Pair {
    let left: any Channel
    let right: any Channel
    /// Data received by the right end.
    let received: Receiver
    /// Data received by the left end.
    let answered: Receiver
    let splice: Splice
    /// The relay's two ends.
    let ends: [any Channel]
    let listener: any Channel
  }

  /// Creates two sockets that are connected through a relay, on the same or different event loops.
  ///
  /// - Parameter halfCloses: Whether all sockets allow the other side to end one direction alone.
  private func pair(
    readsAtOnce: Bool = true, halfCloses: Bool = false, _ life: SocketKeepalive = SocketKeepalive()
  ) async throws -> Pair {
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
    let (accepted, accept) = AsyncStream.makeStream(of: Splice.End.self)
    let listener = try await ServerBootstrap(group: group).childChannelOption(.autoRead, value: false)
      .childChannelOption(.allowRemoteHalfClosure, value: halfCloses)
      .childChannelInitializer { channel in
        life.apply(to: channel)
        return channel.eventLoop.makeCompletedFuture { _ = accept.yield(try Splice.End(channel)) }
      }
      .bind(host: "127.0.0.1", port: 0).get()
    let address = try #require(listener.localAddress)
    let (received, answered) = (Receiver(), Receiver())
    let left = try await ClientBootstrap(group: group).channelOption(.allowRemoteHalfClosure, value: halfCloses)
      .channelInitializer { $0.pipeline.addHandler(answered) }.connect(to: address).get()
    let right = try await ClientBootstrap(group: group).channelOption(.allowRemoteHalfClosure, value: halfCloses)
      .channelOption(.autoRead, value: readsAtOnce)
      .channelInitializer { $0.pipeline.addHandler(received) }.connect(to: address).get()
    var ends: [Splice.End] = []
    for await end in accepted.prefix(2) { ends.append(end) }
    let splice = Splice { _ in }
    // The listener passes on a channel before it is active.
    try await eventually { ends.allSatisfy { $0.channel.isActive } }
    splice.join(ends[0], ends[1])
    return Pair(
      left: left, right: right, received: received, answered: answered, splice: splice, ends: ends.map(\.channel),
      listener: listener)
  }

  @Test("All data is forwarded, and so is its end")
  func whole() async throws {
    let pair = try await self.pair()
    var sent = ByteBuffer()
    for number in UInt8(0)..<32 {
      let chunk = ByteBuffer(repeating: number, count: (1 << 20) - Int(number))
      sent.writeImmutableBuffer(chunk)
      try await pair.left.writeAndFlush(chunk).get()
    }
    try await pair.left.close().get()
    try await pair.right.closeFuture.get()
    #expect(pair.received.all == sent)
    #expect(pair.splice.byteCount == sent.readableBytes)
    try await pair.listener.close().get()
  }

  @Test("One direction continues after the other has ended, and the connection closes after both")
  func halfClosed() async throws {
    let pair = try await self.pair(halfCloses: true)
    let (question, answer) = (ByteBuffer(string: "question"), ByteBuffer(repeating: 7, count: 8 << 20))
    try await pair.left.writeAndFlush(question).get()
    try await pair.left.close(mode: .output).get()
    try await eventually { pair.received.hasEnded }
    #expect(pair.received.all == question)
    try await pair.right.writeAndFlush(answer).get()
    try await pair.right.close().get()
    try await pair.left.closeFuture.get()
    #expect(pair.answered.all == answer)
    for end in pair.ends { try await end.closeFuture.get() }
    try await pair.listener.close().get()
  }

  @Test("The relay reads no faster than the slow end, apart from the sockets' buffers")
  func backpressure() async throws {
    let pair = try await self.pair(readsAtOnce: false)
    let chunk = ByteBuffer(repeating: 1, count: 1 << 20)
    for _ in 0..<64 { pair.left.writeAndFlush(chunk, promise: nil) }
    var former: UInt64 = 1
    while former != pair.splice.byteCount || former == 0 {
      former = pair.splice.byteCount
      try await Task.sleep(for: .milliseconds(200))
    }
    // The kernel buffers a few MiB. The relay itself must hold far less.
    #expect(pair.splice.byteCount < 24 << 20)
    try await pair.right.setOption(.autoRead, value: true).get()
    try await eventually { pair.received.count == 64 << 20 }
    try await pair.right.close().get()
    try await pair.left.closeFuture.get()
    try await pair.listener.close().get()
  }

  @Test("An end that reads nothing is kept while its machine answers, even beyond the timeout")
  func standstill() async throws {
    var life = SocketKeepalive()
    (life.acknowledgementTimeout, life.peerBufferCheckInterval) = (.seconds(4), .milliseconds(100))
    let pair = try await self.pair(readsAtOnce: false, life)
    let chunk = ByteBuffer(repeating: 1, count: 1 << 20)
    for _ in 0..<64 { pair.left.writeAndFlush(chunk, promise: nil) }
    let end = try #require(pair.ends.first { $0.remoteAddress == pair.right.localAddress })
    // The kernel probes a full receiver after 0.2 seconds, then after twice as long each time.
    try await eventually {
      guard let info = try? await KernelTCPInfoLayout.of(end).get() else { return true }
      return info.backoffCount >= 5
    }
    #expect(end.isActive)
    try await pair.right.setOption(.autoRead, value: true).get()
    try await eventually { pair.received.count == 64 << 20 || !pair.right.isActive }
    #expect(pair.received.count == 64 << 20)
    try await pair.right.close().get()
    try await pair.left.closeFuture.get()
    try await pair.listener.close().get()
  }
}
