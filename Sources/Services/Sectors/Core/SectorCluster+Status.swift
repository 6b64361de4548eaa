// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Replication
internal import SectorStore

/// Statistics of a member's store.
package struct SectorStatus: Hashable, Sendable {
  /// The last log entry that was applied.
  package let appliedIndex: UInt64
  /// Bytes that the log takes on the disk.
  package let logBytes: UInt64
  /// Bytes used by sectors and tree nodes.
  package let usedBytes: UInt64
  /// Bytes of data files on the disk.
  package let allocatedBytes: UInt64
  /// The free part of the data files that can take sectors. Free slots for tree nodes cannot.
  package let reusableBytes: UInt64
  /// Bytes by which data files can still grow.
  package let bytesAvailableForData: UInt64
  /// The number of inodes that have a record.
  package let inodes: UInt64
  /// The number of inode numbers allocated so far.
  package let allocatedInodeNumberCount: UInt64
}

extension SectorCluster {
  /// The inodes without a directory in this generation. Reads all records.
  package func topLevelInodes() async throws(SectorError) -> [UInt64] {
    try await self.waitUntilCurrent()
    return try await self.log.readFromDisk { store throws(StoreError) in try store.inodes(.withoutParents) }
  }

  package func status() -> SectorStatus {
    let status = self.store.status()
    let (nextInode, inodeCount) = self.inodeCounts
    func bytes(_ sectors: Int, _ nodes: Int) -> UInt64 {
      UInt64(sectors) * UInt64(self.sectorSize) + UInt64(nodes) * UInt64(TreeShape.nodeByteCount)
    }
    let allocated = bytes(
      status.sectorSlotsUsed + status.sectorSlotsFree, status.nodeSlotsUsed + status.nodeSlotsFree)
    // Count removed files as free, although their slots are reused only after the next checkpoint.
    let free = bytes(
      status.sectorSlotsFree + status.sectorSlotsReclaimable, status.nodeSlotsFree + status.nodeSlotsReclaimable)
    let used = allocated - min(free, allocated)
    return SectorStatus(
      appliedIndex: status.appliedIndex.rawValue, logBytes: UInt64(status.logBytes), usedBytes: used,
      allocatedBytes: allocated, reusableBytes: bytes(status.sectorSlotsFree + status.sectorSlotsReclaimable, 0),
      bytesAvailableForData: status.bytesAvailableForData, inodes: inodeCount, allocatedInodeNumberCount: nextInode - 1)
  }

  /// The next inode number and the number of inodes. On the leader this includes commits in flight, elsewhere only
  /// applied ones.
  private var inodeCounts: (nextInode: UInt64, inodes: UInt64) {
    let term = self.replica.readyLeadingTerm
    let led = self.leaderState.withLock { $0.term == term ? ($0.nextInode, $0.inodeCount) : nil }
    return led ?? (try? ClusterLog.inodeCounts(self.store)) ?? (1, 0)
  }
}
