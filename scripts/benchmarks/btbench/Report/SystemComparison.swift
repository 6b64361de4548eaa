// SPDX-License-Identifier: Apache-2.0

/// Compares one of our figures with the same figure of other systems.
struct SystemComparison: Sendable {
  /// A figure of another system, measured in the same rounds.
  struct ReferenceFigure: Sendable {
    let name: String
    let figure: String
  }

  /// A description, which is the same in all outputs.
  let name: String
  let blocktreeFigureName: String
  /// Empty if no other system offers this operation. Of several, the one with the highest median counts.
  let references: [ReferenceFigure]

  init(_ name: String, _ figure: String, beside peers: [ReferenceFigure] = []) {
    self.name = name
    self.blocktreeFigureName = figure
    self.references = peers
  }

  /// The names of all figures in the comparison.
  var figureNames: [String] { [self.blocktreeFigureName] + self.references.map(\.figure) }

  /// Nil if none of the figures was measured.
  func row(of figures: Figures) -> SystemComparisonRow? {
    let own = figures[self.blocktreeFigureName]
    let peers = self.references.compactMap { peer in figures[peer.figure].map { (name: peer.name, series: $0) } }
    let best = peers.max { $0.series.spread.median < $1.series.spread.median }
    guard let unit = (own ?? best?.series)?.unit else { return nil }
    return SystemComparisonRow(
      name: self.name, unit: unit, blocktree: own?.spread, peer: best?.name, beside: best?.series.spread,
      ratio: own.flatMap { own in best.flatMap { Self.ratio(own, to: $0.series) } })
  }

  /// Compares the figures within each round, because fluctuations of the machine affect both.
  private static func ratio(_ own: Series, to other: Series) -> Spread? {
    Spread(
      Set(own.rounds).sorted().compactMap { round in
        guard let value = own.median(in: round), let base = other.median(in: round), base > 0 else { return nil }
        return value / base
      })
  }
}

extension Series {
  fileprivate func median(in round: Int) -> Double? {
    Spread(zip(self.values, self.rounds).filter { $0.1 == round }.map(\.0))?.median
  }
}

/// The result of a comparison: a row in the table of a benchmark, or in a table that joins several.
struct SystemComparisonRow: Sendable, Hashable, Codable {
  let name: String
  let unit: String
  /// Nil if only the other system was measured.
  let blocktree: Spread?
  /// The name of the other system; nil without one.
  let peer: String?
  /// The values of the other system; nil without one.
  let beside: Spread?
  /// The ratio of Blocktree's figure to the other one: its median over all rounds, and its range. Nil if no round has
  /// both.
  let ratio: Spread?

  static let heading = ["", "Blocktree", "beside", "ratio"]

  /// Medians, with the lowest and the highest value in parentheses.
  var cells: [String] {
    let beside = self.beside.map { "\(self.peer ?? ""): \($0.text) \(self.unit)" }
    return [
      self.name, self.blocktree.map { "\($0.text) \(self.unit)" } ?? "", beside ?? "", self.ratio?.text ?? "",
    ]
  }
}

extension Spread {
  fileprivate var text: String {
    let median = Format.number(self.median)
    guard self.least < self.most else { return median }
    return "\(median) (\(Format.number(self.least)) – \(Format.number(self.most)))"
  }
}
