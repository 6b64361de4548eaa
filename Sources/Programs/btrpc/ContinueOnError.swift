// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// One of many files to process: if it fails, the others are still processed.
enum ContinueOnError {
  /// Set when one of several paths of this command has failed, which was printed. The command prints the results of the
  /// others, and then ends with status 1.
  static let hasFailedPath = LatchingFlag()

  /// Runs `body`. Prints an error that concerns only this file, and throws one that would affect all files.
  ///
  /// - Returns: whether it succeeded. A file that another client has removed counts as done.
  static func perform(_ path: RemotePath, _ body: () async throws -> Void) async throws -> Bool {
    do {
      try await body()
      return true
    } catch let error as BlocktreeError {
      let failure = PathFailure(path: path.text, error: error)
      guard error.affectsOneFile else { throw failure }
      if error.reason == .notFound { return true }
      CommandOutput.flushQuietly()
      CommandOutput.printError(ErrorText.line(for: failure))
      return false
    }
  }
}
