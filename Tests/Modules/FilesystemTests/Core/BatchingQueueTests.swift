// SPDX-License-Identifier: Apache-2.0

import TestDomains
import TestSupport
import Testing

@testable import Filesystem

@Suite("Batches of requests")
struct BatchingQueueTests {
  @Test("Users alternate, each in her own order, and heavy requests make small batches")
  func turns() async throws {
    let queue = BatchingQueue<String, [String]>(batchCountMax: 4)
    let tasks = try await queue.runExclusively {
      var tasks: [Task<[String], Never>] = []
      for name in ["b1", "b2", "b3", "b4", "a1", "a2"] {
        let (user, weight) = name.hasPrefix("a") ? (path("/ann"), 1) : (path("/bob"), 2)
        tasks.append(Task { await queue.submit(name, of: user, weight: weight) { batch in batch.map { _ in batch } } })
        try await eventually("the request waits") { [count = tasks.count] in queue.waitingCount == count }
      }
      return tasks
    }
    var batches: [[String]] = []
    for task in tasks { batches.append(await task.value) }
    #expect(batches == [["b1", "a1"], ["b2", "a2"], ["b3", "b4"], ["b3", "b4"], ["b1", "a1"], ["b2", "a2"]])
  }
}
