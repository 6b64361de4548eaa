// SPDX-License-Identifier: Apache-2.0

/// A versioned file for each key. Each successful write increments the version, and a write may require a certain
/// version. Version 0 means that the file does not exist; the first write creates version 1.
package struct VersionedModel<Value: Hashable & Sendable>: Model {
  package struct State: Hashable, Sendable {
    package var value: Value?
    package var version: UInt64
  }

  package enum Input: Hashable, Sendable {
    case read
    /// Writes if the file has this version, or unconditionally if `ifVersion` is nil.
    case write(Value, ifVersion: UInt64?)
  }

  package enum Output: Hashable, Sendable {
    /// Result of a read: the contents and version, or nil and 0 if the file did not exist.
    case value(Value?, version: UInt64)
    /// Result of a successful write: the version that it created.
    case written(version: UInt64)
    /// Result of a refused write: the file had another version and was not changed. `current` is that version, if the
    /// client learned it.
    case conflict(current: UInt64?)
  }

  /// Facts about the file's versions, taken from the whole history. Each version is created once, by one write.
  private struct Knowledge: Sendable {
    /// Versions created by writes of known outcome.
    var taken: Set<UInt64> = []
    /// The contents that reads returned for each version. More than one value means that the history is wrong.
    var values: [UInt64: Set<Value?>] = [:]
    /// The latest version that can explain an observation; nil if there is no limit.
    var last: UInt64? = 0
    /// All contents that reads returned.
    var read: Set<Value?> = []
    /// One value that was never read; it stands for all unread values.
    var unread: Value?
  }

  package let initialState: State
  private var knowledge: Knowledge?

  package init(initially value: Value? = nil, version: UInt64 = 0) {
    self.initialState = State(value: value, version: version)
  }

  package func step(_ state: State, _ input: Input, _ output: Output?) -> State? {
    switch (input, output) {
    case (.read, nil):
      return state
    case (.read, .value(let value, let version)):
      return value == state.value && version == state.version ? state : nil
    case (.write(let value, let condition), nil):
      guard condition == nil || condition == state.version else { return state }
      let next = State(value: value, version: state.version + 1)
      return self.isUseful(next) ? next : nil
    case (.write(let value, let condition), .written(let version)):
      guard condition == nil || condition == state.version, version == state.version + 1 else { return nil }
      return State(value: value, version: version)
    case (.write(_, let condition?), .conflict(let current)):
      guard condition != state.version, current == nil || current == state.version else { return nil }
      return state
    default:
      return nil  // The output belongs to another kind of input.
    }
  }

  /// Whether a write of unknown outcome may have created this state, by the known history.
  private func isUseful(_ state: State) -> Bool {
    guard let knowledge = self.knowledge else { return true }
    if knowledge.taken.contains(state.version) { return false }
    if let values = knowledge.values[state.version], !values.contains(state.value) { return false }
    return knowledge.last.map { state.version <= $0 } ?? true
  }

  package func knowing(_ operations: [(input: Input, output: Output?)]) -> Self {
    var knowledge = Knowledge()
    var last: UInt64 = 0
    var isLimited = true
    for operation in operations {
      switch (operation.input, operation.output) {
      case (.write, .written(let version)?):
        knowledge.taken.insert(version)
        last = max(last, version)
      case (_, .value(let value, let version)?):
        knowledge.values[version, default: []].insert(value)
        knowledge.read.insert(value)
        last = max(last, version)
      case (_, .conflict(let current?)?):
        last = max(last, current)
      case (_, .conflict(nil)?):
        isLimited = false  // Any later version would explain the output.
      default: break
      }
    }
    knowledge.last = isLimited ? last : nil
    for case (.write(let value, _), nil) in operations where !knowledge.read.contains(value) {
      knowledge.unread = value
      break
    }
    var model = self
    model.knowledge = knowledge
    return model
  }

  package func simplified(_ input: Input) -> Input {
    guard case .write(let value, let condition) = input, let knowledge = self.knowledge, let unread = knowledge.unread,
      !knowledge.read.contains(value)
    else { return input }
    return .write(unread, ifVersion: condition)
  }

  package func isSpent(_ input: Input, in state: State) -> Bool {
    // Versions only grow, so a condition on an older version can never be met again.
    if case .write(_, let condition?) = input { condition < state.version } else { false }
  }

  package func describe(_ input: Input, _ output: Output?) -> String {
    let question =
      switch input {
      case .read: "read"
      case .write(let value, nil): "write(\(value))"
      case .write(let value, let version?): "write(\(value)) if at version \(version)"
      }
    let answer =
      switch output {
      case .value(let value, let version): "\(text(value)) at version \(version)"
      case .written(let version): "written as version \(version)"
      case .conflict(let current): "conflict" + (current.map { " with version \($0)" } ?? "")
      case nil: "?"
      }
    return "\(question) → \(answer)"
  }

  package func describe(_ state: State) -> String { "\(text(state.value)) at version \(state.version)" }
}

extension VersionedModel.Input: Encodable where Value: Encodable {}
extension VersionedModel.Input: Decodable where Value: Decodable {}
extension VersionedModel.Output: Encodable where Value: Encodable {}
extension VersionedModel.Output: Decodable where Value: Decodable {}
