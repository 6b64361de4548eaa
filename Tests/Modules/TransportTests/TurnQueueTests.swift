// SPDX-License-Identifier: Apache-2.0

import NIOCore
import Testing
import Trust

@testable import Transport

@Suite("The order in which reads take turns")
struct TurnQueueTests {
  private static func time(_ milliseconds: Int64) -> NIODeadline {
    .uptimeNanoseconds(1_000_000_000) + .milliseconds(milliseconds)
  }

  private func queue(unstarted: Range<Int>) -> TurnQueue<Int> {
    var queue = TurnQueue<Int>()
    for read in unstarted { queue.add(read, of: nil, hasBegun: false) }
    return queue
  }

  private func take(_ count: Int, from queue: inout TurnQueue<Int>, at milliseconds: Int64 = 0) -> [Int] {
    (0..<count).compactMap { _ in queue.popNext(at: Self.time(milliseconds)) }
  }

  @Test("Principals alternate, and each one's reads start in order")
  func principals() throws {
    var queue = self.queue(unstarted: 0..<4)
    for read in [10, 11] { queue.add(read, of: try TreePath(parsing: "/ann"), hasBegun: false) }
    let order = self.take(9, from: &queue)
    #expect(order == [0, 10, 1, 11, 2, 3])
    #expect(queue.isEmpty)
  }

  @Test("Begun reads go first, but cannot keep a new read from starting")
  func begunReads() {
    var queue = self.queue(unstarted: 0..<2)
    for read in 100..<120 { queue.add(read, of: nil, hasBegun: true) }
    let order = self.take(22, from: &queue)
    #expect(order.firstIndex(of: 0) == 16)
    #expect(order.last == 1)
    #expect(order.filter { $0 >= 100 } == Array(100..<120))
  }

  @Test("For two seconds after an abandoned read, its principal's newest reads start, and each eighth is the oldest")
  func newestFirst() throws {
    var queue = self.queue(unstarted: 0..<20)
    let removed = queue.removeAbandoned(at: Self.time(0)) { $0 == 0 || $0 == 5 }
    let early = self.take(9, from: &queue, at: 1_999)
    let late = self.take(4, from: &queue, at: 2_000)
    #expect(removed == [0, 5])
    #expect(early == [19, 18, 17, 16, 15, 14, 13, 1, 12])
    #expect(late == [2, 3, 4, 6])
  }

  @Test("An abandoned read does not change the order of another principal")
  func otherPrincipal() throws {
    var queue = self.queue(unstarted: 0..<3)
    queue.add(10, of: try TreePath(parsing: "/ann"), hasBegun: false)
    _ = queue.removeAbandoned(at: Self.time(0)) { $0 == 10 }
    let order = self.take(3, from: &queue)
    #expect(order == [0, 1, 2])
    #expect(queue.isEmpty)
  }

  @Test("At ten times the capacity, most turns go to listings that are answered in time")
  func lastingOverload() {
    // A listing has nine steps of 20 ms, and expires after three seconds.
    var queue = TurnQueue<Int>()
    var stepCounts: [Int] = []
    var answered = 0
    for now in stride(from: Int64(0), to: 36_000, by: 20) {
      while Int64(stepCounts.count) * 18 <= now {
        queue.add(stepCounts.count, of: nil, hasBegun: false)
        stepCounts.append(0)
      }
      _ = queue.removeAbandoned(at: Self.time(now)) { Int64($0) * 18 + 3_000 <= now }
      guard let read = queue.popNext(at: Self.time(now)) else { continue }
      stepCounts[read] += 1
      if stepCounts[read] == 9 { answered += 1 } else { queue.add(read, of: nil, hasBegun: true) }
    }
    #expect(answered >= 180, "of at most 200")
  }
}
