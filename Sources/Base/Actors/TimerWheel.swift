// SPDX-License-Identifier: Apache-2.0

/// An action at a certain time. An entry can be in one wheel only.
@usableFromInline package class TimerEntry: @unchecked Sendable {
  // Unchecked: only the wheel accesses the fields, always under its driver's lock.
  fileprivate var dueTick: Int64 = 0
  fileprivate var next: TimerEntry?
  fileprivate unowned(unsafe) var previous: TimerEntry?
  fileprivate var isArmed = false

  @usableFromInline package init() {}

  /// Called once when the time has come, outside of all locks, on the timers' own task.
  func fire() {}
}

/// A hashed timer wheel: arming and disarming take the same time for any number of timers. It uses no clock of its own.
///
/// Each slot has the timers of certain ticks. A timer further away than one round waits in its slot for its round.
package struct TimerWheel {
  /// The length of a tick. Timers fire at most one tick late, plus the delay of the scheduler, and never early.
  package static let tickNanoseconds: Int64 = 4_000_000
  private static let slotCount: Int64 = 1_024

  private var slots: [TimerEntry?] = Array(repeating: nil, count: Int(Self.slotCount))
  /// All timers up to and including this tick have fired.
  private var currentTick: Int64
  package private(set) var count = 0
  /// No timer has an earlier tick.
  private var earliestPossibleTick = Int64.max

  package init(now: ActorTime) { self.currentTick = now.elapsedNanoseconds / Self.tickNanoseconds }

  /// Rounds up, so that no timer fires early.
  private static func tick(of time: ActorTime) -> Int64 {
    let (whole, rest) = time.elapsedNanoseconds.quotientAndRemainder(dividingBy: self.tickNanoseconds)
    return rest > 0 ? whole + 1 : whole
  }

  private static func slot(of tick: Int64) -> Int { Int((tick % self.slotCount + self.slotCount) % self.slotCount) }

  /// The time of the next call to `advance`. nil without timers.
  package var nextAdvanceTime: ActorTime? {
    guard self.count > 0 else { return nil }
    return ActorTime(nanoseconds: min(self.earliestPossibleTick, .max / Self.tickNanoseconds) * Self.tickNanoseconds)
  }

  /// Does nothing if the entry is armed already.
  package mutating func arm(_ entry: TimerEntry, at time: ActorTime) {
    guard !entry.isArmed else { return }
    // An entry that is already due fires with the next tick.
    entry.dueTick = max(Self.tick(of: time), self.currentTick + 1)
    entry.isArmed = true
    let slot = Self.slot(of: entry.dueTick)
    entry.previous = nil
    entry.next = self.slots[slot]
    entry.next?.previous = entry
    self.slots[slot] = entry
    self.count += 1
    self.earliestPossibleTick = min(self.earliestPossibleTick, entry.dueTick)
  }

  /// Does nothing if the entry is not armed.
  package mutating func disarm(_ entry: TimerEntry) {
    guard entry.isArmed else { return }
    entry.isArmed = false
    let next = entry.next
    entry.next = nil
    next?.previous = entry.previous
    if let previous = entry.previous {
      previous.next = next
      entry.previous = nil
    } else {
      self.slots[Self.slot(of: entry.dueTick)] = next
    }
    self.count -= 1
  }

  /// Removes and returns all entries that are due, in the order of their ticks.
  package mutating func advance(to now: ActorTime) -> [TimerEntry] {
    let target = now.elapsedNanoseconds / Self.tickNanoseconds
    guard target > self.currentTick else { return [] }
    var due: [TimerEntry] = []
    if self.count > 0, self.earliestPossibleTick <= target {
      // Visit each slot at most once, even after a long pause.
      let first = max(self.currentTick + 1, min(self.earliestPossibleTick, target))
      for tick in first...min(target, first + Self.slotCount - 1) {
        var entry = self.slots[Self.slot(of: tick)]
        while let present = entry {
          entry = present.next
          guard present.dueTick <= target else { continue }
          self.disarm(present)
          due.append(present)
        }
      }
      due.sort { $0.dueTick < $1.dueTick }
    }
    self.currentTick = target
    self.updateEarliestPossibleTick()
    return due
  }

  /// Finds the next tick with a timer in its slot. If the timer is due in a later round, the slot is visited again.
  private mutating func updateEarliestPossibleTick() {
    self.earliestPossibleTick = .max
    guard self.count > 0 else { return }
    for tick in (self.currentTick + 1)...(self.currentTick + Self.slotCount)
    where self.slots[Self.slot(of: tick)] != nil {
      self.earliestPossibleTick = tick
      return
    }
  }
}
