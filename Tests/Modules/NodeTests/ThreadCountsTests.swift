// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Node

@Suite("The default numbers of threads")
struct ThreadCountsTests {
  @Test(
    "A node has an event loop for every second core, from one to four",
    arguments: [(1, 1, 2), (2, 1, 2), (3, 1, 3), (4, 2, 4), (8, 4, 8), (64, 4, 16)])
  func followsProcessors(processors: Int, loops: Int, workers: Int) {
    // The cores can be limited by the affinity or by the control group, and the affinity can be unknown.
    for (affinity, limit) in [(processors, processors), (processors, 384), (384, processors), (0, processors)] {
      let counts = ThreadCounts(processors: affinity, limit: limit)
      #expect(counts.eventLoops == loops)
      #expect(counts.workers == workers)
    }
  }
}
