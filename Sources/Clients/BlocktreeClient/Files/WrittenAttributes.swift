// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import SwiftProtobuf

/// Attributes that are set in the same atomic step as a write to an open file. Nil values do not change.
package struct WrittenAttributes: Hashable, Sendable {
  /// Only the owner of the file may set the mode.
  package var mode: FileMode?
  package var accessed: Timestamp?
  /// Replaces the time of the write.
  package var modified: Timestamp?
  /// Whether to clear the set-id bits, including those in ``mode``, as for a write by a user who may not keep them.
  /// They stay if the caller may not set the mode.
  package var clearsSetID: Bool

  package init(
    mode: FileMode? = nil, accessed: Timestamp? = nil, modified: Timestamp? = nil, clearsSetID: Bool = false
  ) {
    self.mode = mode
    self.accessed = accessed
    self.modified = modified
    self.clearsSetID = clearsSetID
  }

  package var isEmpty: Bool { self == WrittenAttributes() }

  var message: Blocktree_V1_WrittenAttributes {
    .with {
      if let mode { $0.mode = UInt32(mode.rawValue) }
      if let accessed { $0.accessed = .init(nanoseconds: accessed.sinceEpoch) }
      if let modified { $0.modified = .init(nanoseconds: modified.sinceEpoch) }
      $0.clearsSetID = self.clearsSetID
    }
  }

  /// The attributes that the file does not have yet, except for set-id bits that were to be cleared.
  func missing(in info: FileInfo) -> AttributeChanges {
    let mode = self.clearsSetID ? self.mode?.withoutEffectiveSetID : self.mode
    return AttributeChanges(
      mode: mode == info.mode ? nil : mode, accessed: self.accessed == info.accessed ? nil : self.accessed,
      modified: self.modified == info.modified ? nil : self.modified)
  }
}

extension OpenFile {
  /// Sets the attributes that the process did not set: processes of earlier releases only write the bytes.
  ///
  /// - Parameter info: the file after the write.
  func setMissingAttributes(_ attributes: WrittenAttributes, _ info: FileInfo) async throws -> FileInfo {
    var info = info
    let missing = attributes.missing(in: info)
    if missing != AttributeChanges() { info = try await self.setAttributes(missing) }
    guard attributes.clearsSetID, info.mode.hasEffectiveSetID else { return info }
    do {
      return try await self.setAttributes(AttributeChanges(mode: info.mode.withoutEffectiveSetID))
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      return info
    }
  }
}

extension FileMode {
  /// Whether the mode has set-id bits that a write or a change of owner must clear. The set-group-id bit counts only if
  /// the group may execute the file; otherwise it has another meaning.
  package var hasEffectiveSetID: Bool { self != self.withoutEffectiveSetID }

  package var withoutEffectiveSetID: FileMode {
    FileMode(rawValue: self.rawValue & ~(self.rawValue & 0o010 != 0 ? 0o6000 : 0o4000))
  }
}
