// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Inodes
package import Sectors
package import Trust

/// The caller of an operation, and the operation's id.
package struct OperationContext: Sendable {
  package let caller: CallerIdentity
  package var operation: OperationID?
  /// Identifies the request, if it has an operation id.
  var fingerprint: RequestFingerprint?
  /// The holder of leases that has forgotten the names in this request; nil for none.
  package var leaseHolder: LeaseHolderID?
  var forgottenFiles: ForgottenFiles?
  /// Whether no earlier attempt of the operation can have been applied.
  package var isFirstAttempt = false
  /// Whether this is a `Write`, `Upload` or `Copy` that names no open file.
  var writesByPath: Bool = false
  /// Whether the request names an open file. All its attempts then commit in the same cluster.
  private(set) var isForOpenFile: Bool = false
  /// The mode and time that the request gives its file; see ``RepeatedOperation``.
  var requestedMode: Mode?
  var requestedModificationTime: FileTime?
  /// Which replaced files go to the trash.
  package var replacementTrashPolicy = TrashPolicy.nothing
  /// Seconds for which removed and replaced files are kept where no directory has a rule of its own.
  package var defaultSecondsInTrash: UInt32 = 0
  /// Files that were created and modified less than this many seconds ago skip the trash. 0 unless the request
  /// comes from a program that does not know about the trash.
  package var minimumAgeForTrash: UInt32 = 0
  /// Nil unless the request comes through a mount or WebDAV.
  var origin: RequestOrigin?
  /// Whether a removal deletes a file that the trash cannot take, instead of failing.
  package var prefersTrash: Bool = false
  /// Whether a removal that deletes a file also deletes its former versions.
  package var deletesVersions: Bool = false
  /// Whether the request is a transaction. It keeps the inodes themselves, compares no files, and is no editor's save.
  var isTransaction: Bool = false
  /// An item in the trash that uploads with this context must not displace, because it is being restored.
  package var protectedFile: FileID?
  /// The id and attributes of the file that the request creates.
  var preparedFile: PreparedFile?
  /// Whether the request creates a held file.
  var createsHeldFile: Bool = false
  /// Nil unless this is a client's change by path.
  var droppable: DroppableChange?
  /// For work that another task does for this operation; see ``Call/client``.
  let client: String? = Call.current.client

  package init(caller: CallerIdentity, operation: OperationID? = nil) {
    self.caller = caller
    self.operation = operation
  }

  /// The context of a request that names this file by the address of an opening.
  func about(_ file: FileID) -> OperationContext {
    var context = self
    context.fingerprint?.add(file)
    context.isForOpenFile = true
    return context
  }

  /// The principal that writes. Throws for anonymous callers, who may not write.
  func writingPrincipal() throws(FilesystemError) -> TreePath {
    guard let path = self.caller.path else { throw .permissionDenied }
    return path
  }

  var identifiedOperation: IdentifiedOperation? {
    guard let operation = self.operation, let path = self.caller.path else { return nil }
    return IdentifiedOperation(
      id: operation, principal: path, request: self.fingerprint, forgottenFiles: self.forgottenFiles)
  }
}

/// The program that a mount or a WebDAV server acts for.
struct RequestOrigin: Sendable {
  /// Nil if it is unknown.
  var process: UInt64?
  /// The token of the displaced content, if the mount has written all of it. Otherwise empty.
  var ownContentToken: String = ""
}

/// The removed or replaced files that go to the trash, if their directory has a trash rule or the request sets a
/// default.
package enum TrashPolicy: Hashable, Sendable {
  /// None. Removed files are deleted immediately.
  case nothing
  /// Files, and empty directories that are removed. An empty directory that is replaced is deleted.
  case filesAndEmptyDirectories
  /// All files and directories, including directories with contents.
  case withContents
}

/// The id and attributes that a client has chosen for a new file. A class, so that other requests stay small.
final class PreparedFile: Sendable {
  let fileID: FileID?
  let group: TreePath?
  let mode: Mode?
  /// Nanoseconds since 1970 UTC.
  let accessed: FileTime?

  init(_ message: Blocktree_V1_PreparedFile) throws(FilesystemError) {
    let group: TreePath? = message.group.isEmpty ? nil : try TreePath(request: message.group)
    let mode: Mode? = UInt16(exactly: message.mode).flatMap { Mode(rawValue: $0) }
    guard mode != nil else { throw .invalid(field: "mode") }
    self.accessed = message.hasAccessed ? try message.accessed.validatedTime("accessed") : nil
    self.fileID = try? FileID(message.fileID)
    self.group = group
    self.mode = message.hasMode ? mode : nil
  }
}
