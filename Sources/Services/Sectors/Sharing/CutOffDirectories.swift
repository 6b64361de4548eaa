// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore

/// Finds the directories whose keys are only in readcaps.
package enum CutOffDirectories {
  /// The inode numbers of these directories, and of all directories above them. Reads the records of all directories.
  package static func withAncestors(in cluster: SectorCluster) async throws(SectorError) -> Set<UInt64> {
    try await cluster.log.readFromDisk { store throws(StoreError) in
      var unread: [UInt64] = try store.inodes(.directories).filter { inode in
        let stored: StoredRecord? = try? store.record(inode)
        return stored.flatMap { try? InodeRecord(serialized: $0.bytes) }?.attributes.part.isCutOff == true
      }
      var inodes: Set<UInt64> = []
      while let inode = unread.popLast() {
        if inodes.insert(inode).inserted { unread += (try? store.record(inode))?.parents ?? [] }
      }
      return inodes
    }
  }
}
