// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Linearizability
import Synchronization

/// Records the operations of all people on objects of one kind, and their outcomes.
final class Observations<Kind: Model>: Sendable where Kind.Input: Sendable, Kind.Output: Sendable, Kind: Sendable {
  private struct State {
    var history = History<Kind>()
    var events: [OperationID: Transcript.EventID] = [:]
    /// Counts recorded events.
    var tick: UInt64 = 0

    mutating func nextTick() -> UInt64 {
      self.tick += 1
      return self.tick
    }
  }

  private let model: Kind
  private let transcript: Transcript
  private let state = Mutex(State())

  init(_ model: Kind, _ transcript: Transcript) {
    self.model = model
    self.transcript = transcript
  }

  /// Performs an operation, and notes its outcome.
  ///
  /// - Parameters:
  ///   - isAllowed: whether the person has the rights for it. Otherwise it must be refused.
  ///   - isRead: whether it changes nothing, so that a failure says nothing.
  ///   - isTransfer: whether the client limits only pauses, not the whole operation.
  ///   - outcome: the outcome that an error stands for; nil if the operation has failed.
  func observe(
    _ input: Kind.Input, on key: String, by person: Person, isAllowed: Bool = true, isRead: Bool,
    isTransfer: Bool = false, outcome: (BlocktreeError) -> Kind.Output?, _ body: () async throws -> Kind.Output
  ) async throws {
    let text = self.model.describe(input, nil).replacing(" → ?", with: "")
    let event = self.transcript.begin(text, by: person.name, on: key)
    defer { if !isTransfer { self.transcript.judgeDuration(of: event, text, on: key, by: person) } }
    let id = isAllowed ? self.invoke(input, on: key, by: person, event) : nil
    do {
      self.complete(id, event, input, try await body(), on: key, by: person)
    } catch let error as BlocktreeError {
      let isRefusal = [.permissionDenied, .notFound, .alreadyExists, .unauthenticated].contains(error.code)
      if !isAllowed, isRefusal {
        self.transcript.end(event, "refused")
      } else if isAllowed, let output = outcome(error) {
        self.complete(id, event, input, output, on: key, by: person)
      } else {
        self.transcript.end(event, "\(error)")
        if let id, isRead || error.hadNoEffect { self.state.withLock { $0.history.discard(id) } }
        self.transcript.judge(error, of: event, text, on: key, by: person)
      }
    }
  }

  /// Numbers the present moment.
  func nextTick() -> UInt64 { self.state.withLock { $0.nextTick() } }

  /// Notes an operation that took effect at any moment of a period.
  func note(
    _ input: Kind.Input, _ output: Kind.Output, on key: String, by person: Person, during period: ClosedRange<UInt64>
  ) {
    self.state.withLock {
      _ = $0.history.add(
        input, output, on: key, by: person.role.rawValue, from: period.lowerBound, to: period.upperBound)
    }
  }

  private func invoke(
    _ input: Kind.Input, on key: String, by person: Person, _ event: Transcript.EventID
  ) -> OperationID {
    self.state.withLock { state in
      let id = state.history.invoke(input, on: key, by: person.role.rawValue, at: state.nextTick())
      state.events[id] = event
      return id
    }
  }

  private func complete(
    _ id: OperationID?, _ event: Transcript.EventID, _ input: Kind.Input, _ output: Kind.Output, on key: String,
    by person: Person
  ) {
    let text = self.model.describe(input, output)
    self.transcript.end(event, String(text.split(separator: " → ").last ?? ""))
    guard let id else {
      return self.transcript.report("\(person.name) may not do this, but it succeeded: \(text)", on: key)
    }
    self.state.withLock { $0.history.complete(id, with: output, at: $0.nextTick()) }
  }

  /// Reports a violation unless the history is linearizable.
  func check() {
    let (history, events) = self.state.withLock { ($0.history, $0.events) }
    switch Linearizability.check(history, against: self.model) {
    case .linearizable: return
    case .violated(let explanation), .undecided(let explanation):
      let event = explanation.unplaced.first.flatMap { events[$0] }
      self.transcript.report(explanation.text, on: explanation.key, after: event)
    }
  }
}
