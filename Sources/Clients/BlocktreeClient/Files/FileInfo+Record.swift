// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Trust

// Conversions from the validated types of records to the public types. They cannot fail.

extension FileInfo {
  /// Describes a verified record as a process would, but without Unix attributes and trash rule.
  package init(_ record: InodeRecord) {
    let info = Inodes.FileInfo(record)
    self.init(
      id: FileID(info.fileID), type: FileType(info.type), size: info.size, version: info.version.rawValue,
      linkCount: info.linkCount, mode: FileMode(rawValue: info.rules.mode.rawValue),
      owner: info.rules.owner.description, group: info.rules.group.description,
      access: info.rules.entries.map(AccessEntry.init), modified: Timestamp(sinceEpoch: info.modified.sinceEpoch),
      changed: Timestamp(nanoseconds: info.changed), accessed: Timestamp(sinceEpoch: info.accessed.sinceEpoch),
      created: Timestamp(nanoseconds: info.created), storedByteCount: info.sectorBytesWithHoles,
      servedByGeneration: info.servedByGeneration?.rawValue, keyEpoch: info.keyEpoch == 0 ? nil : info.keyEpoch,
      readcaps: info.readcapHolders.map(\.description), isCutOff: info.isCutOff)
    self.isHeld = info.isHeld
    self.share = info.share.map { FolderShare($0.message) }
    self.directoryCount = info.directoryCount
    self.holeByteCount = info.holeBytes
    self.contentToken = info.contentToken.description
  }
}

extension FileID {
  package init(_ file: Inodes.FileID) {
    self.init(generation: file.generation.rawValue, inode: file.inode.rawValue)
  }

  /// Whether this is the id of `/`, whose mode and group decide who may use the domain.
  package var isRootDirectory: Bool { self == Self(Inodes.FileID.rootDirectory) }
}

extension FileType {
  package init(_ type: Inodes.FileType) { self.init(rawValue: Int(type.rawValue)) }
}

extension AccessEntry {
  fileprivate init(_ entry: Trust.AccessEntry) {
    switch entry.subject {
    case .principal(let path): self.init(path: path.description, isGroup: false, permission: entry.permission.rawValue)
    case .group(let path): self.init(path: path.description, isGroup: true, permission: entry.permission.rawValue)
    }
  }
}
