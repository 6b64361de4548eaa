// SPDX-License-Identifier: Apache-2.0

import Glibc
import Testing

@testable import SectorStore

@Suite("Threads for reads")
struct ReaderThreadsTests {
  @Test("Stopping them waits for jobs that still run, and for those in the queue")
  func stopWaits() {
    for _ in 0..<100 {
      let readers = ReaderThreads()
      #expect(readers.startThread() && readers.startThread())
      let endedCount = ConditionLock(0)
      for _ in 0..<3 {
        let isTaken = readers.add {
          // Ends only after `finishJobsAndStop` has begun, and refuses jobs.
          while readers.add({}) { sched_yield() }
          endedCount.withLock { $0 += 1 }
        }
        #expect(isTaken)
      }
      readers.finishJobsAndStop()
      #expect(endedCount.withLock { $0 } == 3)
    }
  }
}
