// SPDX-License-Identifier: Apache-2.0

internal import ServiceLifecycle
internal import Support

/// A service that runs one round in each interval, until the shutdown cancels it.
protocol PeriodicService: ServiceLifecycle.Service {
  static var interval: Duration { get }
  static var startsAtOnce: Bool { get }

  /// - Parameter round: counts from 0.
  mutating func runRound(_ round: Int) async
}

extension PeriodicService {
  static var startsAtOnce: Bool { false }

  func run() async throws {
    await cancelWhenGracefulShutdown {
      var service: Self = self
      await PeriodicJob.run(every: Self.interval, startsAtOnce: Self.startsAtOnce) { await service.runRound($0) }
    }
  }
}
