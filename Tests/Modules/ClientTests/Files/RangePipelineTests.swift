// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import BlocktreeClient

@Suite("Several reads in flight", .timeLimit(.minutes(5)))
struct RangePipelineTests {
  /// The depth after each of six rounds, in which the reads queue on one link. Times are milliseconds.
  private func depths(roundTrip: Int, perRead: Int, isAwaited: Bool = true) -> [Int] {
    var depth = PipelineDepth(1...16)
    return (0..<6).map { _ in
      let time = Duration.milliseconds(roundTrip + depth.count * perRead)
      for _ in 0..<depth.count { depth.recordRead(taking: time, wasAwaited: isAwaited) }
      return depth.count
    }
  }

  @Test("The depth doubles in each round trip, but only on a long and fast link with a waiting reader")
  func depth() {
    #expect(self.depths(roundTrip: 100, perRead: 1) == [1, 2, 4, 8, 16, 16])
    #expect(self.depths(roundTrip: 100, perRead: 1, isAwaited: false).max() == 1)
    #expect(self.depths(roundTrip: 1, perRead: 1).max() == 1)
    #expect(self.depths(roundTrip: 40, perRead: 4_000).max() == 1)
    #expect(self.depths(roundTrip: 40, perRead: 800).max() == 2)
  }

  @Test("Parts are requested ahead and come in order, and an error leaves no gap")
  func order() async throws {
    var pipeline = RangePipeline<Range<UInt64>>(5..<(2 << 20) + 7, depths: 2...2)
    var requestCount = 0
    func prepare(_ range: Range<UInt64>) -> RangePipeline<Range<UInt64>>.Fetch {
      requestCount += 1
      return { [requestCount] in
        if requestCount == 2 { throw TestError("for a test") }
        return range
      }
    }
    #expect(try await pipeline.next(prepare) == 5..<1 << 20)
    #expect(requestCount == 2)
    await #expect(throws: TestError.self) { try await pipeline.next(prepare) }
    var rest: [Range<UInt64>] = []
    while let part = try await pipeline.next(prepare) { rest.append(part) }
    #expect(rest.map(\.count) == [1 << 20, 7])
  }
}
