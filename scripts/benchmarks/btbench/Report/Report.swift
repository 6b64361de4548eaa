// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// All results, printed as text or written as JSON.
struct Report: Sendable {
  var scale: Scale?
  let roundCount: Int
  let comparisons: [SystemComparison]
  let runResults: RunResults

  private var rows: [SystemComparisonRow] { self.comparisons.compactMap { $0.row(of: self.runResults.figures) } }

  /// Prints the results, and writes them as JSON on request.
  ///
  /// - Throws: the recorded failures, after the output.
  func show(json file: String?) throws {
    let isEmpty = self.runResults.figures.series.isEmpty
    if !isEmpty || self.runResults.failures.isEmpty { print(self.text) }
    // After an interruption without results, keep the file of the previous run.
    if let file, !(isEmpty && self.runResults.isInterrupted) {
      try self.json.write(to: URL(fileURLWithPath: file), options: .atomic)
    }
    guard self.runResults.failures.isEmpty else { throw BenchFailure(self.runResults.failures.joined(separator: "\n")) }
  }

  // MARK: Text

  /// The comparisons, followed by all other figures.
  private var text: String {
    let compared = Set(self.comparisons.flatMap(\.figureNames))
    let others = self.runResults.figures.series.filter { !compared.contains($0.name) }
    let tables = [
      TextTable(rows: [SystemComparisonRow.heading] + self.rows.map(\.cells), numberColumns: []),
      TextTable(
        rows: [["figure", "median", "lowest", "highest", "unit"]]
          + others.map { series in
            let spread = series.spread
            return [series.name] + [spread.median, spread.least, spread.most].map(Format.number) + [series.unit]
          }, numberColumns: [1, 2, 3]),
    ]
    let parts =
      tables.filter { $0.rows.count > 1 }.map(\.lines) + (self.runResults.notes.isEmpty ? [] : [self.runResults.notes])
    return parts.map { $0.joined(separator: "\n") }.joined(separator: "\n\n")
  }

  // MARK: JSON

  private struct Document: Encodable {
    struct Figure: Encodable {
      let name: String
      let unit: String
      let median: Double
      let values: [Double]
      let rounds: [Int]
    }

    let format = 2
    let machine: Machine
    let scale: Scale?
    let rounds: Int
    let rows: [SystemComparisonRow]
    let figures: [Figure]
    let failures: [String]
    let notes: [String]
  }

  private var json: Data {
    get throws {
      let figures = self.runResults.figures.series.map {
        Document.Figure(
          name: $0.name, unit: $0.unit, median: $0.spread.median, values: $0.values, rounds: $0.rounds)
      }
      let encoder = JSONEncoder()
      encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
      return try encoder.encode(
        Document(
          machine: Machine(), scale: self.scale, rounds: self.roundCount, rows: self.rows, figures: figures,
          failures: self.runResults.failures, notes: self.runResults.notes))
    }
  }
}

enum Format {
  /// Formats a number with its significant digits: `0.62`, `3.14`, `54.1`, `12,345`.
  static func number(_ value: Double) -> String {
    if abs(value) < 100, value != value.rounded() {
      let digits = abs(value) < 10 ? 100.0 : 10.0
      return "\((value * digits).rounded() / digits)"
    }
    var text = String(Int(abs(value).rounded()))
    var start = text.endIndex
    while let next = text.index(start, offsetBy: -3, limitedBy: text.startIndex), next > text.startIndex {
      text.insert(",", at: next)
      start = next
    }
    return value < 0 ? "-" + text : text
  }
}
