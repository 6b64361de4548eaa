// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// The value of an option that takes a time: a number of seconds, or a number with a unit, such as `500ms` or `2m`.
package struct DurationArgument: ExpressibleByArgument, Sendable {
  /// Finite, but possibly negative or huge. Each option checks its own range.
  package let seconds: Double

  /// `ms` comes before `s`, which is its suffix.
  private static let units: [(suffix: String, milliseconds: Double)] = [
    ("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000),
  ]

  package init(seconds: Double) { self.seconds = seconds }

  package init?(argument: String) {
    guard let seconds = Double(argument) ?? Self.seconds(withUnit: argument), seconds.isFinite else { return nil }
    self.seconds = seconds
  }

  private static func seconds(withUnit text: String) -> Double? {
    guard let unit = self.units.first(where: { text.hasSuffix($0.suffix) }) else { return nil }
    return Double(text.dropLast(unit.suffix.count)).map { $0 * unit.milliseconds / 1_000 }
  }

  package var defaultValueDescription: String { Int(exactly: self.seconds).map { "\($0)s" } ?? "\(self.seconds)s" }
}
