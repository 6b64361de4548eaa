// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

// Attributes that are set in the same atomic step as a write.

extension ContentChange {
  private var requestedAttributes: AttributeChange? {
    if case .write(_, _, let attributes, _) = self { attributes } else { nil }
  }

  /// The attributes to set together with the content; nil for none.
  ///
  /// - Throws: when the caller may not set them. The caller must already have write permission.
  func permittedAttributes(
    of record: InodeRecord, _ access: PathAccess, _ filesystem: Filesystem, _ request: OperationContext
  ) async throws(FilesystemError) -> AttributeChange? {
    guard var change = self.requestedAttributes else { return nil }
    let clearsSetID = change.clearsSetID
    change.clearsSetID = false
    try await filesystem.requireMaySetAttributes(change, of: record, access, mayWrite: true, request)
    let part = record.attributes.part
    let mode = change.mode ?? part.rules.mode
    if clearsSetID, mode != mode.withoutEffectiveSetID || !part.extendedAttributes.isEmpty {
      var cleared = change
      cleared.clearsSetID = true
      cleared.mode = change.mode?.withoutEffectiveSetID
      // If the caller may not set the mode, the set-user-ID and set-group-ID bits stay.
      do throws(FilesystemError) {
        try await filesystem.requireMaySetAttributes(cleared, of: record, access, mayWrite: true, request)
        change = cleared
      } catch {
        guard case .permissionDenied = error else { throw error }
      }
    }
    return change == AttributeChange() ? nil : change
  }
}
