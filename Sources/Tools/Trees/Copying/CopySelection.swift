// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The user's choice of the files that an upload or download copies.
package struct CopySelection: Sendable {
  /// Whether to skip files that have the same size and time at the destination, or are newer there. A file whose time
  /// is unknown stays, too, and so does one that changes during the copy.
  package var isUpdate: Bool = false
  package var exclusions: Exclusions = Exclusions()
  /// Whether to change nothing, and only record the files that would be copied.
  package var isDryRun: Bool = false

  package init() {}

  /// Whether a file may replace the one at its destination. If not, tells the user.
  ///
  /// - Parameter present: the modification time at the destination; nil if it has no file or link.
  package func permitsCopy(
    modified: Timestamp, to destination: String, over present: Timestamp?, _ results: CopyResults
  ) -> Bool {
    guard self.isUpdate, let present, present > modified else { return true }
    results.note("\(destination): skipped, because this file is newer than the source")
    return false
  }

  /// Whether an error only means that the destination has changed since it was compared. If so, tells the user.
  package func skips(_ destination: String, after error: any Error, _ results: CopyResults) -> Bool {
    guard self.isUpdate, let cause = PathFailure.cause(of: error) as? BlocktreeError, !cause.mayBeDone,
      cause.reason == .fileChanged || cause.reason == .alreadyExists
    else { return false }
    results.note("\(destination): skipped, because this file has changed during the copy, and may be newer")
    return true
  }
}
