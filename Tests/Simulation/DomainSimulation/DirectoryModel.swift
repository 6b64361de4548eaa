// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Linearizability

/// The sequential behaviour of a directory that people create, fill and remove.
struct DirectoryModel: Model {
  struct State: Hashable, Sendable {
    /// Nil if the directory does not exist.
    var names: Set<String>?
  }

  enum Input: Hashable, Sendable {
    case make
    /// Creates the directory unless it exists.
    case ensure
    /// Moves the directory to the trash, if it is empty.
    case discard
    case addFile(String)
    case removeFile(String)
    case list
  }

  enum Output: Hashable, Sendable {
    case done, missing, exists, occupied
    case names(Set<String>)

    /// The outcome that an error stands for; nil if the operation has failed.
    init?(_ error: BlocktreeError) {
      switch error.reason {
      case .notFound: self = .missing
      case .alreadyExists: self = .exists
      case .notEmpty: self = .occupied
      default: return nil
      }
    }
  }

  var initialState: State { State() }

  func step(_ state: State, _ input: Input, _ output: Output?) -> State? {
    var next = state
    let truth: Output
    switch (input, state.names) {
    case (.make, nil), (.ensure, nil):
      truth = .done
      next.names = []
    case (.make, _): truth = .exists
    case (.ensure, _): truth = .done
    case (_, nil): truth = .missing
    case (.discard, let names?):
      truth = names.isEmpty ? .done : .occupied
      if names.isEmpty { next.names = nil }
    case (.addFile(let name), let names?):
      truth = names.contains(name) ? .exists : .done
      next.names = names.union([name])
    case (.removeFile(let name), let names?):
      truth = names.contains(name) ? .done : .missing
      next.names = names.subtracting([name])
    case (.list, let names?): truth = .names(names)
    }
    return output == nil || output == truth ? next : nil
  }

  func describe(_ input: Input, _ output: Output?) -> String {
    let answer =
      switch output {
      case .names(let names): "{\(names.sorted().joined(separator: ", "))}"
      case let output?: "\(output)"
      case nil: "?"
      }
    return "\(input) → \(answer)"
  }

  func describe(_ state: State) -> String {
    state.names.map { "{\($0.sorted().joined(separator: ", "))}" } ?? "no directory"
  }
}
