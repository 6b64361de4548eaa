// SPDX-License-Identifier: Apache-2.0

private import struct Synchronization.Atomic

/// Counts the calls that programs have yet to answer, so that an orderly stop can wait for them.
///
/// A program moves to another node only when this one has ended. So new calls are still accepted while earlier ones
/// run, for up to half of the grace period. Refusing them at once would make the service absent for all that time.
final class RunningCalls: Sendable {
  enum Ticket: Sendable { case beforeStop, duringStop }

  private static let pollInterval: Duration = .milliseconds(10)

  private let earlyCount: Atomic<Int> = Atomic(0)
  private let lateCount: Atomic<Int> = Atomic(0)
  private let isStopping: Atomic<Bool> = Atomic(false)
  private let isRefusing: Atomic<Bool> = Atomic(false)

  var refusesNewOnes: Bool { self.isRefusing.load(ordering: .relaxed) }

  func begin() -> Ticket {
    let ticket: Ticket = self.isStopping.load(ordering: .relaxed) ? .duringStop : .beforeStop
    self.add(1, ticket)
    return ticket
  }

  func end(_ ticket: Ticket) { self.add(-1, ticket) }

  func drain(within gracePeriod: Duration) async {
    let start: ContinuousClock.Instant = .now
    self.isStopping.store(true, ordering: .relaxed)
    await Self.wait(until: start + gracePeriod / 2) { self.earlyCount.load(ordering: .relaxed) }
    self.isRefusing.store(true, ordering: .relaxed)
    await Self.wait(until: start + gracePeriod) {
      self.earlyCount.load(ordering: .relaxed) + self.lateCount.load(ordering: .relaxed)
    }
  }

  private func add(_ count: Int, _ ticket: Ticket) {
    switch ticket {
    case .beforeStop: self.earlyCount.add(count, ordering: .relaxed)
    case .duringStop: self.lateCount.add(count, ordering: .relaxed)
    }
  }

  private static func wait(until deadline: ContinuousClock.Instant, forNoneOf count: () -> Int) async {
    while count() > 0, .now < deadline, (try? await Task.sleep(for: self.pollInterval)) != nil {}
  }
}
