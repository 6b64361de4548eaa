// SPDX-License-Identifier: Apache-2.0

import NIOCore
import NIOEmbedded
import Testing

@testable import Transport

@Suite("Messages waiting to be written to a stream")
struct OutboxTests {
  /// The batches that are written for the messages that `body` adds.
  private static func batches(_ outbox: Outbox<Int>, _ body: () -> Void) -> [[Int]] {
    let eventLoop = EmbeddedEventLoop()
    let port = StreamPort(TestPipe(), on: eventLoop)
    var batches: [[Int]] = []
    outbox.connect(to: port) { batches.append($0) }
    body()
    eventLoop.run()
    outbox.close()
    return batches
  }

  @Test(
    "Few messages are written together, many in quarters, and never more than a batch allows",
    arguments: [(3, [3]), (10, [4, 4, 2]), (24, [6, 6, 6, 6]), (50, [10, 10, 10, 10, 10])])
  func crowds(waitingCount: Int, counts: [Int]) {
    let outbox = Outbox<Int>(countMax: .max, batchCountMax: 4, crowdedCountMax: 10)
    let batches = Self.batches(outbox) {
      for number in 0..<waitingCount { outbox.putIgnoringLimits(number, byteCount: 1) }
    }
    #expect(batches.map(\.count) == counts)
    #expect(batches.flatMap(\.self) == Array(0..<waitingCount))
  }

  @Test("A group of messages is accepted completely or not at all")
  func together() {
    let outbox = Outbox<Int>(countMax: 4, byteCountMax: 8)
    let batches = Self.batches(outbox) {
      #expect(outbox.tryPut([1, 2, 3]) { _ in 1 })
      #expect(!outbox.tryPut([4, 5]) { _ in 1 })
      #expect(!outbox.tryPut([5]) { _ in 6 })
      #expect(outbox.tryPut([6]) { _ in 5 })
    }
    #expect(batches == [[1, 2, 3, 6]])
    #expect(!outbox.tryPut([7]) { _ in 1 })
  }
}
