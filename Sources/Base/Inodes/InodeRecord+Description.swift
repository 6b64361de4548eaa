// SPDX-License-Identifier: Apache-2.0

extension AttributesPart {
  /// Whether the modification time was set explicitly. It is valid until the content changes.
  ///
  /// - Parameter version: the version of the content.
  package func setsModificationTime(ofContentAt version: Version) -> Bool { self.explicitTimeContentVersion == version }
}

extension ContentPart {
  /// Bytes of sectors that are holes, as far as known.
  package var holesByteCount: UInt64 { min(self.knownHoleSectorCount, self.sectorCount) * UInt64(self.sectorSize) }
}

/// File attributes as a verified record states them.
extension InodeRecord {
  /// Bytes in the file; for a directory, the bytes of its sectors.
  package var size: UInt64 {
    self.isCredential ? UInt64(self.credential.count) : self.content.part.size
  }

  /// Bytes of its sectors, counting holes as if they were stored.
  package var sectorsByteCount: UInt64 { self.content.part.sectorCount * UInt64(self.content.part.sectorSize) }

  /// The epoch of the key that new sectors are sealed under; nil if the file is not encrypted.
  package var keyEpoch: UInt32? { self.isCredential ? nil : self.content.part.keyEpoch }

  /// The number of names after the last complete change. At least 1 while an upload or a change across clusters is
  /// incomplete.
  package var nameCount: UInt32 {
    let links = self.links.part
    guard let pending = links.pending, !pending.isRemovedWhileOpen else { return links.count }
    return max(links.count, 1)
  }

  /// Nanoseconds since 1970 UTC, like all times here.
  package var modified: FileTime {
    let (content, attributes) = (self.content.part, self.attributes.part)
    return attributes.setsModificationTime(ofContentAt: content.version)
      ? attributes.explicitModificationTime : content.modified
  }

  /// When attributes, links or content last changed.
  package var changed: Int64 {
    max(self.attributes.part.changed, self.content.part.modified.nanoseconds)
  }

  /// The access time if a caller has set one, otherwise the modification time.
  package var accessed: FileTime { self.attributes.part.explicitAccessTime ?? self.modified }

  private var isCredential: Bool { self.attributes.part.type == .credential }
}
