// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The user's choice of the files that an upload or download copies.
package struct CopySelection: Sendable {
  /// Whether to skip files that have the same size and time at the destination.
  package var skipsUnchanged: Bool = false
  /// Whether a file that is newer at the destination must stay. So must one whose time is unknown, or that changes
  /// during the copy.
  package var keepsNewer: Bool = false
  package var exclusions: Exclusions = Exclusions()
  /// Whether to change nothing, and only record the files that would be copied.
  package var isDryRun: Bool = false
  /// Asks whether to replace the newer file at a path; nil if the user cannot be asked.
  package var confirmReplacement: (@Sendable (String) async throws -> Bool)?

  package init() {}

  /// Whether a file may replace the one at its destination. An update never replaces a newer file silently.
  ///
  /// - Parameter present: the modification time at the destination; nil if it has no file or link.
  package func permitsCopy(
    modified: Timestamp, to destination: String, over present: Timestamp?, _ results: CopyResults
  ) async throws -> Bool {
    guard self.skipsUnchanged, let present, present > modified else { return true }
    if self.keepsNewer {
      results.note("\(destination): skipped, because this file is newer than the source")
      return false
    }
    if let confirmReplacement, !self.isDryRun { return try await confirmReplacement(destination) }
    results.note(
      "\(destination): \(self.isDryRun ? "would replace" : "replacing") a file that is newer than the source; "
        + "--keep-newer skips such files")
    return true
  }

  /// Whether an error only means that the destination has changed since it was compared. If so, tells the user.
  package func skips(_ destination: String, after error: any Error, _ results: CopyResults) -> Bool {
    guard self.keepsNewer, let cause = PathFailure.cause(of: error) as? BlocktreeError, !cause.mayBeDone,
      cause.reason == .fileChanged || cause.reason == .alreadyExists
    else { return false }
    results.note("\(destination): skipped, because this file has changed during the copy, and may be newer")
    return true
  }
}
