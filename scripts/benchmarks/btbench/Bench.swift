// SPDX-License-Identifier: Apache-2.0

/// A benchmark that starts processes.
protocol Bench: Sendable {
  var scale: Scale { get }

  func run(_ record: inout RunResults) async throws
  /// The rows of the report, given the measured figures.
  func comparisons(of figures: Figures) -> [SystemComparison]
}
