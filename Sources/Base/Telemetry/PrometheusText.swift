// SPDX-License-Identifier: Apache-2.0

/// The text exposition format of Prometheus, version 0.0.4.
///
/// https://prometheus.io/docs/instrumenting/exposition_formats/
package struct PrometheusText {
  /// The value of the HTTP header `Content-Type`.
  package static let contentType = "text/plain; version=0.0.4; charset=utf-8"

  package private(set) var bytes: [UInt8] = []

  /// Each name is written once. Of several families with the same name, only the first is written.
  package init(_ families: [MetricFamily]) {
    var names: Set<String> = []
    for family in families where names.insert(family.name).inserted { self.write(family) }
  }

  private mutating func write(_ family: MetricFamily) {
    // Skip names without values.
    guard !family.samples.isEmpty else { return }
    if let help = family.help { self.writeLine("# HELP \(family.name) \(Self.escape(help))") }
    self.writeLine("# TYPE \(family.name) \(family.kind.rawValue)")
    for sample in family.samples {
      switch sample.value {
      case .integer(let value): self.writeLine(family.name, sample.labels, "\(value)")
      case .number(let value): self.writeLine(family.name, sample.labels, Self.format(value))
      case .histogram(let histogram): self.write(histogram, family.name, sample.labels)
      }
    }
  }

  private mutating func write(_ histogram: Histogram, _ name: String, _ labels: [MetricFamily.Label]) {
    var count: UInt64 = 0
    for (bound, more) in zip(histogram.bounds + [.infinity], histogram.counts) {
      count &+= more
      self.writeLine("\(name)_bucket", labels + [MetricFamily.Label("le", Self.format(bound))], "\(count)")
    }
    self.writeLine("\(name)_sum", labels, Self.format(histogram.sum))
    // Equal to the last bucket, and computed from the same counts.
    self.writeLine("\(name)_count", labels, "\(count)")
  }

  private mutating func writeLine(_ name: String, _ labels: [MetricFamily.Label], _ value: String) {
    guard !labels.isEmpty else { return self.writeLine("\(name) \(value)") }
    let pairs = labels.map { "\($0.name)=\"\(Self.escape($0.value, quotes: true))\"" }
    self.writeLine("\(name){\(pairs.joined(separator: ","))} \(value)")
  }

  private mutating func writeLine(_ text: String) {
    self.bytes += text.utf8
    self.bytes.append(UInt8(ascii: "\n"))
  }

  /// Formats a number in the syntax of Go, which the format requires.
  static func format(_ value: Double) -> String {
    if value.isNaN { return "NaN" }
    if value.isInfinite { return value < 0 ? "-Inf" : "+Inf" }
    // Write 1 rather than 1.0 if that is exact: some readers compare bounds as text.
    if value.magnitude <= 0x1p53, value == value.rounded() { return "\(Int64(value))" }
    return "\(value)"
  }

  /// Escapes `\` and line feeds, and in label values also `"`.
  static func escape(_ text: String, quotes: Bool = false) -> String {
    var result = ""
    result.reserveCapacity(text.utf8.count)
    for scalar in text.unicodeScalars {
      switch scalar {
      case "\\": result += "\\\\"
      case "\n": result += "\\n"
      case "\"" where quotes: result += "\\\""
      default: result.unicodeScalars.append(scalar)
      }
    }
    return result
  }
}
