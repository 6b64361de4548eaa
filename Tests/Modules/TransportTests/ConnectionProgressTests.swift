// SPDX-License-Identifier: Apache-2.0

import Testing
import Transport

@Suite("Timeouts that pause while data moves")
struct ConnectionProgressTests {
  private let start = AwakeInstant.now
  private var transferProgress = ConnectionProgress()

  private func limit() -> StallTimeout {
    StallTimeout(until: self.start + .seconds(30), from: self.start, self.transferProgress)
  }

  @Test("Time counts only while no data moves")
  mutating func moving() {
    self.transferProgress.update(1 << 20, at: self.start)
    var limit = self.limit()
    #expect(limit.hasExpired(self.start + .seconds(29), self.transferProgress) == false)
    for second in stride(from: 25, through: 200, by: 25) {
      self.transferProgress.update(UInt64(4 + second) << 18, at: self.start + .seconds(second))
      #expect(limit.hasExpired(self.start + .seconds(second + 29), self.transferProgress) == false)
    }
    #expect(limit.hasExpired(self.start + .seconds(230), self.transferProgress) == true)
  }

  @Test("Time counts if only keepalive messages move")
  mutating func questions() {
    var limit = self.limit()
    for second in 1...20 { self.transferProgress.update(UInt64(second * 100), at: self.start + .seconds(second)) }
    #expect(limit.hasExpired(self.start + .seconds(30), self.transferProgress) == true)
    // Many small messages count as movement.
    limit = self.limit()
    for second in 21...29 { self.transferProgress.update(UInt64(second * 2_000), at: self.start + .seconds(second)) }
    #expect(limit.hasExpired(self.start + .seconds(30), self.transferProgress) == false)
  }

  @Test("Time counts again once more data has moved than could precede the operation")
  mutating func others() {
    var limit = self.limit()
    self.transferProgress.update(StallTimeout.queuedAheadByteCountMax / 2, at: self.start + .seconds(29))
    #expect(limit.hasExpired(self.start + .seconds(30), self.transferProgress) == false)
    self.transferProgress.update(StallTimeout.queuedAheadByteCountMax, at: self.start + .seconds(58))
    #expect(limit.hasExpired(self.start + .seconds(59), self.transferProgress) == true)
  }

  @Test("After a reconnection, movement is measured on the new connection")
  mutating func replaced() {
    self.transferProgress.update(1 << 30, at: self.start)
    var limit = self.limit()
    self.transferProgress = ConnectionProgress()
    self.transferProgress.update(1 << 20, at: self.start + .seconds(20))
    #expect(limit.hasExpired(self.start + .seconds(30), self.transferProgress) == false)
    #expect(limit.hasExpired(self.start + .seconds(50), self.transferProgress) == true)
  }
}
