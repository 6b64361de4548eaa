// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import NIOCore
import NIOEmbedded
import Testing

@testable import Transport

@Suite("Paused requests")
struct PausedRequestTests {
  private static let window = TransportLimits().streamWindowByteCount
  private static let small = TransportLimits.smallWindowByteCount
  /// 32 KiB with its prefix.
  private static let piece = [UInt8](repeating: 1, count: (32 << 10) - 5)

  private struct Upload {
    let call: HTTP2Stream
    let served: ConnectionPair.Served

    /// Sends 32 KiB in each message.
    func send(_ byteCount: Int) { for _ in 0..<byteCount >> 15 { self.call.send(PausedRequestTests.piece) } }

    var credit: Int { self.served.stream.connection.session.credit(of: self.served.stream) }

    func read() {
      self.served.stream.resumeReceiving()
      self.served.takesMessages = true
      self.served.streamChanged()
    }
  }

  private let pair: ConnectionPair
  private let pauseBudget = ReceiveBudget(limit: 32 << 20)

  init() throws {
    self.pair = try ConnectionPair(budget: 4 << 20)
    self.pair.takesMessages = false
    self.pair.allowsPauses = true
  }

  /// Begins a call whose handler has taken the first message, which has 5 bytes.
  private func begin() -> Upload {
    let call = self.pair.call([[]], isEnding: false)
    self.pair.move()
    let served = self.pair.served[self.pair.served.count - 1]
    #expect(served.stream.popMessage() == [])
    return Upload(call: call, served: served)
  }

  /// The client does not learn of the last pause before the next move.
  private func pause(_ count: Int) -> [Upload] {
    (0..<count).map { _ in
      let upload = self.begin()
      upload.served.stream.pauseReceiving(within: self.pauseBudget)
      return upload
    }
  }

  private func wait(seconds: Int64) {
    self.pair.server.embeddedEventLoop.advanceTime(by: .seconds(seconds))
    self.pair.move()
  }

  @Test("Eight paused requests send no frame, and the ninth lowers their windows")
  func threshold() {
    let writeCount = self.pair.writeCounts.server
    var uploads = self.pause(8)
    self.pair.move()
    #expect(self.pair.writeCounts.server == writeCount)
    uploads += self.pause(1)
    self.pair.move()
    for upload in uploads { upload.send(1 << 20) }
    self.pair.move()
    #expect(uploads.allSatisfy { $0.call.unsentByteCount == (1 << 20) - (Self.small - 5) })
  }

  @Test("Old and new requests that are not paused keep their whole window")
  func others() {
    let old = self.begin()
    #expect(old.served.stream.popMessage() == nil)
    _ = self.pause(9)
    let new = self.begin()
    #expect(new.credit == Self.small - 5)
    #expect(new.served.stream.popMessage() == nil)
    self.pair.allowsPauses = false
    let direct = self.begin()
    for upload in [old, new, direct] { upload.send(1 << 20) }
    self.pair.move()
    #expect([old, new, direct].allSatisfy { $0.call.unsentByteCount == 0 && $0.served.stream.refusal == nil })
  }

  @Test("A large first message arrives, and nothing after it")
  func firstMessage() {
    _ = self.pause(9)
    self.pair.move()
    let call = self.pair.call([[UInt8](repeating: 1, count: 2 << 20), Self.piece])
    self.pair.move()
    #expect(self.pair.served.last?.stream.popMessage()?.count == 2 << 20)
    self.pair.move()
    #expect(call.unsentByteCount == 32 << 10)
  }

  @Test("A burst that crosses the new setting is not refused, and continues from negative windows")
  func burst() {
    let uploads = self.pause(9)
    for upload in uploads { upload.send(2 << 20) }
    // The client sends all that it may before it reads the setting.
    self.pair.move()
    #expect(uploads.allSatisfy { $0.credit == Self.small - Self.window })
    for upload in uploads { upload.read() }
    self.pair.move()
    #expect(uploads.allSatisfy { $0.served.messages.count == 64 && $0.call.isOpen })
    #expect(self.pair.budget.charge(self.pair.budget.limit) && self.pauseBudget.charge(self.pauseBudget.limit))
  }

  @Test("A request resumes if paused requests hold too much, and a reset one returns its memory")
  func fullBudget() {
    #expect(self.pauseBudget.charge(self.pauseBudget.limit - (1 << 20)))
    let uploads = self.pause(2)
    for upload in uploads {
      upload.send(768 << 10)
      self.pair.move()
    }
    #expect(uploads.map(\.served.stream.phase) == [.paused, .reading])
    #expect(uploads.allSatisfy { $0.served.stream.refusal == nil })
    for upload in uploads { upload.call.reset(.cancelled) }
    self.pair.move()
    #expect(self.pauseBudget.charge(1 << 20) && !self.pauseBudget.charge(1))
  }

  @Test("The window is restored when few requests are left, and repeated changes add up to no more credit")
  func restoring() {
    let running = self.begin()
    running.read()
    for _ in 0..<3 {
      let uploads = self.pause(9)
      self.wait(seconds: 2)
      #expect(running.served.stream.connection.hasSmallWindows)
      for upload in uploads { upload.call.reset(.cancelled) }
      self.pair.move()
      #expect(running.served.stream.connection.hasSmallWindows)
      self.wait(seconds: 1)
      #expect(!running.served.stream.connection.hasSmallWindows)
      #expect(running.credit == 2 * Self.window - Self.small)
    }
    running.send(4 << 20)
    self.pair.move()
    #expect(running.served.messages.count == 128)
    #expect(running.credit <= Self.window)
    #expect(self.begin().credit == Self.window - 5)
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
