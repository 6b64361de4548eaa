// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import NIOCore
import NIOEmbedded
import Testing

@testable import Transport

@Suite("Start windows and paused requests")
struct PausedRequestTests {
  private static let window = TransportLimits().streamWindowByteCount
  private static let start = 256 << 10
  /// 32 KiB with its prefix.
  private static let piece = [UInt8](repeating: 1, count: (32 << 10) - 5)

  private struct Upload {
    let call: HTTP2Stream
    let served: ConnectionPair.Served

    /// Sends 32 KiB in each message.
    func send(_ byteCount: Int) { for _ in 0..<byteCount >> 15 { self.call.send(PausedRequestTests.piece) } }

    var credit: Int { self.served.stream.connection.session.credit(of: self.served.stream) }

    func read() {
      self.served.stream.openFullWindow()
      self.served.takesMessages = true
      self.served.streamChanged()
    }
  }

  private let pair: ConnectionPair
  private let pauseBudget = ReceiveBudget(limit: 64 << 20)

  init() throws {
    self.pair = try ConnectionPair(budget: 4 << 20, hasStartWindows: true)
    self.pair.takesMessages = false
  }

  /// Begins a call whose handler has taken the first message, which has 5 bytes.
  private func begin() -> Upload {
    let call = self.pair.call([[]], isEnding: false)
    self.pair.move()
    let served = self.pair.served[self.pair.served.count - 1]
    #expect(served.stream.popMessage() == [])
    return Upload(call: call, served: served)
  }

  private func pause(_ count: Int) -> [Upload] {
    (0..<count).map { _ in
      let upload = self.begin()
      upload.served.stream.pauseReceiving(within: self.pauseBudget)
      return upload
    }
  }

  @Test("Paused requests keep their start window, and the server sends no frame for them")
  func noCreditIsTakenBack() {
    let writeCount = self.pair.writeCounts.server
    let uploads = self.pause(60)
    self.pair.move()
    #expect(uploads.allSatisfy { $0.credit == Self.start - 5 })
    for upload in uploads { upload.send(1 << 20) }
    self.pair.move()
    #expect(uploads.allSatisfy { $0.call.unsentByteCount == (1 << 20) - (Self.start - 5) && $0.credit == 0 })
    #expect(uploads.allSatisfy { $0.served.stream.refusal == nil })
    // The only frames concern the connection: its window, and its round trip.
    #expect(self.pair.writeCounts.server <= writeCount + 2)
    for upload in uploads { upload.read() }
    self.pair.move()
    #expect(uploads.allSatisfy { $0.served.messages.count == 32 && $0.call.isOpen })
    #expect(self.pair.budget.charge(self.pair.budget.limit) && self.pauseBudget.charge(self.pauseBudget.limit))
  }

  @Test("A request gets the full window when it is admitted, or when its handler asks for the second message")
  func fullWindow() {
    _ = self.pause(20)
    let (admitted, read) = (self.begin(), self.begin())
    #expect(admitted.credit == Self.start - 5 && read.credit == Self.start - 5)
    admitted.served.stream.openFullWindow()
    #expect(read.served.stream.popMessage() == nil)
    self.pair.move()
    #expect(admitted.credit == Self.window && read.credit == Self.window)
  }

  @Test("A request that fits into the start window arrives without a frame from the server")
  func smallRequest() {
    let writeCount = self.pair.writeCounts.server
    let call = self.pair.call([], isEnding: false)
    self.pair.move()
    call.send([UInt8](repeating: 1, count: 250 << 10))
    self.pair.move()
    call.sendEnd()
    self.pair.move()
    #expect(self.pair.served[0].stream.hasReceivedAll && self.pair.writeCounts.server == writeCount)
  }

  @Test(
    "A first message of any size arrives after one update of the window, and so does a late end",
    arguments: [(256 << 10) - 5, (256 << 10) - 4, 3 << 20])
  func largeRequest(byteCount: Int) {
    let writeCount = self.pair.writeCounts.server
    let call = self.pair.call([[UInt8](repeating: 1, count: byteCount)], isEnding: false)
    self.pair.move()
    #expect(self.pair.writeCounts.server == writeCount + 1)
    call.sendEnd()
    self.pair.move()
    #expect(self.pair.served[0].stream.hasReceivedAll)
    #expect(self.pair.served[0].stream.popMessage()?.count == byteCount)
  }

  @Test("After a large first message, the rest of the request waits")
  func firstMessage() {
    let call = self.pair.call([[UInt8](repeating: 1, count: 2 << 20), Self.piece])
    self.pair.move()
    #expect(self.pair.served.last?.stream.popMessage()?.count == 2 << 20)
    self.pair.move()
    #expect(call.unsentByteCount == 16 << 10)
  }

  @Test("Paused bytes beyond their own budget count for the connection, and a reset returns both")
  func fullBudget() {
    #expect(self.pauseBudget.charge(self.pauseBudget.limit - (128 << 10)))
    let uploads = self.pause(2)
    for upload in uploads {
      upload.send(128 << 10)
      self.pair.move()
    }
    #expect(uploads.allSatisfy { $0.served.stream.phase == .paused && $0.served.stream.refusal == nil })
    #expect(self.pair.budget.charge(self.pair.budget.limit - (128 << 10)) && !self.pair.budget.charge(1))
    for upload in uploads { upload.call.reset(.cancelled) }
    self.pair.move()
    #expect(self.pauseBudget.charge(128 << 10) && !self.pauseBudget.charge(1))
    #expect(self.pair.budget.charge((128 << 10) - 1) && !self.pair.budget.charge(1))
  }

  @Test("Large messages count as bulk data, also those of a paused request, and small ones do not")
  func bulkData() {
    let (running, paused) = (self.begin(), self.pause(1)[0])
    running.read()
    func isBulk(_ byteCount: Int, to upload: Upload) -> Bool {
      let former = running.served.stream.uploadArrivals.bulkCount
      upload.call.send([UInt8](repeating: 1, count: byteCount))
      self.pair.move()
      return running.served.stream.uploadArrivals.bulkCount > former
    }
    for upload in [running, paused] {
      #expect((0..<20).allSatisfy { _ in !isBulk(4 << 10, to: upload) })
      #expect(isBulk(100 << 10, to: upload))
    }
  }

  @Test("200 requests complete one after the other, beside stalled ones")
  func many() {
    let uploads = self.pause(220)
    self.pair.move()
    for upload in uploads { upload.send(256 << 10) }
    self.pair.move()
    for upload in uploads.dropFirst(20) {
      #expect(upload.served.stream.phase == .paused)
      upload.call.sendEnd()
      upload.read()
      self.pair.move()
      #expect(upload.served.messages.count == 8 && upload.served.stream.hasReceivedAll)
      upload.served.messages = []
      upload.served.answer()
    }
    self.pair.move()
    #expect(uploads.count { $0.call.finalStatus?.status.code == .ok } == 200)
    #expect(uploads.prefix(20).allSatisfy { $0.call.isOpen })
  }
}
