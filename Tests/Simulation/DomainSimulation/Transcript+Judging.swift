// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

extension Transcript {
  /// Reports an error that no fault explains.
  func judge(_ error: BlocktreeError, of event: EventID, _ text: String, on key: String, by person: Person) {
    let isTransient =
      error.code == .unavailable || error.code == .deadlineExceeded || error.code == .aborted
      || error.code == .cancelled || error.code == .failedPrecondition || error.code == .resourceExhausted
      || error.reason == .noSuchActor || error.reason == .noSuchService
    if isTransient, self.hasFault(during: event) { return }
    self.report("no fault explains this error: \(person.name): \(text) → \(error)", on: key)
  }

  /// Reports an operation that took much longer than a client may try. In a mounted folder, an operation takes several
  /// calls.
  func judgeDuration(of event: EventID, _ text: String, on key: String, by person: Person) {
    guard person.folder == nil, let duration = self.duration(of: event), duration > Person.timeout * 2 else { return }
    self.report("this took \(duration): \(person.name): \(text)", on: key)
  }

  /// Lets a person do something that must succeed, unless a fault explains the error.
  ///
  /// - Parameter permitted: reasons of errors that need no explanation.
  /// - Returns: whether it has succeeded.
  @discardableResult
  func attempt(
    _ text: String, on key: String, by person: Person, permitting permitted: Set<BlocktreeError.Reason> = [],
    _ body: () async throws -> Void
  ) async throws -> Bool {
    let event = self.begin(text, by: person.name, on: key)
    do {
      try await body()
      self.end(event, "done")
      return true
    } catch let error as BlocktreeError {
      self.end(event, "\(error)")
      if error.reason.map(permitted.contains) ?? false { return false }
      self.judge(error, of: event, text, on: key, by: person)
      return false
    }
  }
}
