// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Series in memory, whose current values ``families()`` reads.
///
/// Requesting the same name and labels twice returns the same series, which is shown until it is removed.
///
/// ``Limits`` bounds the memory. A request beyond the limits, for a name of another kind, or with an invalid label gets
/// a series that works but is never shown. ``droppedSeriesCounterName`` counts these requests.
package final class MetricsRegistry: Sendable {
  package struct Limits: Hashable, Sendable {
    /// Number of names.
    package var families = 256
    /// Label combinations of one name.
    package var seriesPerFamily = 1_024
    /// Series of all names together.
    package var series = 4_096
    /// Labels of one series.
    static let labels = 8
    /// Length of a label's value, in bytes. A longer value probably comes from unbounded input.
    static let labelValueByteCount = 256

    package init() {}
  }

  /// The help text of a metric, and the bucket bounds if it is a histogram.
  package struct HelpAndBuckets: Hashable, Sendable {
    package let help: String
    /// The upper bounds of the buckets, if the metric is a histogram.
    package let bounds: [Double]

    package init(_ help: String, bounds: [Double] = Histogram.durationBounds) {
      self.help = help
      self.bounds = bounds
    }
  }

  /// The name of the registry's own counter. It counts requests for a series that were beyond the limits or malformed.
  package static let droppedSeriesCounterName = "telemetry_dropped_series_total"

  private struct Family {
    let kind: MetricFamily.Kind
    var series: [[MetricFamily.Label]: any MetricSeries] = [:]
  }

  private struct State {
    var families: [String: Family] = [:]
    var seriesCount = 0
    var droppedCount: UInt64 = 0
  }

  private let limits: Limits
  private let descriptions: [String: HelpAndBuckets]
  private let state = Mutex(State())

  /// - Parameter descriptions: by the metric's name in the output.
  package init(_ descriptions: [String: HelpAndBuckets] = [:], limits: Limits = Limits()) {
    self.descriptions = descriptions
    self.limits = limits
  }

  /// All series, sorted by name and labels. Their values are not read at the same instant.
  package func families() -> [MetricFamily] {
    let (families, droppedCount) = self.state.withLock { ($0.families, $0.droppedCount) }
    var result = families.map { name, family in
      MetricFamily(
        name, family.kind, help: self.descriptions[name]?.help,
        family.series.map { labels, series in MetricFamily.Sample(labels, series.value) }
          .sorted { Self.isBefore($0.labels, $1.labels) })
    }
    result.append(
      MetricFamily(
        Self.droppedSeriesCounterName, .counter,
        help: "Requests for a series that is not kept: too many, or malformed.",
        .integer(droppedCount)))
    return result.sorted { $0.name < $1.name }
  }

  private static func isBefore(_ left: [MetricFamily.Label], _ right: [MetricFamily.Label]) -> Bool {
    for (left, right) in zip(left, right) where left != right {
      return (left.name, left.value) < (right.name, right.value)
    }
    return left.count < right.count
  }

  // MARK: Series

  package func counter(_ name: String, labels: [(String, String)] = []) -> CountingSeries {
    self.registerSeries(name, labels, .counter) { _ in CountingSeries() }
  }

  package func gauge(_ name: String, labels: [(String, String)] = []) -> GaugeSeries {
    self.registerSeries(name, labels, .gauge) { _ in GaugeSeries() }
  }

  package func histogram(_ name: String, labels: [(String, String)] = []) -> HistogramSeries {
    self.registerSeries(name, labels, .histogram) { HistogramSeries($0?.bounds ?? Histogram.durationBounds) }
  }

  private func registerSeries<S: MetricSeries>(
    _ text: String, _ dimensions: [(String, String)], _ kind: MetricFamily.Kind, _ make: (HelpAndBuckets?) -> S
  ) -> S {
    guard let name = MetricName.sanitizedMetricName(text), let labels = self.labels(dimensions),
      name != Self.droppedSeriesCounterName
    else {
      self.state.withLock { $0.droppedCount &+= 1 }
      return make(nil)
    }
    let new = make(self.descriptions[name])
    return self.state.withLock { state in
      if let existing = state.families[name]?.series[labels] as? S { return existing }
      var family = state.families[name] ?? Family(kind: kind)
      guard family.kind == kind, self.hasRoom(state, family, name) else {
        state.droppedCount &+= 1
        return new
      }
      family.series[labels] = new
      state.families[name] = family
      state.seriesCount += 1
      return new
    }
  }

  private func hasRoom(_ state: State, _ family: Family, _ name: String) -> Bool {
    state.seriesCount < self.limits.series && family.series.count < self.limits.seriesPerFamily
      && (state.families[name] != nil || state.families.count < self.limits.families)
  }

  /// Valid labels, sorted by name; nil if one of them is invalid.
  private func labels(_ dimensions: [(String, String)]) -> [MetricFamily.Label]? {
    guard dimensions.count <= Limits.labels else { return nil }
    var labels: [MetricFamily.Label] = []
    for (name, value) in dimensions {
      guard let name = MetricName.sanitizedLabelName(name), value.utf8.count <= Limits.labelValueByteCount,
        !labels.contains(where: { $0.name == name })
      else { return nil }
      labels.append(MetricFamily.Label(name, value))
    }
    return labels.sorted { $0.name < $1.name }
  }

  /// Stops showing a series, and frees its room.
  package func remove(_ series: any MetricSeries) {
    self.state.withLock { state in
      for (name, var family) in state.families {
        guard let labels = family.series.first(where: { $0.value === series })?.key else { continue }
        family.series[labels] = nil
        state.families[name] = family.series.isEmpty ? nil : family
        state.seriesCount -= 1
        return
      }
    }
  }
}
