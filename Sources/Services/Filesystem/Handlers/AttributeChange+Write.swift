// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import Trust

extension AttributeChange {
  /// The attributes that a write sets on an open file; nil for none.
  ///
  /// - Parameter place: must be an open file. For other files, clients set attributes with a separate request.
  init?(_ header: Blocktree_V1_WriteHeader, of place: WriteTarget) throws(FilesystemError) {
    guard header.hasAttributes else { return nil }
    guard case .openFile = place else { throw .invalid(field: "attributes") }
    let attributes = header.attributes
    self.init()
    if attributes.hasMode {
      guard let bits = UInt16(exactly: attributes.mode), let mode = Mode(rawValue: bits) else {
        throw .invalid(field: "mode")
      }
      self.mode = mode
    }
    if attributes.hasAccessed { self.accessed = try attributes.accessed.validatedTime("accessed") }
    if attributes.hasModified { self.modified = try attributes.modified.validatedTime("modified") }
    self.clearsSetID = attributes.clearsSetID
  }
}
