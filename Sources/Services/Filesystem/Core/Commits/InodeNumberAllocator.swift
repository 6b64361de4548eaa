// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Synchronization

/// Hands out inode numbers from ranges that were reserved at a cluster. Numbers that are left when the process ends
/// stay unused.
final class InodeNumberAllocator: Sendable {
  private let reservedNumbers = Mutex<[Generation: Range<UInt64>]>([:])
  /// One queue for each generation, so that a slow cluster does not delay others.
  private let reservationQueues = Mutex<[Generation: BatchingQueue<Never, Never>]>([:])

  private static let numbersPerReservation: UInt32 = 4_096

  /// The next file id in a volume.
  func next(in volume: any Volume) async throws(FilesystemError) -> FileID {
    while true {
      if let number = self.take(volume.generation) {
        return FileID(generation: volume.generation, inode: InodeNumber(number))
      }
      let refill = self.reservationQueues.withLock { refills in
        let queue = refills[volume.generation] ?? BatchingQueue<Never, Never>(batchCountMax: 1)
        refills[volume.generation] = queue
        return queue
      }
      let result = await refill.runExclusively { () async -> Result<Void, SectorError> in
        if self.reservedNumbers.withLock({ $0[volume.generation]?.isEmpty == false }) { return .success(()) }
        do throws(SectorError) {
          let first = try await volume.allocateInodes(Self.numbersPerReservation)
          self.reservedNumbers.withLock { $0[volume.generation] = first..<first + UInt64(Self.numbersPerReservation) }
          return .success(())
        } catch {
          return .failure(error)
        }
      }
      do { try result.get() } catch { throw FilesystemError(error, sectorSize: volume.sectorSize) }
    }
  }

  private func take(_ generation: Generation) -> UInt64? {
    self.reservedNumbers.withLock { blocks in
      guard let block = blocks[generation], let first = block.first else { return nil }
      blocks[generation] = first + 1..<block.upperBound
      return first
    }
  }
}
