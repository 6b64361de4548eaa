// SPDX-License-Identifier: Apache-2.0

/// How the failures of an actor are handled.
package enum Supervision: Hashable, Sendable {
  /// The actor ends.
  case stop
  /// The actor ends, and its parent fails with the same failure. An actor without a parent only ends.
  case escalate
  /// The actor restarts with a new state. It keeps its address, mailbox and watchers.
  case restart(RestartPolicy)
}

/// How often an actor may restart, and after which pause.
package struct RestartPolicy: Hashable, Sendable {
  /// The reaction to too many restarts.
  package enum RestartLimitAction: Hashable, Sendable { case stop, escalate }

  /// The pause before the first restart. Each further one within the window doubles it.
  package var initialDelay: Duration
  /// The longest pause.
  package var delayMax: Duration
  /// Restarts allowed within the window.
  package var restartCountMax: Int
  /// The period in which restarts are counted.
  package var window: Duration
  /// The reaction to a failure beyond `restartCountMax`.
  package var limitAction: RestartLimitAction

  package init(
    delay: Duration = .milliseconds(100), delayMax: Duration = .seconds(10), countMax: Int = 5,
    window: Duration = .seconds(60), then: RestartLimitAction = .stop
  ) {
    self.initialDelay = max(.zero, delay)
    self.delayMax = max(.zero, delayMax)
    self.restartCountMax = max(0, countMax)
    self.window = max(.zero, window)
    self.limitAction = then
  }
}

/// The recent restarts of one actor. It uses no clock of its own.
package struct RestartRecord: Hashable, Sendable {
  /// The restarts within the policy's window, at most `restartCountMax`.
  package private(set) var times: [ActorTime] = []

  package init() {}

  /// Records a restart and returns the pause before it; nil if the limit is reached.
  package mutating func recordRestart(at now: ActorTime, by policy: RestartPolicy) -> Duration? {
    self.times.removeAll { $0.advanced(by: policy.window) <= now }
    guard self.times.count < policy.restartCountMax else { return nil }
    var delay = min(policy.initialDelay, policy.delayMax)
    for _ in self.times {
      guard policy.delayMax > delay else { break }
      delay = min(delay * 2, policy.delayMax)
    }
    self.times.append(now)
    return delay
  }
}
