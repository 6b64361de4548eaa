// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Transport

/// The inodes that may have brought items to a new place since a search, through any node: items that were added,
/// renamed or moved, and directories that were moved. A member learns of them from its cluster's log.
struct TrashChanges: Sendable {
  /// The inodes by the directories that hold their names.
  private(set) var files: [FileID: Set<FileID>] = [:]
  /// The last log entry that is covered.
  let logIndex: UInt64

  /// With more changed inodes, a new search is likely to be faster than reading their records.
  private static let inodeCountMax: Int = 32_768

  /// Nil if the log no longer has all changes, or has too many.
  ///
  /// - Parameter known: items that need no lookup, because this node has added them.
  init?(in member: SectorCluster, after logIndex: UInt64, except known: Set<FileID>) async throws(SectorError) {
    try await member.waitUntilCurrent()
    guard let batch = member.changeFeed.changes(after: logIndex) else { return nil }
    self.logIndex = batch.lastIndex
    var firstVersions: [InodeNumber: Version] = [:]
    for change in batch.changes {
      firstVersions[change.inode] = change.version == .absent ? nil : firstVersions[change.inode] ?? change.version
    }
    guard firstVersions.count <= Self.inodeCountMax else { return nil }
    for (inode, firstVersion) in firstVersions {
      await LongWork.pauseIfNeeded()
      let file: FileID = FileID(generation: member.generation, inode: inode)
      guard let record = try await member.possiblyStaleRecord(file), case let links = record.links.part,
        links.version >= firstVersion
      else { continue }
      let isMovedDirectory: Bool = record.attributes.part.type == .directory && links.version > 1
      // An item with several names is not frozen.
      guard links.isFrozen ? !known.contains(file) : isMovedDirectory || links.count > 1 else { continue }
      for parent in links.parents { self.files[parent, default: []].insert(file) }
    }
  }
}
