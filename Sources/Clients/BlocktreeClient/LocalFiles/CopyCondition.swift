// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf

/// Lets a copy into the domain replace only the file that it has compared with its source.
///
/// If the path has another file, the error has the reason `fileChanged` or `alreadyExists`.
package struct CopyCondition: Sendable {
  /// Nil if the path was free.
  private let compared: FileInfo?

  package init(compared: FileInfo?) { self.compared = compared }

  /// Lets the node check the condition in the commit of a write.
  func apply(to header: inout Blocktree_V1_WriteHeader) {
    if let compared { ReplacedFile(compared).apply(to: &header) } else { header.replaced.isAbsent = true }
  }

  /// Checks the condition just before a change that takes none, such as a rename.
  package func check(at path: String, _ operations: some FileOperations) async throws {
    var present: FileInfo?
    do {
      present = try await operations.stat(path, followsLink: false)
    } catch let error as BlocktreeError where error.reason == .notFound {}
    if let present, present.isStale { throw BlocktreeError.destinationChanged }
    // No copy can replace a directory, and its own error explains that.
    if present?.type == .directory { return }
    guard present?.id == self.compared?.id, present?.contentToken == self.compared?.contentToken,
      present?.modified == self.compared?.modified
    else { throw BlocktreeError.destinationChanged }
  }
}

extension BlocktreeError {
  static let destinationChanged: BlocktreeError = BlocktreeError(
    code: .failedPrecondition, reason: .fileChanged, message: "The destination has changed since it was compared.")
}
