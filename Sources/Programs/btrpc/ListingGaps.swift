// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trees
internal import Trust

/// Reports the parts of a listing that could not be read. The command continues, and ends with status 1.
enum ListingGaps {
  /// Reports an entry whose description was requested, and could not be read.
  static func check(_ entry: DirectoryEntry, at path: String) {
    switch entry.listedInfo {
    case .known, .withheld: break
    case .damaged: self.report("the stored data is damaged; for details, see 'btrpc stat'", at: path)
    case .unavailable: self.report("this cannot be read now; for details, see 'btrpc stat'", at: path)
    }
  }

  /// Reports the items of a trash whose descriptions could not be read.
  static func check(_ files: [TrashedFile]) {
    for file in files { self.check(file.entry, at: file.currentPath.description) }
  }

  /// Reports an error, unless it means that the file is absent or closed to the caller.
  static func check(_ error: BlocktreeError, at path: String) {
    if LookupFailure(error) == .unknown { self.report(ErrorText.sentence(for: error), at: path) }
  }

  /// Reports a path that the result of a walk lacks, also a private one. A path that has vanished counts, too,
  /// because it may have been moved to a place that the walk has passed.
  @Sendable static func report(_ path: RemotePath, _ error: BlocktreeError) {
    FailureOutput.print(PathFailure(path: path.text, error: error))
    ContinueOnError.hasFailedPath.set()
  }

  /// The target of a symbolic link; nil if it cannot be read.
  static func target(ofLink path: String, _ client: Client) async throws -> String? {
    do { return try await client.readSymbolicLink(path) } catch let error as BlocktreeError {
      self.check(error, at: path)
      return nil
    }
  }

  private static func report(_ problem: String, at path: String) {
    CommandOutput.printNote(problem, about: path)
    ContinueOnError.hasFailedPath.set()
  }
}
