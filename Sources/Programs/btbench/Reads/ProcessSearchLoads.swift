// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Measures the search for processes through nested delegated directories.
struct ProcessSearchLoads: Sendable {
  let delegationDepth: Int
  /// The duration of each load.
  let loadDuration: Duration

  private static let newClientCount = 3

  /// Delegates further directories, each inside the previous one and with one process, and measures searches in all.
  ///
  /// - Parameter rounds: each round measures every depth.
  func measure(_ domain: inout BenchDomain, rounds: Int, _ figures: inout Figures) async throws {
    var scopes = [ReadRoute.delegatedDirectory]
    while scopes.count < self.delegationDepth {
      BTBench.printProgress("delegation \(scopes.count + 1) of \(self.delegationDepth)")
      let scope = "\(scopes.last ?? "")/inner"
      try await domain.delegate(scope, to: 1)
      scopes.append(scope)
    }
    let profile = try domain.connectionProfile(startingIn: "/")
    BTBench.printProgress("finds")
    for round in 1...rounds {
      figures.currentRound = round
      for (index, scope) in scopes.enumerated() {
        try Task.checkCancellation()
        try await self.measure(scope, index + 1, profile, &figures)
      }
    }
  }

  private func measure(_ scope: String, _ depth: Int, _ profile: Profile, _ figures: inout Figures) async throws {
    for _ in 0..<Self.newClientCount {
      let begin = ContinuousClock.now
      try await withClient(profile) { client in
        let trips = try await Self.countFindRoundTrips(scope, client)
        figures.add("find.cold.\(depth)", (ContinuousClock.now - begin) / .milliseconds(1), "ms")
        figures.add("find.cold.\(depth).trips", Double(trips), "round trips")
      }
    }
    for (name, refresh) in [("warm", false), ("again", true)] {
      let (seconds, trips) = try await withClient(profile) { client in
        _ = try await Self.countFindRoundTrips(scope, client)
        return try await client.onEventLoop {
          var seconds: [Double] = []
          var trips = 0
          let deadline = ContinuousClock.now + self.loadDuration
          repeat {
            let begin = ContinuousClock.now
            trips = max(trips, try await Self.countFindRoundTrips(scope, client, refresh: refresh))
            seconds.append((ContinuousClock.now - begin) / .seconds(1))
          } while ContinuousClock.now < deadline
          return (seconds, trips)
        }
      }
      figures.add("find.\(name).\(depth)", (Spread(seconds)?.median ?? 0) * 1e6, "µs")
      figures.add("find.\(name).\(depth).trips", Double(trips), "round trips")
    }
  }

  /// Finds the processes of a directory.
  ///
  /// - Parameter refresh: whether to ignore cached answers.
  /// - Returns: the number of round trips.
  private static func countFindRoundTrips(_ scope: String, _ client: Client, refresh: Bool = false) async throws -> Int
  {
    let result = try await client.find(.contained, service: "filesystem", scope: scope, refresh: refresh)
    guard result.found.directory == scope else { throw BenchFailure("no process was found in \(scope)") }
    return result.steps.count { step in
      if case .asking = step.event { return true }
      return false
    }
  }
}
