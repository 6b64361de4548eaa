// SPDX-License-Identifier: Apache-2.0

/// All values of one metric at one moment, as in the text format: the metric's name and meaning, and a value for each
/// combination of labels.
package struct MetricFamily: Hashable, Sendable {
  package enum Kind: String, Hashable, Sendable {
    /// Never decreases while the process runs.
    case counter
    /// A current value.
    case gauge
    /// The distribution of values over buckets.
    case histogram
  }

  package struct Label: Hashable, Sendable {
    package let name: String
    package let value: String

    package init(_ name: String, _ value: String) {
      self.name = name
      self.value = value
    }
  }

  package enum Value: Hashable, Sendable {
    /// Written with all digits. Readers may round it.
    case integer(UInt64)
    case number(Double)
    case histogram(Histogram)
  }

  package struct Sample: Hashable, Sendable {
    package let labels: [Label]
    package let value: Value

    package init(_ labels: [Label], _ value: Value) {
      self.labels = labels
      self.value = value
    }

    /// A value without labels.
    package init(_ value: Value) { self.init([], value) }
  }

  /// A valid name: letters, digits, `_` and `:`, not beginning with a digit. ``MetricName`` makes such names.
  package let name: String
  /// One line of explanation, if the metric has one.
  package let help: String?
  package let kind: Kind
  package var samples: [Sample]

  package init(_ name: String, _ kind: Kind, help: String?, _ samples: [Sample]) {
    self.name = name
    self.kind = kind
    self.help = help
    self.samples = samples
  }

  /// A family with one value and no labels.
  package init(_ name: String, _ kind: Kind, help: String, _ value: Value) {
    self.init(name, kind, help: help, [Sample(value)])
  }
}

extension MetricFamily.Value {
  /// 1 for true, 0 for false.
  package init(_ condition: Bool) { self = .integer(condition ? 1 : 0) }
}
