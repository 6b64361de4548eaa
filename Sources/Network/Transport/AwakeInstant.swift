// SPDX-License-Identifier: Apache-2.0

private import Support

/// An instant of a clock that stops while this program does not run, because the machine sleeps or the program was
/// stopped.
///
/// Timeouts use it. After a night of sleep, a request has as much time left as before, which it may need to detect that
/// its connection is dead, and to retry.
///
/// The system does not tell a program that it was stopped. So a task must check the time repeatedly, see
/// ``detectSuspensions(for:_:)``. Without such a task, this clock runs like any other.
@usableFromInline
package struct AwakeInstant: InstantProtocol {
  @usableFromInline package typealias Duration = Swift.Duration

  fileprivate var sinceOrigin: Duration

  @usableFromInline
  package static func < (one: AwakeInstant, other: AwakeInstant) -> Bool { one.sinceOrigin < other.sinceOrigin }

  @usableFromInline
  package func advanced(by duration: Duration) -> AwakeInstant {
    AwakeInstant(sinceOrigin: self.sinceOrigin + duration)
  }

  @usableFromInline
  package func duration(to other: AwakeInstant) -> Duration { other.sinceOrigin - self.sinceOrigin }

  @usableFromInline
  package static func + (moment: AwakeInstant, duration: Duration) -> AwakeInstant { moment.advanced(by: duration) }

  @usableFromInline
  package static func - (end: AwakeInstant, start: AwakeInstant) -> Duration { start.duration(to: end) }

  // MARK: The present

  private static let origin = ContinuousClock.now
  private static let suspensionDetector = Mutex(SuspensionDetector())

  @usableFromInline
  package static var now: AwakeInstant {
    AwakeInstant(sinceOrigin: self.suspensionDetector.withLock { $0.awakeTime(at: ContinuousClock.now - self.origin) })
  }

  /// The total time for which the program has not run since it began, as far as it was detected.
  package static var suspendedTimeSinceStart: Duration {
    self.suspensionDetector.withLock { standstills in
      let time = ContinuousClock.now - self.origin
      return time - standstills.awakeTime(at: time)
    }
  }

  /// Checks the time repeatedly, until the task is cancelled.
  ///
  /// - Parameter hasWoken: called shortly after the program continues, if it had not run for at least the given time.
  package static func detectSuspensions(for minDuration: Duration, _ hasWoken: @escaping @Sendable () async -> Void)
    async
  {
    self.updateDetector { $0.addWatcher(at: $1) }
    defer { self.updateDetector { $0.removeWatcher(at: $1) } }
    var known = self.suspendedTimeSinceStart
    await withDiscardingTaskGroup { group in
      while (try? await Task.sleep(for: SuspensionDetector.checkInterval)) != nil {
        self.updateDetector { $0.recordCheck(at: $1) }
        let standstill = self.suspendedTimeSinceStart
        if standstill - known >= minDuration { group.addTask { await hasWoken() } }
        known = standstill
      }
    }
  }

  private static func updateDetector(_ body: (inout SuspensionDetector, Duration) -> Void) {
    self.suspensionDetector.withLock { body(&$0, ContinuousClock.now - self.origin) }
  }
}

/// Detects how long a program has not run, from gaps between its checks of a clock that never stops. It has no clock of
/// its own: all times are relative to one fixed instant.
package struct SuspensionDetector: Sendable {
  package static let checkInterval = Duration.milliseconds(500)
  /// A longer gap between two checks means that the program was suspended. A running program is late only on an
  /// overloaded machine, where its timeouts are extended, too.
  package static let suspensionThreshold = Duration.seconds(2)

  private var watcherCount = 0
  /// Nil while no task checks the time.
  private var lastCheck: Duration?
  private var suspendedTime = Duration.zero

  package init() {}

  /// Returns the time of a clock that stops with the program. Never goes back.
  package func awakeTime(at time: Duration) -> Duration {
    // From a suspension until the check that detects it, the time is capped, so that it does not jump ahead.
    min(time, self.lastCheck.map { $0 + Self.suspensionThreshold } ?? time) - self.suspendedTime
  }

  package mutating func recordCheck(at time: Duration) {
    self.suspendedTime = time - self.awakeTime(at: time)
    self.lastCheck = self.lastCheck.map { max($0, time) }
  }

  package mutating func addWatcher(at time: Duration) {
    self.recordCheck(at: time)
    self.watcherCount += 1
    self.lastCheck = max(self.lastCheck ?? time, time)
  }

  package mutating func removeWatcher(at time: Duration) {
    self.recordCheck(at: time)
    self.watcherCount -= 1
    if self.watcherCount == 0 { self.lastCheck = nil }
  }
}
