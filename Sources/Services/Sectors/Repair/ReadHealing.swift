// SPDX-License-Identifier: Apache-2.0

package import SectorStore
internal import Support

/// Heals the damaged blocks that reads and snapshots find, once it has a healer.
package final class ReadHealing: Sendable {
  private let store: SectorStore
  private let healer: Mutex<SectorHealer?> = Mutex(nil)

  init(store: SectorStore) { self.store = store }

  /// Makes reads heal damaged blocks from other members, and then retry.
  package func setHealer(_ healer: SectorHealer) { self.healer.withLock { $0 = healer } }

  /// Heals a damaged block that was found while a snapshot or backup was being read, and blocks nearby.
  ///
  /// - Returns: whether another attempt may heal more.
  package func healForSnapshot(_ place: DamagePlace) async -> Bool {
    guard let healer = self.healer.withLock({ $0 }), case .block(let inode, let level, let index) = place else {
      return false
    }
    // Damaged blocks are often close together.
    let first = index & ~UInt64(RepairLimits.blocksMax - 1)
    let results = await healer.heal(
      (first..<first + UInt64(RepairLimits.blocksMax)).map { .block(inode: inode, level: level, index: $0) })
    return results.values.contains { if case .waits = $0 { true } else { false } }
  }

  /// Reads a piece of a snapshot. Heals damaged blocks if possible, and reads again.
  ///
  /// - Parameter read: gets the groups whose other damaged blocks are lost, so that the snapshot cannot have them.
  static func readHealing<Piece: Sendable>(
    _ heal: @Sendable (DamagePlace) async -> Bool,
    _ read: @Sendable (_ lostGroups: Set<BlockGroupKey>) async throws(StoreError) -> Piece
  ) async throws(StoreError) -> Piece {
    var lostGroups: Set<BlockGroupKey> = []
    while true {
      do throws(StoreError) {
        return try await read(lostGroups)
      } catch {
        guard case .damaged(let place) = error, case .block(let inode, let level, let index) = place,
          lostGroups.insert(BlockGroupKey(inode: inode, level: level, group: index >> 6)).inserted
        else { throw error }
        var attemptsLeft = RepairLimits.snapshotHealAttemptsMax
        while await heal(place), attemptsLeft > 1, !Task.isCancelled {
          attemptsLeft -= 1
          // A member that has the block may be restarting.
          try? await Task.sleep(for: RepairLimits.snapshotHealPause)
        }
      }
    }
  }

  /// Like `SectorStore.readBlocks`, but heals damaged blocks if possible, and retries.
  ///
  /// - Throws: `failed` instead of `damaged` if this member cannot store a correct copy or read it again, or if another
  ///   member was not asked for one. The data is not known to be lost, so the caller must try another process. The
  ///   store keeps running.
  func readHealing(
    inode: UInt64, level: UInt8, indexes: Range<UInt64>, version: UInt64? = nil
  ) async throws(StoreError) -> BlockContents {
    var healed: Set<DamagePlace> = []
    while true {
      do throws(StoreError) {
        return try await self.store.readBlocks(inode: inode, level: level, indexes: indexes, version: version)
      } catch {
        guard case .damaged(let place) = error, case .block(_, _, let first) = place,
          let healer = self.healer.withLock({ $0 })
        else { throw error }
        // Do not retry a block that is damaged again after healing: it has a new version, or the disk is failing.
        guard !healed.contains(place) else {
          throw healer.hasPeers ? .failed("a repaired block cannot be read") : error
        }
        // Damaged blocks are often close together, and the later blocks of this read have not been checked yet.
        let end = min(indexes.upperBound, first + UInt64(RepairLimits.blocksMax))
        let places = (first..<max(end, first + 1)).map { DamagePlace.block(inode: inode, level: level, index: $0) }
        guard await healer.healForRead(places) else {
          let mayExist = places.contains { healer.hasFailedToStoreCopy(of: $0) || healer.isPostponed($0) }
          throw mayExist ? .failed("a block cannot be repaired") : error
        }
        healed.formUnion(places)
      }
    }
  }
}
