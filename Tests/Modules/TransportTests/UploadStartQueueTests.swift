// SPDX-License-Identifier: Apache-2.0

import Testing
import Trust

@testable import Transport

/// Uploads below 1,000 share one connection.
extension Int: QueuedUpload {
  var connection: Int { self / 1_000 }
}

@Suite("Uploads start in turns")
struct UploadStartQueueTests {
  private let start = ContinuousClock.now
  private let ann: TreePath
  private let bob: TreePath
  /// Ann's uploads 0 to 15 have the slots, and 16 to 39 wait.
  private var queue = UploadStartQueue<Int>()

  init() throws {
    (self.ann, self.bob) = (try TreePath(parsing: "/ann"), try TreePath(parsing: "/bob"))
    for upload in 0..<40 { self.queue.add(upload, of: self.ann) }
    self.expectStarts(Array(0..<16))
  }

  private mutating func expectStarts(
    _ expected: [Int], after milliseconds: Int = 0, received: [Int: UploadArrivals] = [:],
    sourceLocation: SourceLocation = #_sourceLocation
  ) {
    self.queue.check(received, at: self.start + .milliseconds(milliseconds))
    let starts = self.queue.takeStarts(at: self.start + .milliseconds(milliseconds))
    #expect(starts == expected, sourceLocation: sourceLocation)
  }

  @Test("An upload that ends passes its slot to the oldest one that still waits")
  mutating func order() {
    self.queue.remove(16)
    self.queue.noteStart(17, after: UploadArrivals())
    self.queue.noteStart(0, after: UploadArrivals())
    self.expectStarts([])
    self.queue.remove(3)
    self.expectStarts([18])
    #expect(self.queue.waitingCount == 21)
  }

  @Test("A principal without a slot starts at once, and then principals take turns")
  mutating func fairness() {
    for upload in 100..<104 { self.queue.add(upload, of: self.bob) }
    self.expectStarts([100])
    for upload in 0..<5 { self.queue.remove(upload) }
    self.expectStarts([16, 101, 17, 102])
  }

  @Test("A slot expires after 250 ms without the client's data, and otherwise after five seconds")
  mutating func expiry() {
    for upload in 0..<2 { self.queue.note(upload, isIdle: true) }
    self.queue.note(1, isIdle: false)
    self.expectStarts([], after: 249)
    self.expectStarts([16], after: 250)
    self.queue.remove(0)
    self.expectStarts([], after: 4_999)
    self.expectStarts(Array(17..<32), after: 5_000)
  }

  @Test("No more uploads start while the client sends bulk data, however slowly")
  mutating func slowClient() {
    for upload in 0..<16 { self.queue.note(upload, isIdle: true) }
    for step in 1...8 {
      self.expectStarts([], after: 250 * step, received: [0: UploadArrivals(byteCount: step, bulkCount: step)])
    }
    self.expectStarts(Array(16..<32), after: 2_250, received: [0: UploadArrivals(byteCount: 8, bulkCount: 8)])
    // The slot of a slow upload counts again when much data arrives, but the other slow ones do not.
    self.queue.remove(16)
    self.expectStarts([], after: 2_500, received: [1: UploadArrivals(byteCount: 64 << 10)])
    self.queue.remove(17)
    self.expectStarts([32], after: 2_750, received: [1: UploadArrivals(byteCount: 128 << 10)])
  }

  @Test("Another connection waits for a backlog, but not for a client that is slow to send bulk data")
  mutating func otherConnection() {
    for upload in [1_000, 1_001] + stride(from: 2_000, to: 40_000, by: 1_000) { self.queue.add(upload, of: self.ann) }
    self.expectStarts([])
    for upload in 0..<16 { self.queue.note(upload, isIdle: true) }
    for step in 0..<3 {
      let expected = step == 2 ? [] : (1...8).map { 1_000 * ($0 + 8 * step) }
      self.expectStarts(expected, after: 250, received: [0: UploadArrivals(bulkCount: step + 1)])
      for upload in expected { self.queue.note(upload, isIdle: true) }
    }
  }

  @Test("Streams that send a little all the time give up their slots, unless the server is behind")
  mutating func trickle() {
    for upload in 0..<16 {
      self.queue.noteStart(upload, after: UploadArrivals(byteCount: 200_000, bulkCount: 5))
      self.queue.note(upload, isIdle: upload > 0)
    }
    let received = (0..<16).map { ($0, UploadArrivals(byteCount: 210_000, bulkCount: 5)) }
    self.expectStarts(Array(16..<31), after: 250, received: Dictionary(uniqueKeysWithValues: received))
    self.queue.note(1, isIdle: false)
    self.queue.remove(16)
    self.expectStarts([], after: 260)
  }

  @Test("Uploads that need no credit yet get at most half of the slots, and overtake no waiting upload")
  mutating func earlyStarts() {
    for upload in 0..<16 { self.queue.remove(upload) }
    let overtakes = self.queue.startEarly(100, of: self.bob, at: self.start)
    #expect(!overtakes)
    for upload in 16..<40 { self.queue.remove(upload) }
    let started = (100..<120).filter { self.queue.startEarly($0, of: self.ann, at: self.start) }
    #expect(started == Array(100..<108))
    for upload in 0..<10 { self.queue.add(upload, of: self.ann) }
    self.expectStarts(Array(0..<8))
  }
}
