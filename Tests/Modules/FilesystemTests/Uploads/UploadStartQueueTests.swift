// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import SwiftProtobuf
import Testing
import Trust

@testable import Filesystem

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
    _ expected: [Int], after milliseconds: Int = 0, received: [Int: Int] = [:],
    sourceLocation: SourceLocation = #_sourceLocation
  ) {
    self.queue.noteReceived(received, at: self.start + .milliseconds(milliseconds))
    let starts = self.queue.takeStarts(at: self.start + .milliseconds(milliseconds))
    #expect(starts == expected, sourceLocation: sourceLocation)
  }

  @Test("An upload that ends passes its slot to the oldest one that still waits")
  mutating func order() {
    self.queue.remove(16)
    self.queue.stopWaiting(17)
    self.queue.stopWaiting(0)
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

  @Test("No more uploads start while the client sends data for any of them")
  mutating func slowClient() {
    for upload in 0..<16 { self.queue.note(upload, isIdle: true) }
    for step in 1...10 { self.expectStarts([], after: 200 * step, received: [0: step]) }
    self.expectStarts(Array(16..<32), after: 2_250, received: [0: 10])
    // The slot of a stalled upload counts again when its data arrives, but the other stalled ones do not.
    self.queue.remove(16)
    self.expectStarts([], after: 2_300, received: [1: 1])
    self.queue.remove(17)
    self.expectStarts([32], after: 2_300)
  }

  @Test("Complete writes, resumed uploads and writes in place take no turn")
  func exemptions() {
    #expect(Blocktree_V1_WriteRequest.with { $0.header.writeMode = .replace }.beginsLongUpload)
    #expect(Blocktree_V1_UploadRequest.with { $0.header.writeMode = .create }.beginsLongUpload)
    #expect(
      !Blocktree_V1_WriteRequest.with { ($0.header.writeMode, $0.totalByteCount) = (.replace, 0) }.beginsLongUpload)
    #expect(!Blocktree_V1_WriteRequest.with { $0.header.writeMode = .atOffset }.beginsLongUpload)
    let resumed = Blocktree_V1_UploadRequest.with { ($0.header.writeMode, $0.resumeToken) = (.create, Data([1])) }
    #expect(!resumed.beginsLongUpload)
  }
}
