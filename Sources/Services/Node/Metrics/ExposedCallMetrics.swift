// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Telemetry
internal import Trust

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
  private let running: GaugeSeries
  private let succeeded: CountingSeries
  private let services: ServiceCallMetrics

  init(_ registry: MetricsRegistry, isExposed: @escaping @Sendable (Service) -> Bool) {
    self.services = ServiceCallMetrics(registry, isExposed: isExposed)
    self.registry = registry
    self.running = registry.gauge(Self.current)
    self.succeeded = registry.counter(Self.calls, labels: [("status", "OK")])
  }

  func callBegan() { self.running.increment() }

  /// - Parameter service: nil if the call names no service of this process's directory.
  func callEnded(_ code: Status.Code, of service: Service?, after duration: Duration) {
    self.running.decrement()
    let failure: String? = RPCError.Code(code).map(CallMetrics.name)
    if let service { self.services.count(service, status: failure ?? "OK", duration: duration) }
    guard let failure else { return self.succeeded.increment() }
    self.registry.counter(Self.calls, labels: [("status", failure)]).increment()
  }
}
