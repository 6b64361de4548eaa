// SPDX-License-Identifier: Apache-2.0

internal import Trees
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
    } catch {
      if (error as? BlocktreeError)?.reason == .notFound { return true }
      try self.report(PathFailure(path: path.text, error: error))
      return false
    }
  }

  static func report(_ failure: PathFailure) throws {
    guard let error = failure.error as? BlocktreeError else { throw failure.error }
    guard error.affectsOneFile else { throw failure }
    FailureOutput.print(failure)
  }
}
