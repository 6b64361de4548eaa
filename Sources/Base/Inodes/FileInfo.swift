// SPDX-License-Identifier: Apache-2.0

package import Trust

/// Attributes of a file, as a caller sees them.
package struct FileInfo: Hashable, Sendable {
  package var fileID: FileID
  package var type: FileType
  /// Bytes in the file; for a directory, the bytes of its sectors.
  package var size: UInt64
  package var version: Version
  package var contentToken: ContentToken
  package var linkCount: UInt32
  package var rules: AccessRules
  /// For a shared folder: its people.
  package var share: Share?
  /// At or below a shared folder: the caller's permission, apart from keys; see ``seen(by:_:)``.
  package var sharePermission: Permission?
  /// Nanoseconds since 1970 UTC, like all times here.
  package var modified: FileTime
  package var changed: Int64
  package var accessed: FileTime
  package var created: Int64
  /// Bytes of its sectors, counting holes as if they were stored.
  package var sectorBytesWithHoles: UInt64
  /// How many bytes of `sectorBytesWithHoles` are in holes, as far as known.
  package var holeBytes: UInt64
  /// For a directory with a cluster of its own: the generation of inodes created in it.
  package var servedByGeneration: Generation?
  /// Whether this comes from a cached copy because the parent cluster that stores the file cannot be reached.
  package var isStale = false
  /// The epoch of the key that new sectors are sealed under; 0 if the file is not encrypted.
  package var keyEpoch: UInt32
  /// Principals that hold the key through a readcap of the file itself.
  package var readcapHolders: [TreePath]
  /// Whether the key is in no directory entry, only in readcaps.
  package var isCutOff: Bool
  /// Whether the file exists only while it has an exclusive lock.
  package var isHeld: Bool = false
  /// Unix attributes set by a machine that mounts the domain. They are sealed in the record, so only code that has the
  /// file's key can fill them in.
  package var unix: UnixAttributes?
  /// For a directory: the number of subdirectories, or nil if unknown.
  package var directoryCount: UInt32?
  /// For a directory: its own trash rule, if it has one. Sealed in the record, like `unix`.
  package var trash: TrashRule?
  /// Whether a read of the extended attributes would return any. Nil unless the caller may read them.
  package var hasExtendedAttributes: Bool?

  /// Describes a verified record.
  package init(_ record: InodeRecord) {
    let attributes = record.attributes.part
    self.fileID = record.fileID
    self.type = attributes.type
    self.size = record.size
    self.version = record.version
    self.contentToken = record.contentToken
    self.linkCount = record.nameCount
    self.rules = attributes.rules
    self.share = attributes.share
    self.modified = record.modified
    self.changed = record.changed
    self.accessed = record.accessed
    self.created = attributes.created
    self.sectorBytesWithHoles = record.sectorsByteCount
    self.holeBytes = record.content.part.holesByteCount
    self.servedByGeneration = attributes.servedByGeneration
    self.keyEpoch = record.keyEpoch ?? 0
    self.readcapHolders = attributes.readcaps.map(\.principal)
    self.isCutOff = attributes.isCutOff
    self.isHeld = attributes.isHeld
    self.directoryCount = record.content.part.directoryCount
  }

  /// Describes a file whose record is gone, or hidden from the caller.
  package init(nameless file: FileID, type: FileType, size: UInt64, rules: AccessRules, at time: Int64) {
    (self.fileID, self.type, self.size, self.rules) = (file, type, size, rules)
    (self.version, self.contentToken, self.linkCount) = (1, .random(), 0)
    (self.modified, self.accessed) = (FileTime(nanoseconds: time), FileTime(nanoseconds: time))
    (self.changed, self.created) = (time, time)
    (self.sectorBytesWithHoles, self.holeBytes, self.keyEpoch) = (0, 0, 1)
    self.readcapHolders = []
    self.isCutOff = false
  }

  /// Adds the caller's permission if a share decides it. Clients may be unable to see the directories above.
  package func seen(by caller: CallerIdentity, _ access: PathAccess) -> FileInfo {
    var info: FileInfo = self
    // The count would include the subdirectories that a filtered listing hides.
    if self.type == .directory, access.entering(self, for: caller).onlyPasses { info.directoryCount = nil }
    guard access.share(of: self) != nil else { return info }
    info.sharePermission = Permission(
      [Permission.read, .write, .execute].filter { access.permits($0, by: self, for: caller) })
    return info
  }

  /// Approximate bytes in a message.
  package var messageByteCount: Int {
    let readcapsByteCount = self.readcapHolders.reduce(0) { $0 + 8 + $1.bytes.count }
    let baseByteCount: Int = 180 + (self.share?.messageByteCount ?? 0)
    return self.rules.entries.reduce(
      baseByteCount + self.rules.owner.bytes.count + self.rules.group.bytes.count + readcapsByteCount
    ) { sum, entry in
      switch entry.subject {
      case .principal(let path), .group(let path): sum + 16 + path.bytes.count
      }
    }
  }
}
