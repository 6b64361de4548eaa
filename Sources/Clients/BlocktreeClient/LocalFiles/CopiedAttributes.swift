// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Attributes that copies of a file keep. All kinds of copies use this type.
package struct CopiedAttributes: Hashable, Sendable {
  package var mode: FileMode
  package var modified: Timestamp
  /// The path of the group; nil for a local file, because the domain does not know local groups.
  package var group: String?
  /// The access list; nil for a local file, whose list names users. The copy then keeps its own list.
  package var access: [AccessEntry]?
  /// The Unix owner, group and mode that a machine has stored for the file; nil for none.
  package var unix: UnixAttributes?

  package init(mode: FileMode, modified: Timestamp) {
    self.mode = mode
    self.modified = modified
  }

  package init(_ info: FileInfo) {
    self.init(mode: info.mode, modified: info.modified)
    self.group = info.group
    self.access = info.access
    self.unix = info.unix.map { UnixAttributes(uid: $0.uid, gid: $0.gid, mode: $0.mode) }
  }

  package init(_ description: LocalFile.Description) {
    self.init(mode: description.mode, modified: description.modified)
  }

  /// The changes that set these attributes on a file of the domain.
  package var changes: AttributeChanges {
    AttributeChanges(
      mode: self.mode, group: self.group, modified: self.modified, access: self.access,
      unix: self.unix)
  }

  /// The changes for a symbolic link, whose permissions have no effect.
  package var symbolicLinkChanges: AttributeChanges { AttributeChanges(modified: self.modified) }

  /// Whether a copy lacks any of these attributes, apart from the modification time, which was set with the write.
  package func areMissing(from written: FileInfo) -> Bool {
    var present = CopiedAttributes(written)
    // Each write sets the time, so ignore it. The mode counts: a write does not change the mode of an existing file.
    present.modified = self.modified
    if self.group == nil { present.group = nil }
    if self.access == nil { present.access = nil }
    if self.unix == nil { present.unix = nil }
    return present != self || present.principals != self.principals
  }

  /// The group and the access list as bytes. Strings are equal if only the encoding of an accent differs,
  /// but such principals are different.
  private var principals: [[UInt8]] {
    ([self.group] + (self.access ?? []).map(\.path)).map { Array(($0 ?? "").utf8) }
  }

  /// Access and modification time for `utimensat` and similar calls.
  var times: [timespec] { [self.modified.timespec, self.modified.timespec] }
}
