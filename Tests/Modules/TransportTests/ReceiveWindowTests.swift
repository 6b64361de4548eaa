// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import NIOCore
import NIOEmbedded
import Testing

@testable import Transport

@Suite("Windows that follow the link")
struct ReceiveWindowTests {
  /// A transfer over a link with a round trip of 100 ms and an endless queue, in virtual time.
  private final class Transfer {
    let pair: ConnectionPair
    let sender: HTTP2Stream
    let receiver: HTTP2Stream
    var bytesPerRoundTrip = Int.max
    var messagesPerRoundTrip = Int.max
    private(set) var growthMax = 0
    private var queue = ByteBuffer()
    private var unreadCount = 0
    private let ends: (from: EmbeddedChannel, to: EmbeddedChannel)

    init(_ limits: TransportLimits = .init(), budget: Int = 64 << 20, isUpload: Bool = true, wasNear: Bool = false)
      throws
    {
      self.pair = try ConnectionPair(limits, budget: budget, roundTrip: .milliseconds(wasNear ? 0 : 100))
      self.pair.takesMessages = false
      let call = self.pair.call([], isEnding: false)
      self.pair.move()
      let served = self.pair.served[0].stream
      served.sendHead(.answer([:]))
      (self.sender, self.receiver) = isUpload ? (call, served) : (served, call)
      self.ends = isUpload ? (self.pair.client, self.pair.server) : (self.pair.server, self.pair.client)
    }

    /// Returns the number of round trips until all is read, at most 100.
    @discardableResult
    func send(mebibytes: Int, messageSize: Int = 128 << 10) throws -> Int {
      let message = [UInt8](repeating: 1, count: messageSize)
      for _ in 0..<(mebibytes << 20) / messageSize {
        self.sender.send(message)
        self.unreadCount += 1
      }
      for count in 1..<100 {
        try self.runRoundTrip()
        if self.unreadCount == 0 { return count }
      }
      return 100
    }

    private func runRoundTrip() throws {
      let (from, to) = self.ends
      for end in [from, to] { end.embeddedEventLoop.advanceTime(by: .milliseconds(100)) }
      while let bytes = try to.readOutbound(as: ByteBuffer.self) { try from.writeInbound(bytes) }
      from.embeddedEventLoop.run()
      while let bytes = try from.readOutbound(as: ByteBuffer.self) { self.queue.writeImmutableBuffer(bytes) }
      var (bytesLeft, messagesLeft) = (min(self.bytesPerRoundTrip, self.queue.readableBytes), self.messagesPerRoundTrip)
      repeat {
        if bytesLeft > 0, let bytes = self.queue.readSlice(length: min(bytesLeft, 64 << 10)) {
          bytesLeft -= bytes.readableBytes
          try to.writeInbound(bytes)
        }
        while messagesLeft > 0, self.receiver.popMessage() != nil {
          messagesLeft -= 1
          self.unreadCount -= 1
        }
        self.growthMax = max(self.growthMax, self.receiver.window.growth)
      } while bytesLeft > 0
      self.queue.discardReadBytes()
    }
  }

  @Test("32 MiB take six round trips, and the memory is returned", arguments: [false, true])
  func growth(isUpload: Bool) throws {
    let transfer = try Transfer(isUpload: isUpload)
    #expect(try transfer.send(mebibytes: 32) <= 6)
    #expect(transfer.growthMax < 16 << 20)
    transfer.sender.reset(.cancelled)
    transfer.pair.move()
    let budget = transfer.receiver.connection.growthBudget
    #expect(budget.charge(budget.limit) && !budget.charge(1))
  }

  @Test("A connection notices that its peer has moved away")
  func movedAway() throws { #expect(try Transfer(wasNear: true).send(mebibytes: 32) <= 9) }

  @Test("1 MiB needs no update of the window, and a larger message needs one")
  func singleCalls() throws {
    #expect(try Transfer().send(mebibytes: 1) == 1)
    #expect(try Transfer().send(mebibytes: 6, messageSize: 6 << 20) == 2)
  }

  @Test("A stalled or slow reader gets no growth", arguments: [0, 2])
  func slowReader(messagesPerRoundTrip: Int) throws {
    let transfer = try Transfer()
    transfer.messagesPerRoundTrip = messagesPerRoundTrip
    try transfer.send(mebibytes: 8)
    #expect(transfer.growthMax == 0)
  }

  @Test("A thin link with a deep queue gets no growth, and a link that becomes thin loses it")
  func thinLink() throws {
    let transfer = try Transfer()
    transfer.bytesPerRoundTrip = 256 << 10
    #expect(try transfer.send(mebibytes: 8) == 33)
    #expect(transfer.growthMax == 0)
    transfer.bytesPerRoundTrip = .max
    try transfer.send(mebibytes: 4)
    #expect(transfer.receiver.window.growth > 0)
    transfer.bytesPerRoundTrip = 256 << 10
    try transfer.send(mebibytes: 8)
    #expect(transfer.receiver.window.growth == 0)
  }

  @Test("Growth is reserved, so a reader that stalls later is not refused when other calls use the rest")
  func reserved() throws {
    let transfer = try Transfer(budget: 8 << 20)
    try transfer.send(mebibytes: 8)
    #expect((1 << 20...2 << 20).contains(transfer.growthMax))
    #expect(transfer.pair.budget.charge(4_608 << 10))
    transfer.messagesPerRoundTrip = 0
    try transfer.send(mebibytes: 8)
    #expect(transfer.receiver.refusal == nil)
  }

  @Test("Connections that share their growth get 16 MiB together, which unread answers keep until they are dropped")
  func shared() throws {
    var limits = TransportLimits()
    limits.sharesWindowGrowth = true
    func stalledDownload() throws -> Transfer {
      let transfer = try Transfer(limits, isUpload: false)
      try transfer.send(mebibytes: 32)
      transfer.messagesPerRoundTrip = 0
      try transfer.send(mebibytes: 1)
      transfer.sender.reset(.cancelled)
      transfer.pair.move()
      #expect(!transfer.receiver.isOpen)
      return transfer
    }
    for _ in 0..<2 {
      let transfers = try (0..<4).map { _ in try stalledDownload() }
      #expect(transfers.reduce(0) { $0 + $1.receiver.window.growth } == 16 << 20)
    }
  }

  @Test("Anonymous callers get no growth")
  func anonymous() throws {
    let transfer = try Transfer(TransportLimits().forAnonymous)
    #expect(try transfer.send(mebibytes: 1) == 65)
    #expect(transfer.growthMax == 0)
  }
}
