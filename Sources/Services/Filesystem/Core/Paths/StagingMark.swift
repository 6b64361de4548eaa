// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Recognizes the staging directory of a drain, which paths must not enter.
struct StagingMark: Sendable {
  let filesystem: Filesystem
  let drainedDirectory: FileID

  static let prefix = ".drain-"
  static let mode: UInt32 = 0o700
  /// The mode of the staging directory after the first copy has replaced its original. From then on, the copies are
  /// live.
  static let modeWithLiveCopies: UInt32 = 0o1700

  /// Identifies a staging directory: directories that users create have random content ids.
  var contentID: [UInt8] {
    Array(Digest32(sha256: Array("blocktree/drain/\(self.drainedDirectory)".utf8)).bytes.prefix(16))
  }

  func isStagingDirectory(_ record: InodeRecord) -> Bool {
    let rules = record.attributes.part.rules
    return record.fileID.generation == self.filesystem.sectors.generation
      && record.content.part.stableContentID == self.contentID
      && [Self.mode, Self.modeWithLiveCopies].contains(UInt32(rules.mode.rawValue))
      && rules.owner.parent == self.filesystem.home.path
  }

  /// Whether an entry in the home is a staging directory. Only processes of the home may access those.
  static func isStagingDirectory(_ entry: DirectoryEntry, in filesystem: Filesystem) async throws(FilesystemError)
    -> Bool
  {
    guard entry.type == .directory, entry.name.bytes.starts(with: Self.prefix.utf8),
      let number = UInt64(String(decoding: entry.name.bytes.dropFirst(Self.prefix.utf8.count), as: UTF8.self)),
      let record = try await filesystem.newestRecord(entry.fileID)
    else { return false }
    let directory = FileID(generation: filesystem.sectors.generation, inode: InodeNumber(number))
    return StagingMark(filesystem: filesystem, drainedDirectory: directory).isStagingDirectory(record)
  }

  /// The directory that has the first name of an inode. This is its first parent, except for a staging directory.
  static func directory(naming record: InodeRecord, in filesystem: Filesystem) -> FileID? {
    guard let parent = record.links.part.parents.first else { return nil }
    let isStaging: Bool = StagingMark(filesystem: filesystem, drainedDirectory: parent).isStagingDirectory(record)
    return isStaging ? filesystem.home.fileID : parent
  }
}
