// SPDX-License-Identifier: Apache-2.0

import Synchronization
import Testing

@testable import Sectors

@Suite("The idle timer of backups and snapshots")
struct StalledClientDetectorTests {
  @Test("It runs only while we wait for the peer")
  func onlyWhileWaiting() async throws {
    let watch = StalledClientDetector()
    let isWaiting = Mutex(false)
    let timer = Task { @Sendable in
      try await watch.waitUntilIdle(.milliseconds(5))
      return isWaiting.withLock { $0 }
    }
    try await Task.sleep(for: .milliseconds(100))
    isWaiting.withLock { $0 = true }
    let endedWhileWaiting = try await watch.waiting { try await timer.value }
    #expect(endedWhileWaiting)
  }
}
