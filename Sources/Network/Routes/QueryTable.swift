// SPDX-License-Identifier: Apache-2.0

/// The running queries. The first caller of a query leads and asks; callers with an equal query wait for its result.
///
/// A waiter can have any type, such as a number or a continuation.
package struct QueryTable<Query: Hashable & Sendable, Waiter: Sendable>: Sendable {
  /// How a caller gets the result of its query.
  package enum JoinResult: Hashable, Sendable {
    /// Ask, and call `finish` in any case.
    case lead
    /// Wait: the leading caller passes on the result.
    case wait
    /// Refuse: too many queries are running, or too many callers are waiting.
    case full
  }

  package let queryCountMax: Int
  package let waiterCountMax: Int
  private var waiters: [Query: [Waiter]] = [:]
  private(set) package var waiterCount = 0

  /// - Parameters:
  ///   - queryCountMax: the maximum number of different queries that run at a time.
  ///   - waiterCountMax: the maximum number of waiters of all queries together, not counting the leading callers.
  package init(queryCountMax: Int = 1_024, waiterCountMax: Int = 65_536) {
    self.queryCountMax = queryCountMax
    self.waiterCountMax = waiterCountMax
  }

  package var queryCount: Int { self.waiters.count }

  /// Returns whether the caller must ask or wait. Stores the waiter only for `.wait`.
  package mutating func join(_ query: Query, as waiter: @autoclosure () -> Waiter) -> JoinResult {
    guard self.waiters[query] != nil else {
      guard self.waiters.count < self.queryCountMax else { return .full }
      self.waiters[query] = []
      return .lead
    }
    guard self.waiterCount < self.waiterCountMax else { return .full }
    self.waiters[query]?.append(waiter())
    self.waiterCount += 1
    return .wait
  }

  /// Ends a query. The leading caller must call this exactly once, even after an error or a cancellation.
  ///
  /// - Returns: the waiters for the result, in the order in which they came.
  package mutating func finish(_ query: Query) -> [Waiter] {
    let waiters = self.waiters.removeValue(forKey: query) ?? []
    self.waiterCount -= waiters.count
    return waiters
  }

  /// Removes and returns a waiter that no longer waits. Returns nil when it already has its result.
  package mutating func leave(_ query: Query, where matches: (Waiter) -> Bool) -> Waiter? {
    guard let index = self.waiters[query]?.firstIndex(where: matches) else { return nil }
    self.waiterCount -= 1
    return self.waiters[query]?.remove(at: index)
  }
}
