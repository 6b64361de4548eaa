// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trees
internal import CommandParsing

private import struct Synchronization.Atomic

/// A failed call whose text is already written.
struct StatusFailure: Error, CustomStringConvertible {
  let status: BlocktreeError
  let description: String
}

/// Prints failures on standard error: a line of text, or with `--json` an object on one line.
enum FailureOutput {
  private struct Failure: Encodable {
    /// gRPC's name, such as NOT_FOUND.
    var code: String
    var reason: String?
    var message: String
    var path: String?
    var metadata: [String: String] = [:]
    var mayBeDone: Bool = false
  }

  /// Read from the arguments, so that it also holds for a command line that cannot be parsed.
  static let isJSON: Bool = ProgramArguments.texts.dropFirst().prefix { $0 != "--" }.contains("--json")
  private static let hasPrinted: Atomic<Bool> = Atomic(false)

  private static let mayBeDone: Atomic<Bool> = Atomic(false)

  /// Marks the command's failure as one after which its change may have been made, whatever the error says.
  static func noteMayBeDone() { self.mayBeDone.store(true, ordering: .relaxed) }

  @Sendable static func print(_ error: any Error) {
    CommandOutput.flushQuietly()
    guard self.isJSON else { return CommandOutput.printError(ErrorText.line(for: error)) }
    var failure: Failure = Failure(code: "UNKNOWN", message: ErrorText.message(for: error))
    failure.path = (error as? PathFailure)?.path ?? (error as? CommandFailure)?.path
    let cause: any Error = PathFailure.cause(of: error)
    if let status = cause as? BlocktreeError ?? (cause as? StatusFailure)?.status {
      (failure.code, failure.reason) = (status.code.description, status.reason?.rawValue)
      (failure.metadata, failure.mayBeDone) = (status.metadata, status.mayBeDone)
    } else if cause is CancellationError {
      (failure.code, failure.mayBeDone) = ("CANCELLED", true)
    }
    self.print(failure)
  }

  static func printUsageError(_ message: String) { self.print(Failure(code: "INVALID_ARGUMENT", message: message)) }

  /// For a command that fails after printing only text, or the status of a program that it has run.
  static func printUnlessPrinted(status: Int32) {
    if self.hasPrinted.load(ordering: .relaxed) { return }
    self.print(Failure(code: "UNKNOWN", message: "the command has ended with status \(status)"))
  }

  /// For a process that only passes on the status of another `btrpc`, which prints the failure.
  static func leaveToChild() { self.hasPrinted.store(true, ordering: .relaxed) }

  private static func print(_ failure: Failure) {
    var failure: Failure = failure
    if self.mayBeDone.load(ordering: .relaxed) { failure.mayBeDone = true }
    self.hasPrinted.store(true, ordering: .relaxed)
    CommandOutput.printError((try? JSONOutput.text(failure, pretty: false)) ?? failure.message)
  }
}
