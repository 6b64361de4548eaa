// SPDX-License-Identifier: Apache-2.0

internal import Support

internal import struct Synchronization.Atomic

/// A metric with one combination of labels.
package protocol MetricSeries: AnyObject, Sendable {
  var value: MetricFamily.Value { get }
}

/// A counter of whole numbers.
package final class CountingSeries: MetricSeries {
  private let count = Atomic<UInt64>(0)

  package var value: MetricFamily.Value { .integer(self.count.load(ordering: .relaxed)) }

  package func increment() { self.count.wrappingAdd(1, ordering: .relaxed) }
}

/// The latest value of a metric that can go up and down.
package final class GaugeSeries: MetricSeries {
  private let number = Mutex(0.0)

  package var value: MetricFamily.Value { .number(self.number.withLock { $0 }) }

  package func increment() { self.number.withLock { $0 += 1 } }
  package func decrement() { self.number.withLock { $0 -= 1 } }
}

/// The distribution of durations.
package final class HistogramSeries: MetricSeries {
  private let histogram: Mutex<Histogram>

  init(_ bounds: [Double]) { self.histogram = Mutex(Histogram(bounds: bounds)) }

  package var value: MetricFamily.Value { .histogram(self.histogram.withLock { $0 }) }

  /// Records a duration in seconds, as the text format requires.
  package func recordNanoseconds(_ duration: Int64) { self.histogram.withLock { $0.record(Double(duration) / 1e9) } }
}
