// SPDX-License-Identifier: Apache-2.0

/// A list for each key, with two operations: append a value, and read the whole list. One read shows the order of all
/// earlier appends, so list histories reveal more faults than register histories.
package struct ListModel<Value: Hashable & Sendable>: Model {
  package enum Input: Hashable, Sendable {
    case append(Value)
    case read
  }

  package enum Output: Hashable, Sendable {
    case appended
    case values([Value])
  }

  package let initialState: [Value]
  /// The longest list that any read returned, if the history is known.
  private var longestRead: [Value]?

  package init(initially values: [Value] = []) { self.initialState = values }

  package func step(_ state: [Value], _ input: Input, _ output: Output?) -> [Value]? {
    switch (input, output) {
    case (.append(let value), let output) where output == nil || output == .appended:
      guard let longest = self.longestRead else { return state + [value] }
      // The longest read list must grow from this state, unless that read has already been placed. In that case no
      // longer list is read later, and appends of unknown outcome explain nothing more.
      guard state.count < longest.count else { return output == nil ? nil : state + [value] }
      return value == longest[state.count] ? state + [value] : nil
    case (.read, nil): return state
    case (.read, .values(let values)): return values == state ? state : nil
    default: return nil  // The output belongs to another kind of input.
    }
  }

  package func knowing(_ operations: [(input: Input, output: Output?)]) -> Self {
    var model = self
    var longest: [Value] = []
    for case (_, .values(let values)?) in operations where values.count > longest.count { longest = values }
    model.longestRead = longest
    return model
  }

  package func describe(_ input: Input, _ output: Output?) -> String {
    let question =
      switch input {
      case .append(let value): "append(\(value))"
      case .read: "read"
      }
    let answer =
      switch output {
      case .appended: "appended"
      case .values(let values): "\(values)"
      case nil: "?"
      }
    return "\(question) → \(answer)"
  }
}

extension ListModel.Input: Encodable where Value: Encodable {}
extension ListModel.Input: Decodable where Value: Decodable {}
extension ListModel.Output: Encodable where Value: Encodable {}
extension ListModel.Output: Decodable where Value: Decodable {}
