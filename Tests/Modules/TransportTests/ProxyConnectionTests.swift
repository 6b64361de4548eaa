// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import NIOCore
import NIOEmbedded
import Testing
import Trust

@testable import Transport

@Suite("Connections whose calls are passed on")
struct ProxyConnectionTests {
  @Test("An entrance names the service, and drops the fields that a process would refuse")
  func fields() throws {
    let bench = try ProxyBench(.entrance)
    defer { bench.finish() }
    let metadata: Metadata = [
      "a": "1", "blocktree-scope": "/x", "blocktree-caller": "/x", "connection": "close", "b c": "1", "d": "\n",
    ]
    _ = bench.call([[1]], metadata, authority: "/run/stock.sock")
    let head = try bench.last(at: 0).stream.head
    #expect(head.metadata == ["a": "1"] && head.isGRPC && head.path == "/test.Bytes/Call")
    #expect(head.proxyTarget?.scope == .root && head.proxyTarget?.service?.name == "stock")
  }

  @Test("A status that is too large ends only its call, and names the limit", arguments: [false, true])
  func largeStatus(hasAnswered: Bool) throws {
    let bench = try ProxyBench()
    defer { bench.finish() }
    let (other, call) = (bench.call(), bench.call())
    let served = try bench.last(at: 0).stream
    if hasAnswered { served.sendHead(.answer([:])) }
    bench.move()
    var fields = OutgoingHeaders.end(Status(code: .aborted, message: ""), [:], isTrailersOnly: !hasAnswered)
    fields.add("grpc-message", String(repeating: "x", count: 40_000))
    served.sendEnd(fields)
    bench.move()
    let status = try #require(call.finalStatus?.status)
    #expect(status.code == .resourceExhausted && status.message.contains("32768"))
    #expect(other.isOpen && bench.served[1].isEmpty)
  }

  @Test("A field that nghttp2 cannot decode ends only its call", arguments: [7, 1 << 20])
  func hugeField(readByteCount: Int) throws {
    let bench = try ProxyBench()
    defer { bench.finish() }
    let (other, call) = (bench.call(), bench.call())
    bench.move()
    // Padding, a priority, the status 200, and a field of 70,000 bytes whose length spans two frames.
    var input: ByteBuffer = ByteBuffer(
      bytes: Self.frame(type: 1, flags: 0x29, [1, 0, 0, 0, 0, 9, 0x88, 0x40, 1, 0x61, 0x7F, 0xF1, 0]))
    input.writeBytes(Self.frame(type: 9, [0xA1, 4]))
    for _ in 0..<280 { input.writeBytes(Self.frame(type: 9, [UInt8](repeating: 0x61, count: 250))) }
    input.writeBytes(Self.frame(type: 9, flags: 4, []))
    while input.readableBytes > 0, let part = input.readSlice(length: min(readByteCount, input.readableBytes)) {
      try bench.wires[0].client.writeInbound(part)
    }
    bench.move()
    #expect(call.finalStatus?.status.code == .resourceExhausted)
    #expect(other.isOpen && bench.served[1].isEmpty)
  }

  /// A frame of the second call.
  private static func frame(type: UInt8, flags: UInt8 = 0, _ bytes: [UInt8]) -> [UInt8] {
    [0, 0, UInt8(bytes.count), type, flags, 0, 0, 0, 3] + bytes
  }

  @Test("If malformed fields end a server's connection, its calls learn why, and none is repeated")
  func undecodableFields() throws {
    let bench = try ProxyBench()
    defer { bench.finish() }
    let calls = [bench.call(), bench.call()]
    bench.move()
    try bench.wires[0].client.writeInbound(ByteBuffer(bytes: Self.frame(type: 1, [0x88, 0x80])))
    bench.move()
    let statuses = calls.compactMap { $0.finalStatus?.status }
    #expect(statuses.map(\.code) == [.unavailable, .resourceExhausted])
    #expect(statuses.allSatisfy { $0.message.contains("malformed") } && bench.served[1].isEmpty)
  }

  @Test("Only cancellations before an answer count, and too many of them spare the running calls")
  func cancellations() throws {
    var limits = TransportLimits()
    (limits.maxCancelledCallBurst, limits.maxCancelledProxyCallBurst) = (1, 5)
    let bench = try ProxyBench(limits: limits)
    defer { bench.finish() }
    let running = bench.call()
    let first = try bench.last(at: 0)
    for number in 0..<20 {
      let call = bench.call()
      let served = try bench.last(at: 0)
      served.stream.sendHead(.answer([:]))
      served.stream.send([1])
      // The reset crosses the status.
      if number.isMultiple(of: 2) { served.answer() }
      bench.move(wires: [0])
      call.reset(.cancelled)
      bench.move()
    }
    for _ in 0..<6 {
      bench.call().reset(.cancelled)
      bench.move()
    }
    #expect(!bench.caller.canBeginCalls)
    first.answer()
    bench.move()
    #expect(running.finalStatus?.status.code == .ok)
  }

  @Test("A draining server stays open while its last answer may be in transit, but not for ever")
  func lingering() throws {
    let bench = try ProxyBench(.entrance)
    defer { bench.finish() }
    _ = bench.call()
    bench.front.server.pipeline.fireUserInboundEventTriggered(ChannelShouldQuiesceEvent())
    try bench.last(at: 0).answer()
    bench.move(wires: [0])
    #expect(bench.front.server.isActive)
    bench.loop.advanceTime(by: .seconds(5))
    #expect(!bench.front.server.isActive)
  }
}
