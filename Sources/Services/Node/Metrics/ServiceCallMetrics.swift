// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Telemetry
internal import Trust

/// Counts and times the calls of each exposed service.
///
/// A name gets series only while a program exposes it here, so callers cannot create any. It keeps them afterwards, to
/// show the errors of an outage, until another service needs the room.
final class ServiceCallMetrics: Sendable {
  private struct Series {
    let seconds: HistogramSeries
    var callsByStatus: [String: CountingSeries] = [:]
  }

  /// With 17 statuses each, these fit the registry's limit for one metric.
  static let serviceCountMax: Int = 50
  /// The label of all further services. Not a valid name.
  private static let overflowLabel: String = "(other)"
  private static let calls: String = "blocktree_service_calls_total"
  private static let seconds: String = "blocktree_service_call_seconds"

  static let descriptions: [String: MetricsRegistry.HelpAndBuckets] = [
    calls: .init("Calls for exposed gRPC servers that have ended, by service and gRPC status."),
    seconds: .init("How long calls for exposed gRPC servers took, by service. Streams count with their whole life."),
  ]

  private let registry: MetricsRegistry
  private let isExposed: @Sendable (Service) -> Bool
  /// The key nil stands for all services beyond the limit.
  private let table: Mutex<[Service?: Series]> = Mutex([:])

  /// - Parameter isExposed: whether a program exposes the service at this process, in any state of health.
  init(_ registry: MetricsRegistry, isExposed: @escaping @Sendable (Service) -> Bool) {
    self.registry = registry
    self.isExposed = isExposed
  }

  func count(_ service: Service, status: String, duration: Duration) {
    self.table.withLock { table in
      let isKnown: Bool = table[service] != nil
      guard isKnown || self.isExposed(service) else { return }
      let key: Service? = isKnown || self.makeRoom(in: &table) ? service : nil
      let label: (String, String) = ("service", key?.name ?? Self.overflowLabel)
      var series: Series =
        table[key] ?? Series(seconds: self.registry.histogram(Self.seconds, labels: [label]))
      if series.callsByStatus[status] == nil {
        series.callsByStatus[status] = self.registry.counter(Self.calls, labels: [label, ("status", status)])
        table[key] = series
      }
      series.callsByStatus[status]?.increment()
      series.seconds.recordNanoseconds(duration.wholeNanoseconds)
    }
  }

  /// Returns whether another service fits, if necessary after dropping one that is no longer exposed.
  private func makeRoom(in table: inout [Service?: Series]) -> Bool {
    let services: [Service] = table.keys.compactMap { $0 }
    if services.count < Self.serviceCountMax { return true }
    guard let unused: Service = services.first(where: { !self.isExposed($0) }),
      let series: Series = table.removeValue(forKey: unused)
    else { return false }
    self.registry.remove(series.seconds)
    for counter in series.callsByStatus.values { self.registry.remove(counter) }
    return true
  }
}
