// SPDX-License-Identifier: Apache-2.0

import CoreMetrics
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

  @Test("Counters only grow, and equal labels in any order share a series")
  func counters() {
    let first = Counter(label: "calls.total", dimensions: [("b", "2"), ("a", "1")], factory: self.registry)
    let second = Counter(label: "calls.total", dimensions: [("a", "1"), ("b", "2")], factory: self.registry)
    first.increment(by: 3)
    second.increment()
    second.increment(by: -7)
    let other = FloatingPointCounter(label: "calls.total", dimensions: [("a", "2")], factory: self.registry)
    other.increment(by: 0.5)
    other.increment(by: -1.0)
    other.increment(by: Double.infinity)
    #expect(
      self.family("calls_total")
        == MetricFamily(
          "calls_total", .counter, help: nil,
          [
            .init([.init("a", "1"), .init("b", "2")], .integer(4)),
            .init([.init("a", "2")], .number(0.5)),
          ]))
    first.destroy()
    #expect(self.family("calls_total")?.samples.first?.value == .integer(4))
    second.reset()
    #expect(self.family("calls_total")?.samples.first?.value == .integer(0))
    second.destroy()
    #expect(self.family("calls_total")?.samples.map(\.value) == [.number(0.5)])
    #expect(self.dropped() == .integer(0))
  }

  @Test("Gauges keep their last value, and meters add up")
  func gauges() {
    let gauge = Gauge(label: "g", factory: self.registry)
    gauge.record(7)
    gauge.record(2.5)
    let meter = Meter(label: "m", factory: self.registry)
    meter.set(10)
    meter.increment(by: 5.0)
    meter.decrement()
    #expect(self.family("g") == MetricFamily("g", .gauge, help: nil, [.init(.number(2.5))]))
    #expect(self.family("m") == MetricFamily("m", .gauge, help: nil, [.init(.number(14))]))
  }

  @Test("Timers become histograms in seconds, and recorders histograms of their values")
  func histograms() {
    let timer = Timer(label: "wait.seconds", factory: self.registry)
    timer.recordMilliseconds(400)
    timer.recordSeconds(1)
    timer.recordSeconds(3)
    Recorder(label: "sizes", factory: self.registry).record(1)
    guard case .histogram(let histogram)? = self.family("wait_seconds")?.samples.first?.value else {
      Issue.record("no histogram")
      return
    }
    #expect(histogram.bounds == [0.5, 2])
    #expect(histogram.counts == [1, 1, 1])
    #expect(histogram.sum == 4.4)
    #expect(histogram.count == 3)
    #expect(self.family("wait_seconds")?.help == "How long.")
    #expect(self.family("sizes")?.kind == .histogram)
  }

  @Test("Names are adapted to the format, and ambiguous labels are refused")
  func names() {
    Counter(label: "2nd/ä b:c", dimensions: [("x-y", "any\"thing")], factory: self.registry).increment()
    #expect(
      self.family("_2nd____b:c")
        == MetricFamily("_2nd____b:c", .counter, help: nil, [.init([.init("x_y", "any\"thing")], .integer(1))]))
    #expect(self.dropped() == .integer(0))
    let refused = [
      [("le", "1")], [("quantile", "1")], [("__name__", "1")], [("", "1")], [("a", "1"), ("a", "2")],
      [("a.b", "1"), ("a_b", "1")], [("a", String(repeating: "x", count: 257))], (0..<9).map { ("l\($0)", "") },
      [(String(repeating: "x", count: 129), "")],
    ]
    for labels in refused { Counter(label: "refused", dimensions: labels, factory: self.registry).increment() }
    Counter(label: "", factory: self.registry).increment()
    Counter(label: MetricsRegistry.droppedSeriesCounterName, factory: self.registry).increment(by: 100)
    #expect(self.family("refused") == nil)
    #expect(self.dropped() == .integer(UInt64(refused.count + 2)))
  }

  @Test("One name cannot have metrics of two kinds")
  func kinds() {
    Counter(label: "a", factory: self.registry).increment()
    Timer(label: "a", factory: self.registry).recordSeconds(1)
    Meter(label: "a", dimensions: [("x", "y")], factory: self.registry).increment()
    // The same kind, but another type of counter.
    FloatingPointCounter(label: "a", factory: self.registry).increment(by: 2.0)
    #expect(self.family("a") == MetricFamily("a", .counter, help: nil, [.init(.integer(1))]))
    #expect(self.dropped() == .integer(3))
  }

  @Test("The registry respects its limits, counts dropped metrics, and reuses the space of destroyed ones")
  func limits() {
    var limits = MetricsRegistry.Limits()
    limits.families = 3
    limits.seriesPerFamily = 4
    limits.series = 6
    let registry = MetricsRegistry(limits: limits)
    let counters = (0..<10).map { Counter(label: "a", dimensions: [("n", "\($0)")], factory: registry) }
    for counter in counters { counter.increment() }
    #expect(self.family("a", in: registry)?.samples.count == 4)
    #expect(self.dropped(by: registry) == .integer(6))
    for name in ["b", "c", "d"] { Counter(label: name, factory: registry).increment() }
    // The limit of series is reached before that of names.
    #expect(registry.families().map(\.name) == ["a", "b", "c", MetricsRegistry.droppedSeriesCounterName])
    #expect(self.dropped(by: registry) == .integer(7))
    for counter in counters { counter.destroy() }
    #expect(self.family("a", in: registry) == nil)
    for name in ["d", "e"] { Counter(label: name, factory: registry).increment() }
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
            Counter(label: "c", dimensions: labels, factory: self.registry).increment()
            Meter(label: "m", dimensions: labels, factory: self.registry).increment()
            Timer(label: "t", dimensions: labels, factory: self.registry).recordNanoseconds(1)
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
