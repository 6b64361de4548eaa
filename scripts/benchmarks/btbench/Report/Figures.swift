// SPDX-License-Identifier: Apache-2.0

/// The values of one figure, at least one for each successful round.
struct Series: Sendable {
  let name: String
  let unit: String
  fileprivate(set) var values: [Double]
  /// The round of each value.
  fileprivate(set) var rounds: [Int]

  var spread: Spread { Spread(self.values) ?? Spread(median: 0, least: 0, most: 0) }
}

/// The median of several values, and their range.
struct Spread: Sendable, Hashable, Codable {
  let median: Double
  let least: Double
  let most: Double
}

extension Spread {
  /// Nil without values.
  init?(_ values: [Double]) {
    let sorted = values.sorted()
    guard let least = sorted.first, let most = sorted.last else { return nil }
    let middle = sorted.count / 2
    self.init(
      median: sorted.count % 2 == 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2, least: least,
      most: most)
  }
}

/// All figures, in the order in which they were first measured.
struct Figures: Sendable {
  private(set) var series: [Series] = []
  /// The current round, set by the benchmark.
  var currentRound = 1

  mutating func add(_ name: String, _ value: Double, _ unit: String) {
    if let index = self.series.firstIndex(where: { $0.name == name }) {
      self.series[index].values.append(value)
      self.series[index].rounds.append(self.currentRound)
    } else {
      self.series.append(Series(name: name, unit: unit, values: [value], rounds: [self.currentRound]))
    }
  }

  subscript(name: String) -> Series? { self.series.first { $0.name == name } }
}
