// SPDX-License-Identifier: Apache-2.0

import Sectors
import Testing

@testable import Node

@Suite("The schedule of verifications")
struct ScrubScheduleTests {
  private static let size: Int = 10_000_000_000_000

  @Test("Ten terabytes are verified once a week, also by a process that is off at night", arguments: [24, 12])
  func weekly(hoursADay: Int64) {
    let schedule = ScrubSchedule()
    var pass = ScrubPass(number: 1, start: 0, expectedByteCount: UInt64(Self.size))
    var hour: Int64 = 0
    while pass.verifiedByteCount < Self.size {
      let rate = schedule.rate(of: pass, storeByteCount: Self.size, now: hour * 3_600)
      if hour % 24 < hoursADay { pass.verifiedByteCount += UInt64(rate * 3_600) }
      hour += 1
    }
    pass.end = hour * 3_600
    #expect((144...168).contains(hour))
    #expect(schedule.rest(after: pass) == .seconds((168 - hour) * 3_600))
  }

  @Test("The rate has bounds with any clock, and a configured rate is kept", arguments: [Int64.min, 0, .max])
  func bounds(start: Int64) {
    var pass = ScrubPass(number: 1, start: start, expectedByteCount: 0)
    #expect(ScrubSchedule().rate(of: pass, storeByteCount: 1 << 30, now: 0) == 8_388_608)
    #expect((19e6...155e6).contains(ScrubSchedule().rate(of: pass, storeByteCount: Self.size, now: 0)))
    let fixed = ScrubSchedule(rate: 2_000_000)
    #expect(fixed.rate(of: pass, storeByteCount: Self.size, now: 0) == 2e6)
    pass.end = 1_000
    #expect(fixed.rest(after: pass) == fixed.interval && ScrubSchedule().rest(after: pass) <= fixed.interval)
  }
}
