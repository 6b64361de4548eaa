// SPDX-License-Identifier: Apache-2.0

/// Sequential behaviour of one object, such as a file, a register or a list.
///
/// A history is linearizable if each operation can be assigned a moment between its invocation and its return, so that
/// the model, applying the operations in the order of these moments, gives the same outputs.
package protocol Model: Sendable {
  /// Everything that later outputs depend on. Equal states must have equal futures. Small states make the check
  /// faster.
  associatedtype State: Hashable
  associatedtype Input: Hashable
  associatedtype Output

  var initialState: State { get }

  /// Returns the state after the operation, or nil if the operation cannot have this output in this state.
  ///
  /// A nil output is unknown: return the state after the operation took effect. The model need not cover the case that
  /// the operation never takes effect, or does so later: the search tries both.
  func step(_ state: State, _ input: Input, _ output: Output?) -> State?

  /// Returns a copy of this model that knows all operations of one key, with nil as the output of unknown outcomes.
  ///
  /// The copy may refuse more steps than `step` must: steps after which an observed output can no longer be explained,
  /// and useless steps of unknown outcome. It must not refuse a step that some linearizable history needs. This saves
  /// much time for models with many states. The default returns the model unchanged, which is always correct.
  func knowing(_ operations: [(input: Input, output: Output?)]) -> Self

  /// Maps inputs that cannot be told apart to one input. Two inputs of unknown outcome are equivalent if no observed
  /// output depends on which of them took effect. Called only on a model that knows a history; the default returns the
  /// input unchanged.
  func simplified(_ input: Input) -> Input

  /// Whether an operation of unknown outcome can no longer change anything, in this state and in all later ones. The
  /// default, false, is always correct.
  func isSpent(_ input: Input, in state: State) -> Bool

  /// Text for a report, such as `write(5) → written`.
  func describe(_ input: Input, _ output: Output?) -> String
  func describe(_ state: State) -> String
}

extension Model {
  package func knowing(_ operations: [(input: Input, output: Output?)]) -> Self { self }
  package func simplified(_ input: Input) -> Input { input }
  package func isSpent(_ input: Input, in state: State) -> Bool { false }

  package func describe(_ input: Input, _ output: Output?) -> String {
    "\(input) → \(output.map { "\($0)" } ?? "?")"
  }

  package func describe(_ state: State) -> String { "\(state)" }
}
