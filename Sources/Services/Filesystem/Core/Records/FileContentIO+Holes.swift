// SPDX-License-Identifier: Apache-2.0

internal import Inodes

extension FileContentIO {
  /// A range of a file that is either all data or all hole.
  struct DataOrHoleExtent: Hashable, Sendable {
    let isHole: Bool
    /// The offset after the last byte.
    let end: UInt64
    /// Whether the range may continue at `end`: one search covers only a limited part of the file.
    let mayGoOn: Bool
  }

  /// The sector after the hole at a sector, or after a part of it; nil if the sector has data.
  func endOfHole(
    at sector: UInt64, of content: ContentPart, tree: inout IntegrityTree, version: Version
  ) async throws(FilesystemError) -> UInt64? {
    try await self.loadTreeNodes(&tree, for: sector..<sector + 1, of: content.fileID, version: version)
    guard (try? tree.leaf(at: sector))?.isHole == true else { return nil }
    let size = UInt64(content.sectorSize)
    let hole = try await self.dataOrHoleExtent(at: sector * size, of: content, tree: &tree, version: version)
    return max(sector + 1, hole.end / size)
  }

  /// Finds the data or hole at an offset, and where it ends.
  ///
  /// - Parameter offset: below the size.
  func dataOrHoleExtent(
    at offset: UInt64, of content: ContentPart, tree: inout IntegrityTree, version: Version
  ) async throws(FilesystemError) -> DataOrHoleExtent {
    let size = UInt64(content.sectorSize)
    var search = HoleBoundaryScan(from: offset / size, in: tree)
    while let sectors = search.sectorsToLoad {
      if tree.loadedNodeCount > 64 { tree.forgetUnchangedNodes() }
      try await self.loadTreeNodes(&tree, for: sectors, of: content.fileID, version: version)
      do { try search.advance(in: tree) } catch {
        throw FilesystemError(error, file: content.fileID, sectorSize: content.sectorSize)
      }
    }
    return DataOrHoleExtent(
      isHole: search.isHole, end: min(search.end * size, content.size), mayGoOn: !search.isEndKnown)
  }
}
