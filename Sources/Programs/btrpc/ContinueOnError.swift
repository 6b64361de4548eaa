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

  /// Prints the error of one of a command's paths, or throws it if the command must end.
  static func report(_ error: any Error, pathCount: Int) throws {
    if error is CancellationError || error is PipeClosed || pathCount == 1 { throw error }
    FailureOutput.print(error)
    self.hasFailedPath.set()
  }

  /// Changes paths in ``PathGroups``, and passes the results to `finish` in order. Treats errors as
  /// ``ClientCommand/forEach(_:_:)`` does. For a regular file, `change` must not print anything.
  static func change<Value: Sendable>(
    _ paths: [RemotePath], _ client: Client, _ change: @escaping @Sendable (PathGroups.Target) async throws -> Value,
    finish: (RemotePath, Value) throws -> Void
  ) async throws {
    try await PathGroups.forEach(paths, in: client, change: change) { path, result in
      do { try finish(path, result.get()) } catch { try self.report(error, pathCount: paths.count) }
    }
  }

  static func report(_ failure: PathFailure) throws {
    guard let error = failure.error as? BlocktreeError else { throw failure.error }
    guard error.affectsOneFile else { throw failure }
    FailureOutput.print(failure)
  }
}
