// SPDX-License-Identifier: Apache-2.0

/// Identifies an operation within a history. Identifiers are ordered as the operations were recorded.
package struct OperationID: Hashable, Comparable, Sendable, Codable, CustomStringConvertible {
  package let index: Int

  package static func < (left: Self, right: Self) -> Bool { left.index < right.index }
  package var description: String { "#\(self.index)" }
}

/// The operations that clients invoked, with their results and times: the input of `check`.
///
/// Ticks may come from any clock that all clients share and that never goes back: one machine's monotonic clock in
/// nanoseconds or, in a simulation, a count of recorded events. An operation precedes another if its return has a
/// smaller tick than the other's invocation. Operations with equal ticks overlap, so coarse ticks can hide faults.
package struct History<M: Model> {
  package struct Operation {
    package let id: OperationID
    /// The client that invoked the operation. Used in reports only; the order of one client's operations follows from
    /// the ticks.
    package let client: Int
    /// The object that the operation is about. A history is linearizable if the history of each key is, so keys are
    /// checked separately.
    package let key: String
    package let input: M.Input
    /// Nil while the outcome is unknown.
    package fileprivate(set) var output: M.Output?
    package let invoked: UInt64
    /// Nil while the outcome is unknown: the operation may take effect at any time after its invocation, or never.
    package fileprivate(set) var returned: UInt64?
  }

  private var records: [Operation?] = []

  package init() {}

  /// All operations that were not discarded, in the order of recording.
  package var operations: [Operation] { self.records.compactMap { $0 } }

  /// Records an invocation. The outcome is unknown until `complete` or `discard` is called, and stays unknown if
  /// neither is called because the client timed out, lost its connection or crashed.
  package mutating func invoke(_ input: M.Input, on key: String = "", by client: Int, at tick: UInt64) -> OperationID {
    let id = OperationID(index: self.records.count)
    self.records.append(
      Operation(id: id, client: client, key: key, input: input, output: nil, invoked: tick, returned: nil))
    return id
  }

  /// Records the result of a pending operation. The tick must not be before the invocation.
  package mutating func complete(_ id: OperationID, with output: M.Output, at tick: UInt64) {
    guard let record = self.records[id.index] else { preconditionFailure("\(id) was discarded.") }
    precondition(record.returned == nil, "\(id) has returned already.")
    precondition(record.invoked <= tick, "\(id) returns before it is invoked.")
    self.records[id.index]?.output = output
    self.records[id.index]?.returned = tick
  }

  /// Removes an operation that certainly had no effect and never will, such as a refused one.
  package mutating func discard(_ id: OperationID) {
    precondition(self.records[id.index]?.returned == nil, "\(id) has returned already.")
    self.records[id.index] = nil
  }

  /// Records a completed operation.
  @discardableResult
  package mutating func add(
    _ input: M.Input, _ output: M.Output, on key: String = "", by client: Int, from invoked: UInt64, to returned: UInt64
  ) -> OperationID {
    let id = self.invoke(input, on: key, by: client, at: invoked)
    self.complete(id, with: output, at: returned)
    return id
  }

  /// Records an operation of unknown outcome.
  @discardableResult
  package mutating func addUnknown(
    _ input: M.Input, on key: String = "", by client: Int, from invoked: UInt64
  ) -> OperationID {
    self.invoke(input, on: key, by: client, at: invoked)
  }

  /// Appends the operations of another recorder that used the same clock. They get new identifiers.
  package mutating func append(_ other: Self) {
    for operation in other.operations {
      let id = self.invoke(operation.input, on: operation.key, by: operation.client, at: operation.invoked)
      guard let output = operation.output, let returned = operation.returned else { continue }
      self.complete(id, with: output, at: returned)
    }
  }
}

// Allows tests to save the history of a failed run, and clients in other processes to send theirs.
extension History.Operation: Sendable where M.Input: Sendable, M.Output: Sendable {}
extension History: Sendable where M.Input: Sendable, M.Output: Sendable {}
extension History.Operation: Encodable where M.Input: Encodable, M.Output: Encodable {}
extension History.Operation: Decodable where M.Input: Decodable, M.Output: Decodable {}
extension History: Encodable where M.Input: Encodable, M.Output: Encodable {}
extension History: Decodable where M.Input: Decodable, M.Output: Decodable {}
