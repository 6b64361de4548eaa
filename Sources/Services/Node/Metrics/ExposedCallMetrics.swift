// SPDX-License-Identifier: Apache-2.0

internal import CoreMetrics
internal import GRPCCore
internal import Telemetry

/// Counts the calls for exposed servers. They are not part of ``CallMetrics``, because the errors and delays of a
/// server say nothing about this process.
struct ExposedCallMetrics: Sendable {
  private static let calls: String = "blocktree_exposed_calls_total"
  private static let current: String = "blocktree_exposed_calls_in_progress"

  static let descriptions: [String: MetricsRegistry.HelpAndBuckets] = [
    calls: .init("Calls for exposed gRPC servers that have ended, by gRPC status."),
    current: .init("Calls for exposed gRPC servers that have begun and not ended."),
  ]

  private let registry: MetricsRegistry
  private let running: Meter
  private let succeeded: Counter

  init(_ registry: MetricsRegistry) {
    self.registry = registry
    self.running = Meter(label: Self.current, factory: registry)
    self.succeeded = Counter(label: Self.calls, dimensions: [("status", "OK")], factory: registry)
  }

  func callBegan() { self.running.increment() }

  func callEnded(_ code: Status.Code) {
    self.running.decrement()
    guard let failure = RPCError.Code(code) else { return self.succeeded.increment() }
    Counter(label: Self.calls, dimensions: [("status", CallMetrics.name(failure))], factory: self.registry).increment()
  }
}
