// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation

/// Prints the outcomes of messages.
enum MessageReport {
  private struct Row: Encodable {
    var process: String
    var actor: String?
    var type: String?
    /// In base64.
    var data: Data?
    /// Nil if the answer is not text.
    var text: String?
    var error: Failure?
  }

  private struct Failure: Encodable {
    var reason: String
    var message: String
    var mayBeDone: Bool
  }

  /// Describes an error. Never advises a retry if a program may have the message.
  static func text(for error: BlocktreeError) -> String {
    guard error.mayBeDone, error.reason != .messageExpired, error.reason != .actorStopped else {
      return ErrorText.text(for: error)
    }
    let cause = error.message.hasSuffix(".") ? String(error.message.dropLast()) : error.message
    return "the call broke off (\(cause)); the message may have been handled, so check before you repeat it"
  }

  /// Prints the result of each host, and throws the exit status if any has failed.
  ///
  /// - Parameter payload: returns the answer; nil for a message without a reply.
  static func print<Answer>(
    _ results: [HostResult<Answer>], asJSON: Bool, payload: (Answer) -> MessagePayload?
  ) throws {
    let rows: [Row] = results.map { host in
      var row = Row(process: host.process, actor: host.actor.isEmpty ? nil : host.actor)
      switch host.result.map(payload) {
      case .success(let answer?):
        (row.type, row.data) = (answer.typeName, Data(answer.bytes))
        row.text = String(validating: answer.bytes, as: UTF8.self)
      case .success(nil): break
      case .failure(let error):
        row.error = Failure(
          reason: error.reason?.rawValue ?? "\(error.code)", message: self.text(for: error), mayBeDone: error.mayBeDone)
      }
      return row
    }
    if asJSON { try JSONOutput.print(rows) } else { for row in rows { try self.printLines(of: row) } }
    if rows.contains(where: { $0.error?.mayBeDone ?? true }) { FailureOutput.noteMayBeDone() }
    if rows.contains(where: { $0.error != nil }) { throw ExitCode.failure }
  }

  private static func printLines(of row: Row) throws {
    let host = row.actor ?? row.process
    if let error = row.error {
      try CommandOutput.flush()
      return CommandOutput.printError(Terminal.escaped("btrpc: \(host): \(error.message)"))
    }
    let text = row.text ?? row.data.map { "(\($0.count) bytes that are not text; use --json)" } ?? "received"
    var lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
    if lines.count > 1, lines.last == "" { lines.removeLast() }
    for line in lines { try CommandOutput.printLine("\(host): \(line)") }
  }
}
