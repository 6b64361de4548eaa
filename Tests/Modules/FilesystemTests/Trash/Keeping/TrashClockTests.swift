// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Filesystem

@Suite("The clock of the trash")
struct TrashClockTests {
  private static let day: Int64 = 86_400
  private static let month = UInt32(30 * day)
  private static let start: Int64 = 1_800_000_000

  @Test("The trash clock follows the system clock while that is not changed")
  func steady() {
    var clock = TrashClock(now: Self.start)
    for hour in 1...(30 * 24) {
      // Times are rounded down to seconds, and checks are never exactly on time.
      clock.recordCheck(at: Self.start + Int64(hour) * 3_600 + Int64(hour % 2), elapsed: 3_600)
      let age = clock.age(removed: Self.start, keptSeconds: Self.month)
      #expect(age == Int64(hour) * 3_600 + Int64(hour % 2))
    }
    #expect(clock.unmeasuredGaps.count <= 1)
  }

  @Test("Time without checks counts, up to half of the retention time at once")
  func away() {
    var clock = TrashClock(now: Self.start)
    clock.recordCheck(at: Self.start + 10 * Self.day, elapsed: nil)
    #expect(clock.age(removed: Self.start, keptSeconds: Self.month) == 10 * Self.day)
    clock.recordCheck(at: Self.start + 100 * Self.day, elapsed: nil)
    #expect(clock.age(removed: Self.start, keptSeconds: Self.month) == 15 * Self.day)
    // Files removed since then have their real age.
    clock.recordCheck(at: Self.start + 101 * Self.day, elapsed: Self.day)
    #expect(clock.age(removed: Self.start + 100 * Self.day, keptSeconds: Self.month) == Self.day)
    #expect(clock.age(removed: Self.start, keptSeconds: Self.month) == 16 * Self.day)
  }

  @Test("Any clock change leaves files at least half of their retention time")
  func set() {
    let years = 10 * 365 * Self.day
    // A clock that is a year ahead or years behind for a while, then correct again.
    for error in [365 * Self.day, -years] {
      var clock = TrashClock(now: Self.start)
      clock.recordCheck(at: Self.start + error + 60, elapsed: 60)
      #expect(clock.age(removed: Self.start, keptSeconds: Self.month) <= 15 * Self.day)
      // Removed while the clock was wrong.
      let removed = Self.start + error + 60
      clock.recordCheck(at: Self.start + 120, elapsed: 60)
      for file in [Self.start, removed] {
        #expect(clock.age(removed: file, keptSeconds: Self.month) <= 15 * Self.day, "\(error)")
      }
      #expect(clock.isRemovalTimeTooFarAhead(removed: removed, keptSeconds: Self.month) == (error > 0))
      // The retention time does not become longer than that.
      clock.recordCheck(at: Self.start + 120 + 30 * Self.day, elapsed: 30 * Self.day)
      #expect(clock.age(removed: Self.start, keptSeconds: Self.month) >= 30 * Self.day)
    }
  }

  @Test("The clock's record has few gaps and can be stored")
  func record() {
    var clock = TrashClock(now: Self.start)
    var now = Self.start
    for length in (1...100).reversed() {
      now += Int64(length) * 1_000
      clock.recordCheck(at: now, elapsed: nil)
    }
    #expect(
      clock.unmeasuredGaps.count == TrashClock.unmeasuredGapCountMax && clock.unmeasuredGaps.first?.length == 100_000)
    var record = ClusterTrashRecord(clock: clock)
    (record.itemCount, record.byteCount) = (3, 4_096)
    #expect(ClusterTrashRecord(bytes: record.bytes) == record)
    #expect(ClusterTrashRecord(bytes: []) == nil && ClusterTrashRecord(bytes: record.bytes + [0]) == nil)
    for time in [-1, Int64.min, .max] {
      #expect(ClusterTrashRecord(bytes: ClusterTrashRecord(clock: .init(now: time)).bytes) == nil)
    }
    let gap = TrashClock.Gap(length: 1, end: .min)
    #expect(ClusterTrashRecord(bytes: ClusterTrashRecord(clock: .init(now: Self.start, gaps: [gap])).bytes) == nil)
    // Earlier releases read only tasks, and ignore this record.
    #expect(throws: FilesystemError.self) { try TaskRecord(id: ClusterTrashRecord.id, bytes: record.bytes) }
  }

  @Test("Checks are more frequent for short retention times, but never permanent")
  func schedule() {
    func pause(_ shortest: UInt32?, _ duration: Duration = .zero, isChanged: Bool = false) -> Duration {
      TrashSchedule.pause(shortest: shortest, duration: duration, isChanged: isChanged)
    }
    #expect(pause(nil) == .seconds(3_600) && pause(Self.month) == .seconds(3_600))
    #expect(pause(600) == .seconds(60) && pause(1) == .seconds(1))
    #expect(pause(Self.month, isChanged: true) == .seconds(1))
    #expect(pause(Self.month, .seconds(30), isChanged: true) == .seconds(600))
  }
}
