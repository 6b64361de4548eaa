// SPDX-License-Identifier: Apache-2.0

/// The result of `check`.
package enum Verdict: Sendable, CustomStringConvertible {
  case linearizable
  /// No order of the operations explains the observed outputs.
  case violated(Explanation)
  /// The budget ran out before the search finished. Treat this as a failure: shorten the history or raise the budget.
  case undecided(Explanation)

  package var isLinearizable: Bool { if case .linearizable = self { true } else { false } }
  package var isViolated: Bool { if case .violated = self { true } else { false } }

  package var description: String {
    switch self {
    case .linearizable: "linearizable"
    case .violated(let explanation), .undecided(let explanation): explanation.text
    }
  }
}

/// How far the search got, and where it was stuck.
package struct Explanation: Sendable {
  package let key: String
  /// The longest explanation found: operations in an order that the model allows. It reaches the latest return and,
  /// among such orders, has the most operations.
  package let prefix: [OperationID]
  /// The candidates for the next position, all of which the model refuses there. The first one returned earliest, so
  /// it could wait no longer.
  package let unplaced: [OperationID]
  /// The explanation as text for people.
  package let text: String
}
