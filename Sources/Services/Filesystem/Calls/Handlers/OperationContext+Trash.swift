// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema

/// Reads what a request says about the trash. Every request uses the trash unless it is `permanent`, and a permanent
/// one is refused if another field asks for the trash.
extension OperationContext {
  mutating func chooseTrash(_ header: Blocktree_V1_WriteHeader) throws(FilesystemError) {
    if header.permanent, header.keptSeconds > 0 { throw .fieldConflicts("kept_seconds", with: "permanent") }
    self.replacementTrashPolicy = header.permanent ? .nothing : .filesAndEmptyDirectories
    self.defaultSecondsInTrash = header.keptSeconds
  }

  mutating func chooseTrash(_ request: Blocktree_V1_TruncateRequest) {
    self.replacementTrashPolicy = request.permanent ? .nothing : .filesAndEmptyDirectories
    self.minimumAgeForTrash = request.minimumAgeSeconds
  }

  mutating func chooseTrash(_ request: Blocktree_V1_RenameRequest) throws(FilesystemError) {
    if request.permanent, request.replacesContents { throw .fieldConflicts("replaces_contents", with: "permanent") }
    if request.permanent, request.keptSeconds > 0 { throw .fieldConflicts("kept_seconds", with: "permanent") }
    self.replacementTrashPolicy =
      request.permanent ? .nothing : request.replacesContents ? .withContents : .filesAndEmptyDirectories
    self.defaultSecondsInTrash = request.keptSeconds
    self.minimumAgeForTrash = request.minimumAgeSeconds
  }

  /// - Returns: which files the removal moves to the trash.
  mutating func chooseTrash(_ request: Blocktree_V1_RemoveRequest) throws(FilesystemError) -> TrashPolicy {
    if request.permanent || request.withVersions {
      let other: String = request.permanent ? "permanent" : "with_versions"
      if request.toTrash { throw .fieldConflicts("to_trash", with: other) }
      if request.withContents { throw .fieldConflicts("with_contents", with: other) }
      if request.keptSeconds > 0 { throw .fieldConflicts("kept_seconds", with: other) }
      self.deletesVersions = !request.leavesVersions
      return .nothing
    }
    if request.leavesVersions { throw .fieldNeeds("leaves_versions", other: "permanent") }
    // The trash never takes a credential, and looking for a rule could wait for the parent cluster.
    if request.kind == .credential { return .nothing }
    self.defaultSecondsInTrash = request.keptSeconds
    self.minimumAgeForTrash = request.minimumAgeSeconds
    // A minimum age has its own rules for files that the trash cannot take.
    self.prefersTrash = !request.toTrash && !request.withContents && request.minimumAgeSeconds == 0
    return request.withContents ? .withContents : .filesAndEmptyDirectories
  }
}
