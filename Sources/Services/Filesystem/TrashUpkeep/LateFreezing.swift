// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Marks the items in the trash that were stored without their marks, or have lost their other names.
enum LateFreezing {
  /// - Parameter way: the records from the home to the directory.
  static func freeze(
    among entries: [DirectoryEntry], in directory: InodeState, below way: [InodeRecord], _ core: Filesystem
  ) async throws(FilesystemError) {
    guard core.role.stores(core.sectors.generation) else { return }
    let groups: [Generation: [DirectoryEntry]] = Dictionary(
      grouping: entries.filter(\.name.isInTrash), by: \.fileID.generation)
    for (_, entries) in groups.sorted(by: { $0.key > $1.key }) {
      let batch: KeptBatch = try await KeptBatch(among: entries, in: directory, below: way, core)
      try await batch.mark(
        batch.items.filter {
          $0.needsNote || !$0.record.links.part.isFrozen && $0.record.links.part.count == 1
        })
    }
  }
}
