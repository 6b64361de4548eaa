// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Telemetry

@Suite("The metrics registry")
struct RegistryTests {
  private let registry = MetricsRegistry(["wait_seconds": .init("How long.", bounds: [0.5, 2])])

  private func family(_ name: String, in registry: MetricsRegistry? = nil) -> MetricFamily? {
    (registry ?? self.registry).families().first { $0.name == name }
  }

  private func dropped(by registry: MetricsRegistry? = nil) -> MetricFamily.Value? {
    self.family(MetricsRegistry.droppedSeriesCounterName, in: registry)?.samples.first?.value
  }

  @Test("Equal labels in any order share a series")
  func counters() {
    let first = self.registry.counter("calls.total", labels: [("b", "2"), ("a", "1")])
    let second = self.registry.counter("calls.total", labels: [("a", "1"), ("b", "2")])
    for _ in 0..<3 { first.increment() }
    second.increment()
    self.registry.counter("calls.total", labels: [("a", "2")]).increment()
    #expect(
      self.family("calls_total")
        == MetricFamily(
          "calls_total", .counter, help: nil,
          [
            .init([.init("a", "1"), .init("b", "2")], .integer(4)),
            .init([.init("a", "2")], .integer(1)),
          ]))
    self.registry.remove(second)
    #expect(self.family("calls_total")?.samples.map(\.value) == [.integer(1)])
    #expect(self.dropped() == .integer(0))
  }

  @Test("Gauges go up and down")
  func gauges() {
    let gauge = self.registry.gauge("g")
    for _ in 0..<3 { gauge.increment() }
    gauge.decrement()
    #expect(self.family("g") == MetricFamily("g", .gauge, help: nil, [.init(.number(2))]))
  }

  @Test("Histograms count durations in seconds")
  func histograms() {
    let timer = self.registry.histogram("wait.seconds")
    for milliseconds: Int64 in [400, 1_000, 3_000] { timer.recordNanoseconds(milliseconds * 1_000_000) }
    guard case .histogram(let histogram)? = self.family("wait_seconds")?.samples.first?.value else {
      Issue.record("no histogram")
      return
    }
    #expect(histogram.bounds == [0.5, 2])
    #expect(histogram.counts == [1, 1, 1])
    #expect(histogram.sum == 4.4)
    #expect(histogram.count == 3)
    #expect(self.family("wait_seconds")?.help == "How long.")
    #expect(self.family("wait_seconds")?.kind == .histogram)
  }

  @Test("Names are adapted to the format, and ambiguous labels are refused")
  func names() {
    self.registry.counter("2nd/ä b:c", labels: [("x-y", "any\"thing")]).increment()
    #expect(
      self.family("_2nd____b:c")
        == MetricFamily("_2nd____b:c", .counter, help: nil, [.init([.init("x_y", "any\"thing")], .integer(1))]))
    #expect(self.dropped() == .integer(0))
    let refused = [
      [("le", "1")], [("quantile", "1")], [("__name__", "1")], [("", "1")], [("a", "1"), ("a", "2")],
      [("a.b", "1"), ("a_b", "1")], [("a", String(repeating: "x", count: 257))], (0..<9).map { ("l\($0)", "") },
      [(String(repeating: "x", count: 129), "")],
    ]
    for labels in refused { self.registry.counter("refused", labels: labels).increment() }
    self.registry.counter("").increment()
    self.registry.counter(MetricsRegistry.droppedSeriesCounterName).increment()
    #expect(self.family("refused") == nil)
    #expect(self.dropped() == .integer(UInt64(refused.count + 2)))
  }

  @Test("One name cannot have metrics of two kinds")
  func kinds() {
    self.registry.counter("a").increment()
    self.registry.histogram("a").recordNanoseconds(1)
    self.registry.gauge("a", labels: [("x", "y")]).increment()
    #expect(self.family("a") == MetricFamily("a", .counter, help: nil, [.init(.integer(1))]))
    #expect(self.dropped() == .integer(2))
  }

  @Test("The registry respects its limits, counts dropped metrics, and reuses the space of removed ones")
  func limits() {
    var limits = MetricsRegistry.Limits()
    limits.families = 3
    limits.seriesPerFamily = 4
    limits.series = 6
    let registry = MetricsRegistry(limits: limits)
    let counters = (0..<10).map { registry.counter("a", labels: [("n", "\($0)")]) }
    for counter in counters { counter.increment() }
    #expect(self.family("a", in: registry)?.samples.count == 4)
    #expect(self.dropped(by: registry) == .integer(6))
    for name in ["b", "c", "d"] { registry.counter(name).increment() }
    // The limit of series is reached before that of names.
    #expect(registry.families().map(\.name) == ["a", "b", "c", MetricsRegistry.droppedSeriesCounterName])
    #expect(self.dropped(by: registry) == .integer(7))
    for counter in counters { registry.remove(counter) }
    #expect(self.family("a", in: registry) == nil)
    for name in ["d", "e"] { registry.counter(name).increment() }
    #expect(registry.families().map(\.name) == ["b", "c", "d", MetricsRegistry.droppedSeriesCounterName])
    #expect(self.dropped(by: registry) == .integer(8))
  }

  @Test("Concurrent counting loses no value")
  func concurrent() async {
    await withTaskGroup { group in
      for _ in 0..<4 {
        group.addTask {
          for index in 0..<1_000 {
            let labels = [("n", "\(index % 10)")]
            self.registry.counter("c", labels: labels).increment()
            self.registry.gauge("m", labels: labels).increment()
            self.registry.histogram("t", labels: labels).recordNanoseconds(1)
          }
        }
      }
    }
    #expect(self.family("c")?.samples.map(\.value) == Array(repeating: .integer(400), count: 10))
    #expect(self.family("m")?.samples.map(\.value) == Array(repeating: .number(400), count: 10))
    let counts = self.family("t")?.samples.map { sample -> UInt64 in
      guard case .histogram(let histogram) = sample.value else { return 0 }
      return histogram.count
    }
    #expect(counts == Array(repeating: 400, count: 10))
  }
}
