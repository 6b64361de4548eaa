// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import Trust

/// Decides which waiting read runs its next step. Calls have a queue of their own, where none counts as begun.
///
/// Principals take turns, and anonymous callers count as one. A principal's begun reads go first, because a finished
/// read is worth more than two half ones. Its other reads start in the order of their arrival.
///
/// Under lasting overload, the oldest read is always about to expire, and most calls carry no deadline that would show
/// it. So after a principal has abandoned a waiting read, its newest reads start first for a while.
struct TurnQueue<Waiter> {
  private struct PrincipalQueue {
    var begun: [Waiter] = []
    /// The oldest first.
    var unstarted: [Waiter] = []
    var newestFirstUntil: NIODeadline = .distantPast
    var turnsSinceStart: Int = 0
    var startsSinceOldest: Int = 0

    var isEmpty: Bool { self.begun.isEmpty && self.unstarted.isEmpty }

    mutating func popNext(at now: NIODeadline) -> Waiter? {
      if !self.begun.isEmpty, self.unstarted.isEmpty || self.turnsSinceStart < TurnQueue.turnsBetweenStartsMax {
        if !self.unstarted.isEmpty { self.turnsSinceStart += 1 }
        return self.begun.removeFirst()
      }
      guard !self.unstarted.isEmpty else { return nil }
      self.turnsSinceStart = 0
      self.startsSinceOldest += 1
      if now < self.newestFirstUntil, self.startsSinceOldest < TurnQueue.startsPerOldest {
        return self.unstarted.removeLast()
      }
      self.startsSinceOldest = 0
      return self.unstarted.removeFirst()
    }
  }

  private static var newestFirstDuration: TimeAmount { .seconds(2) }
  /// Long downloads must not keep new reads from starting. This exceeds the nine steps of a full listing: otherwise
  /// listings would start faster than they end.
  private static var turnsBetweenStartsMax: Int { 16 }
  /// One of this many starts goes to the oldest read, so that a patient caller is served, too.
  private static var startsPerOldest: Int { 8 }
  private static var sweepInterval: TimeAmount { .milliseconds(20) }

  /// Only principals with waiters have a queue.
  private var queues: [TreePath?: PrincipalQueue] = [:]
  /// The keys of `queues`, in the order of their next turns.
  private var order: [TreePath?] = []
  private var nextSweep: NIODeadline = .distantPast

  var isEmpty: Bool { self.order.isEmpty }

  /// - Parameter hasBegun: whether the read has already had a turn.
  mutating func add(_ waiter: Waiter, of principal: TreePath?, hasBegun: Bool) {
    if self.queues[principal] == nil { self.order.append(principal) }
    if hasBegun {
      self.queues[principal, default: PrincipalQueue()].begun.append(waiter)
    } else {
      self.queues[principal, default: PrincipalQueue()].unstarted.append(waiter)
    }
  }

  mutating func popNext(at now: NIODeadline) -> Waiter? {
    guard !self.order.isEmpty else { return nil }
    let principal: TreePath? = self.order.removeFirst()
    let waiter: Waiter? = self.queues[principal]?.popNext(at: now)
    if self.queues[principal]?.isEmpty == false { self.order.append(principal) } else { self.queues[principal] = nil }
    return waiter
  }

  /// Removes and returns the abandoned waiters. This visits all waiters, so it does nothing if it has just run.
  mutating func removeAbandoned(at now: NIODeadline, where isAbandoned: (Waiter) -> Bool) -> [Waiter] {
    guard now >= self.nextSweep else { return [] }
    self.nextSweep = now + Self.sweepInterval
    var removed: [Waiter] = []
    // A waiter can be abandoned at any moment, so each is asked only once.
    func keeps(_ waiter: Waiter) -> Bool {
      guard isAbandoned(waiter) else { return true }
      removed.append(waiter)
      return false
    }
    for (principal, var queue) in self.queues {
      let formerCount: Int = removed.count
      (queue.begun, queue.unstarted) = (queue.begun.filter(keeps), queue.unstarted.filter(keeps))
      if removed.count > formerCount { queue.newestFirstUntil = now + Self.newestFirstDuration }
      self.queues[principal] = queue.isEmpty ? nil : queue
    }
    self.order = self.order.filter { self.queues[$0] != nil }
    return removed
  }
}
