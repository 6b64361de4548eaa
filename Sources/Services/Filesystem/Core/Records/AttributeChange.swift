// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

/// Attributes to set on a file; nil leaves an attribute unchanged.
package struct AttributeChange: Hashable, Sendable {
  package var mode: Mode?
  package var owner: TreePath?
  package var group: TreePath?
  package var access: [AccessEntry]?
  /// Nanoseconds since 1970 UTC.
  package var accessed: FileTime?
  /// Nanoseconds since 1970 UTC.
  package var modified: FileTime?
  /// Owner, group and mode that only Unix machines use.
  package var unix: UnixAttributes?
  /// Whether to clear the set-user-ID and set-group-ID bits of modes that this change does not set.
  package var clearsSetID = false
  /// The rule for files that are removed from the directory.
  package var trash: TrashRule?

  package init() {}

  /// Whether the change sets any attribute other than the owner and times. Only the owner of the file or of the root
  /// directory may do that. Properties that are added to this type later count, too, unless they are excluded here.
  var requiresFileOwner: Bool {
    var rules = self
    (rules.owner, rules.accessed, rules.modified) = (nil, nil, nil)
    return rules != AttributeChange()
  }

  /// Whether every writer of a share may make this change. Programs set modes when they save a file, and modes give no
  /// access in a share. The change must not open the file under a name outside, or in a closed directory later.
  func isForShareWriters(of record: InodeRecord, mayHaveNameOutside: Bool) -> Bool {
    let rules: AccessRules = record.attributes.part.rules
    let (mode, group): (Mode, TreePath) = (self.mode ?? rules.mode, self.group ?? rules.group)
    guard self.trash == nil, (self.access ?? rules.entries) == rules.entries else { return false }
    if mode == rules.mode, group == rules.group { return true }
    return !mayHaveNameOutside && [rules.group, rules.owner, .root].contains(group)
      && (record.attributes.part.type == .directory || mode == mode.withoutEffectiveSetID)
  }

  /// - Parameter version: the version of the content to which the modification time belongs.
  func apply(to attributes: inout AttributesPart, ofContentAt version: Version) {
    if self.clearsSetID { attributes.rules.mode = attributes.rules.mode.withoutEffectiveSetID }
    if let mode {
      // The mode of a shared folder stays closed, because it applies again when the share ends.
      attributes.rules.mode = attributes.share == nil ? mode : Mode(truncating: UInt32(mode.rawValue & 0o7700))
    }
    if let owner { attributes.rules.owner = owner }
    if let group { attributes.rules.group = group }
    if let access { attributes.rules.entries = access }
    if let accessed { attributes.explicitAccessTime = accessed }
    if let modified {
      attributes.explicitModificationTime = modified
      attributes.explicitTimeContentVersion = version
    }
  }
}

extension TrashRule {
  /// This stored rule of a directory; nil if it is a copy that is no longer needed, and may be stale.
  func applying(to directory: InodeRecord, in home: FilesystemHome) -> TrashRule? {
    !self.isInherited || directory.attributes.part.servedByGeneration != nil || directory.fileID == home.fileID
      ? self : nil
  }
}
