// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf

/// Lets a copy into the domain replace only the file that it has compared with its source.
///
/// If the path has another file, the error has the reason `fileChanged` or `alreadyExists`.
package struct CopyCondition: Sendable {
  /// Nil if the path was free.
  private let compared: FileInfo?
  /// Whether the node checks the condition in the commit. Otherwise the client checks just before it.
  package let isCheckedByNode: Bool

  package init(compared: FileInfo?, isCheckedByNode: Bool) {
    (self.compared, self.isCheckedByNode) = (compared, isCheckedByNode)
  }

  /// Whether the error means that the node is too old to check a condition. Nothing was written then.
  package static func isUnsupported(_ error: BlocktreeError) -> Bool {
    CopyWriteMode.isUnsupported(error) || error.reason == .invalidRequest && error.metadata["field"] == "replaced"
  }

  func apply(to header: inout Blocktree_V1_WriteHeader) {
    guard self.isCheckedByNode else { return }
    if let compared { ReplacedFile(compared).apply(to: &header) } else { header.replaced.isAbsent = true }
  }

  /// Checks the condition, unless the node will do that.
  ///
  /// - Parameter modified: the time that the copy gets. A file with this time is accepted, because an earlier attempt
  ///   may have written it.
  package func check(
    at path: String, followsLink: Bool, modified: Timestamp? = nil, _ operations: some FileOperations
  ) async throws {
    if self.isCheckedByNode { return }
    var present: FileInfo?
    do {
      present = try await operations.stat(path, followsLink: followsLink)
    } catch let error as BlocktreeError where error.reason == .notFound {}
    if let present, present.isStale { throw BlocktreeError.destinationChanged }
    // No copy can replace a directory, and its own error explains that.
    if let present, present.type == .directory || present.modified == modified { return }
    guard present?.id == self.compared?.id, present?.contentToken == self.compared?.contentToken,
      present?.modified == self.compared?.modified
    else { throw BlocktreeError.destinationChanged }
  }
}

extension BlocktreeError {
  static let destinationChanged: BlocktreeError = BlocktreeError(
    code: .failedPrecondition, reason: .fileChanged, message: "The destination has changed since it was compared.")
}
