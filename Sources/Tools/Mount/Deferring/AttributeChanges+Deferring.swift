// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

extension FileMode {
  /// The rules for set-id bits are left to the domain, so nothing is deferred for files and directories with them.
  var hasSetIDBit: Bool { self.rawValue & 0o6000 != 0 }
}

extension AttributeChanges {
  /// Whether the mount can predict the result for a file of its principal that has no set-id bit.
  var canBeDeferred: Bool {
    self.owner == nil && self.access == nil && self.trash == nil && self.mode?.hasSetIDBit != true
      && self.unix?.mode?.hasSetIDBit != true
  }

  /// Whether a principal can lose a permission.
  func restricts(_ info: FileInfo) -> Bool {
    let mode: FileMode = self.mode ?? info.mode
    return info.mode.rawValue & ~mode.rawValue != 0 || mode.rawValue & ~info.mode.rawValue & 0o1000 != 0
      || self.group != nil && (self.group != info.owner || info.mode != info.mode.withoutGroupOnlyPermissions)
  }

  /// Merges two changes that can be deferred.
  func followed(by later: AttributeChanges) -> AttributeChanges {
    AttributeChanges(
      mode: later.mode ?? self.mode, group: later.group ?? self.group, accessed: later.accessed ?? self.accessed,
      modified: later.modified ?? self.modified, unix: later.unix?.applied(to: self.unix) ?? self.unix)
  }
}

extension FileInfo {
  /// Applies changes that can be deferred.
  mutating func apply(_ changes: AttributeChanges) {
    self.mode = changes.mode ?? self.mode
    self.group = changes.group ?? self.group
    self.accessed = changes.accessed ?? self.accessed
    self.modified = changes.modified ?? self.modified
    self.unix = changes.unix?.applied(to: self.unix) ?? self.unix
  }
}

extension UnixAttributes {
  fileprivate func applied(to former: UnixAttributes?) -> UnixAttributes {
    UnixAttributes(uid: self.uid ?? former?.uid, gid: self.gid ?? former?.gid, mode: self.mode ?? former?.mode)
  }
}
