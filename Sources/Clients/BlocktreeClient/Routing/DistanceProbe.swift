// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// Finds out whether another address is much nearer than the usual one, by the time that a socket needs to connect.
///
/// That takes a third of the time for a connection. So a short-lived program can afford it, and need not rely on
/// distances that it has measured in another place.
struct DistanceProbe: Sendable {
  typealias Endpoint = ClusterEndpoints.Endpoint

  /// Smaller differences do not matter.
  private static let tolerance: Duration = .milliseconds(3)
  private static let addressCountMax: Int = 16

  /// An address that needs longer is not near.
  var timeout: Duration = .milliseconds(250)
  /// Opens a socket, closes it, and returns whether that worked.
  let accepts: @Sendable (NetworkAddress) async -> Bool

  /// The nearest of `others`, if it answers at least twice as quickly as `usual`.
  ///
  /// If another process has the address of `usual`, too, an answer there does not count for `usual`.
  func nearest(of others: [Endpoint], insteadOf usual: Endpoint) async throws -> Endpoint? {
    try await withThrowingTaskGroup(of: Endpoint?.self) { group in
      defer { group.cancelAll() }
      let isShared: Bool = usual.path != nil && others.contains { $0.address == usual.address && $0.path != usual.path }
      group.addTask {
        if isShared { return nil }
        return await self.accepts(usual.address) ? usual : nil
      }
      for other in others.prefix(Self.addressCountMax) {
        group.addTask {
          try await Task.sleep(for: Self.tolerance)
          let start: ContinuousClock.Instant = .now
          guard await self.accepts(other.address) else { return nil }
          try await Task.sleep(for: .now - start)
          return other
        }
      }
      group.addTask {
        try await Task.sleep(for: self.timeout)
        return usual
      }
      // Do not wait for the timeout after all addresses have refused.
      let outcomeCount: Int = 1 + min(others.count, Self.addressCountMax)
      for try await case let winner? in group.prefix(outcomeCount) { return winner == usual ? nil : winner }
      return nil
    }
  }
}
