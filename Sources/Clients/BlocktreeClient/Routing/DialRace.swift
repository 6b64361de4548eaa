// SPDX-License-Identifier: Apache-2.0

internal import Transport

/// Connects to several addresses, each with a head start before the next. Earlier dials continue, and can still win.
struct DialRace {
  typealias Endpoint = ClusterEndpoints.Endpoint
  typealias Outcome = (endpoint: Endpoint, result: Result<NodeConnection, any Error>)

  static let headStart: Duration = .milliseconds(250)

  /// The addresses that have used up their head start without an outcome. They get no second one.
  var slow: Set<Endpoint> = []
  /// Whether an early connection is enough; see `ConnectionPool`.
  var isEarly: Bool = false

  /// Waits until one dial succeeds or fails. The pool continues the other ones.
  ///
  /// - Returns: nil after `limit`, or without addresses.
  mutating func firstOutcome(
    of endpoints: [Endpoint], in pool: ConnectionPool, within limit: Duration?
  ) async throws -> Outcome? {
    guard let first = endpoints.first else { return nil }
    if let open = pool.openConnection(to: first.address, expecting: first.path) { return (first, .success(open)) }
    let start: ContinuousClock.Instant = .now
    var delays: [Duration] = []
    var nextDelay: Duration = .zero
    for endpoint in endpoints {
      delays.append(nextDelay)
      if !self.slow.contains(endpoint) { nextDelay += Self.headStart }
    }
    let outcome: Outcome? = try await withThrowingTaskGroup(of: Outcome?.self) { group in
      defer { group.cancelAll() }
      for (endpoint, delay) in zip(endpoints, delays) {
        group.addTask { [isEarly] in
          if delay > .zero { try await Task.sleep(for: delay) }
          do {
            let connection: NodeConnection = try await pool.connection(
              to: endpoint.address, expecting: endpoint.path, early: isEarly)
            return (endpoint, .success(connection))
          } catch {
            return (endpoint, .failure(error))
          }
        }
      }
      if let limit {
        group.addTask {
          try await Task.sleep(for: limit)
          return nil
        }
      }
      return try await group.next() ?? nil
    }
    try Task.checkCancellation()
    for (endpoint, delay) in zip(endpoints, delays) where start + delay + Self.headStart <= .now {
      self.slow.insert(endpoint)
    }
    if let outcome { self.slow.remove(outcome.endpoint) }
    return outcome
  }

  /// Waits until one dial succeeds, or all have failed.
  ///
  /// - Throws: the failure that came last.
  static func connect(
    toAnyOf endpoints: [Endpoint], in pool: ConnectionPool
  ) async throws -> (endpoint: Endpoint, connection: NodeConnection) {
    var race: DialRace = DialRace()
    var rest: [Endpoint] = endpoints
    var failure: any Error = BlocktreeError(
      code: .unavailable, reason: .peerUnreachable, message: "No address of the node is known.")
    while let (endpoint, result) = try await race.firstOutcome(of: rest, in: pool, within: nil) {
      do { return (endpoint, try result.get()) } catch { failure = error }
      rest.removeAll { $0 == endpoint }
    }
    throw failure
  }
}
