// SPDX-License-Identifier: Apache-2.0

import Foundation
import Sectors
import TestSupport
import Testing

@testable import Node

@Suite("The record of verifications")
struct ScrubProgressTests {
  private static func record(_ change: (inout ScrubProgress) -> Void = { _ in }) -> ScrubProgress {
    var record = ScrubProgress(member: 7)
    record.lastNumber = 3
    record.rate = 1 << 20
    record.last = ScrubPass(number: 2, start: 1_800_000_000, expectedByteCount: 10)
    record.last?.end = 1_800_000_060
    record.running = ScrubPass(number: 3, start: 1_800_000_100, expectedByteCount: 10)
    change(&record)
    return record
  }

  @Test("Numbers that a process cannot count on from count as a damaged file, so that it starts nevertheless")
  func impossibleNumbers() throws {
    let scratch = try Scratch()
    func read(_ record: ScrubProgress) throws -> ScrubProgress {
      let path = "\(scratch.path)/scrub.json"
      try record.write(path)
      return ScrubProgress.read(path, member: 7)
    }
    #expect(try read(Self.record()) == Self.record())
    let changes: [(inout ScrubProgress) -> Void] = [
      { $0.lastNumber = .max }, { $0.rate = 0 }, { $0.last?.end = .min }, { $0.running?.verifiedByteCount = .max },
      { $0.running?.foundCount = .max }, { $0.last?.healedCount = .max },
    ]
    for change in changes { #expect(try read(Self.record(change)) == ScrubProgress(member: 7)) }
  }

  @Test("After a clock was ahead, the next pass begins one interval later, although the process restarts meanwhile")
  func clockAhead() {
    var record = Self.record { $0.running = nil }
    let week = Duration.seconds(604_800)
    func timeToNextPassAfterStart(at now: Int64) -> Duration? {
      record.clampLastPassEnd(now: now)
      return record.timeToNextPass(every: week, now: now)
    }
    #expect(timeToNextPassAfterStart(at: 1_800_000_060 + 600_000) == .seconds(4_800))
    #expect(timeToNextPassAfterStart(at: 1_800_000_060 + 700_000) == .seconds(-95_200))
    #expect(timeToNextPassAfterStart(at: 1_700_000_000) == week)
    #expect(timeToNextPassAfterStart(at: 1_700_000_000 + 600_000) == .seconds(4_800))
    #expect(Self.record().timeToNextPass(every: week, now: 1_800_000_060) == nil)
  }
}
