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
}

extension FileMode {
  /// Whether the mode has set-id bits that a write or a change of owner must clear. The set-group-id bit counts only if
  /// the group may execute the file; otherwise it has another meaning.
  package var hasEffectiveSetID: Bool { self != self.withoutEffectiveSetID }

  package var withoutEffectiveSetID: FileMode {
    FileMode(rawValue: self.rawValue & ~(self.rawValue & 0o010 != 0 ? 0o6000 : 0o4000))
  }
}
