// SPDX-License-Identifier: Apache-2.0

internal import Transport
internal import Trust

/// Remembers why relays have not connected to processes, for error messages.
///
/// A relay answers at once, but a dial to a private address takes seconds to fail. Many callers give up before that, so
/// the error of the dial cannot bring them the answer.
struct RelayAnswers {
  /// Longer than the pauses between requests, so that an answer is known throughout an outage.
  static let lifetime: Duration = .seconds(15)
  private static let processCountMax: Int = 4_096

  private var answers: [TreePath: (text: String, end: ContinuousClock.Instant)] = [:]

  func answer(about process: TreePath, now: ContinuousClock.Instant) -> String? {
    self.answers[process].flatMap { now < $0.end ? $0.text : nil }
  }

  /// Records the error of a request. An error without a reason, such as a timeout, is not an answer.
  mutating func record(
    _ error: StatusDetails, from relay: TreePath, about process: TreePath, now: ContinuousClock.Instant
  ) {
    guard let reason = error.reason, reason != StatusDetails.notBegunReason else { return }
    let text: String =
      switch reason {
      case "PROCESS_NOT_CONNECTED": "\(process) is not connected to \(relay)"
      case "CONNECTION_NOT_MADE": "\(process) is connected to \(relay), but cannot open another connection"
      default: "\(relay) does not relay to \(process) (\(reason))"
      }
    if self.answers.count >= Self.processCountMax { self.answers = [:] }
    self.answers[process] = (text, now + Self.lifetime)
  }

  mutating func forget(_ process: TreePath) { self.answers[process] = nil }
}
