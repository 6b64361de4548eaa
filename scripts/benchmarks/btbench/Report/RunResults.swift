// SPDX-License-Identifier: Apache-2.0

/// The results of a benchmark so far. They are kept if a later phase fails, because they may have taken hours.
struct RunResults: Sendable {
  var figures = Figures()
  /// The reasons why measurements failed, each after the measurement's name. An error that ended the whole benchmark
  /// has no name.
  private(set) var failures: [String] = []
  /// Further notes for the reader, for example about programs that are not installed.
  private(set) var notes: [String] = []
  private(set) var isInterrupted = false

  /// Collects results until `body` has ended, with or without an error.
  static func gather(_ body: (inout RunResults) async throws -> Void) async -> RunResults {
    var record = RunResults()
    do {
      try await body(&record)
    } catch {
      record.isInterrupted = error is CancellationError || Task.isCancelled
      record.failures.append(record.isInterrupted ? "interrupted" : "\(error)")
    }
    return record
  }

  mutating func addNote(_ text: String) {
    if !self.notes.contains(text) { self.notes.append(text) }
  }

  /// Performs a named measurement. If it fails, the error and the results so far are recorded.
  ///
  /// - Parameter log: a log whose last lines are added to an error.
  /// - Returns: whether it succeeded.
  /// - Throws: only if the whole benchmark was cancelled.
  @discardableResult
  mutating func attempt(
    _ name: String, log: String? = nil, _ body: (inout RunResults) async throws -> Void
  ) async throws -> Bool {
    do {
      try await body(&self)
      return true
    } catch let missing as MissingProgram {
      self.addNote("\(missing)")
    } catch {
      try Task.checkCancellation()
      self.failures.append("\(name): \(error)\(log.map { ExternalProgram.tail(of: $0) } ?? "")")
    }
    return false
  }
}

/// A program for comparison is not installed. Our own figures are still useful.
struct MissingProgram: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }
}
