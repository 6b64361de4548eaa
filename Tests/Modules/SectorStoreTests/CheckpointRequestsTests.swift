// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import SectorStore

@Suite("Requests for checkpoints")
struct CheckpointRequestsTests {
  /// A queue whose thread is the test.
  private static func queue() -> ConditionLock<CheckpointRequests> {
    let queue = ConditionLock(CheckpointRequests())
    queue.withLock { $0.isThreadRunning = true }
    return queue
  }

  @Test("have another one follow when one has begun, which may lack the last changes")
  func duringCheckpoint() {
    let queue = Self.queue()
    SectorStore.requestCheckpoint(queue, waits: false)
    #expect(queue.withLock { $0.beginIfRequested() })
    SectorStore.requestCheckpoint(queue, waits: false)
    queue.withLock { $0.end(nil) }
    #expect(queue.withLock { $0.beginIfRequested() })
    queue.withLock { $0.end(nil) }
    #expect(queue.withLock { !$0.beginIfRequested() })
  }

  @Test("share one that has not begun")
  func beforeCheckpoint() {
    let queue = Self.queue()
    for _ in 0..<3 { SectorStore.requestCheckpoint(queue, waits: false) }
    #expect(queue.withLock { $0.beginIfRequested() })
    queue.withLock { $0.end(.noSpace) }
    #expect(queue.withLock { !$0.beginIfRequested() && $0.lastError == .noSpace })
  }

  @Test("fail if the store has failed since")
  func failedStore() throws {
    let store = try Bench().store
    defer { store.stopWithoutCheckpoint() }
    let failure = StoreError.failed("the disk is broken")
    store.fail(failure)
    SectorStore.requestCheckpoint(store.checkpoints, waits: true)
    #expect(store.status().checkpointError == failure)
  }
}
