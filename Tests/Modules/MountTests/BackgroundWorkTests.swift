// SPDX-License-Identifier: Apache-2.0

import Mount
import Synchronization
import TestSupport
import Testing

@Suite("Background work", .timeLimit(.minutes(15)))
struct BackgroundWorkTests {
  @Test("Finishing waits for all work, including work started by other work")
  func chain() async throws {
    let backgroundWork = BackgroundWork()
    let doneCount = Mutex(0)
    @Sendable func start(_ left: Int) {
      backgroundWork.start {
        if left > 0 { start(left - 1) }
        await Task.yield()
        doneCount.withLock { $0 += 1 }
      }
    }
    start(9)
    backgroundWork.endRunWhenIdle()
    await backgroundWork.run()
    #expect(doneCount.withLock { $0 } == 10)
  }

  @Test("Finishing returns at once if there is no work")
  func none() async {
    let backgroundWork = BackgroundWork()
    backgroundWork.endRunWhenIdle()
    await backgroundWork.run()
  }
}
