// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The status of a store.
package struct StoreStatus: Hashable, Sendable {
  package var generation: UInt64
  package var sectorSize: Int
  package var appliedIndex: LogIndex
  package var appliedTerm: UInt64
  /// The last log entry whose changes are in the index.
  package var checkpointIndex: LogIndex
  /// Why the last checkpoint could not be written. The store continues and tries again.
  package var checkpointError: StoreError?
  /// Number of writes that wait for the writing thread.
  package var queuedCount: Int
  /// Size of the writes that wait for the writing thread, in bytes.
  package var queuedBytes: Int
  /// Size of the log on the disk in bytes.
  package var logBytes: Int
  package var sectorSlotsUsed: Int
  /// Free slots in the present data files, which grow when these run out.
  package var sectorSlotsFree: Int
  package var nodeSlotsUsed: Int
  package var nodeSlotsFree: Int
  /// Slots of removed and replaced blocks that the next checkpoint frees. They count as used.
  package var sectorSlotsReclaimable: Int
  package var nodeSlotsReclaimable: Int
  /// Number of bytes by which data files can still grow.
  package var bytesAvailableForData: UInt64
  package var pinCount: Int
  package var sessionCount: Int
  /// The error that every call throws, if the store has failed.
  package var failure: StoreError?
}

extension SectorStore {
  /// The damage because of which the store refuses all calls; nil if it works, or failed for another reason.
  package var fatalDamage: DamagePlace? { self.live.fatalDamage.withLock { $0 } }

  /// Whether the data files are on a btrfs mirror, but lack the checksums with which it repairs them.
  package var disablesMirrorRepair: Bool { self.sectors.disablesMirrorRepair }

  package func status() -> StoreStatus {
    let (error, usage) = self.checkpoints.withLock { ($0.lastError, $0.storeDiskUsage) }
    let (queuedCount, queuedBytes) = self.queue.withLock { ($0.count, $0.byteCount) }
    let free = (try? self.files.freeBytes(self.directory)) ?? 0
    return self.live.state.withLock { state in
      let reclaimable = state.reclaimableSlots
      return StoreStatus(
        generation: self.configuration.generation, sectorSize: self.configuration.sectorSize,
        appliedIndex: state.appliedIndex, appliedTerm: state.appliedTerm, checkpointIndex: state.checkpointIndex,
        checkpointError: error, queuedCount: queuedCount, queuedBytes: queuedBytes, logBytes: usage.logBytes,
        sectorSlotsUsed: usage.sectorSlotsUsed, sectorSlotsFree: usage.sectorSlotsFree,
        nodeSlotsUsed: usage.nodeSlotsUsed, nodeSlotsFree: usage.nodeSlotsFree,
        sectorSlotsReclaimable: reclaimable.sectors, nodeSlotsReclaimable: reclaimable.nodes,
        bytesAvailableForData: free - min(free, UInt64(self.configuration.bytesLeftForLog)), pinCount: state.pinCount,
        sessionCount: state.sessions.headers.count, failure: state.failure)
    }
  }
}
