// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

/// Hands out inode numbers from ranges that were reserved at a cluster. Numbers that are left when the process ends
/// stay unused.
final class InodeNumberAllocator: Sendable {
  private let reservedNumbers = Mutex<[Generation: Range<UInt64>]>([:])
  /// One queue for each generation, so that a slow cluster does not delay others.
  private let reservationQueues = Mutex<[Generation: BatchingQueue<Never, Never>]>([:])
  private let clientReservations: Mutex<FileIDReservations> = Mutex(FileIDReservations())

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
      do { try result.get() } catch { throw volume.failure(error) }
    }
  }

  /// The id for the new file of a request: the prepared one if it is reserved for the caller, otherwise the next one.
  func next(in volume: any Volume, for request: OperationContext) async throws(FilesystemError) -> FileID {
    if let file = request.preparedFile?.fileID, file.generation == volume.generation,
      let principal = request.caller.path, self.clientReservations.withLock({ $0.take(file, for: principal) })
    {
      return file
    }
    return try await self.next(in: volume)
  }

  /// Reserves some of the numbers that this process has left for a client; nil if it has none.
  func reserve(in generation: Generation, for principal: TreePath) -> Range<UInt64>? {
    let numbers: Range<UInt64>? = self.reservedNumbers.withLock { blocks in
      guard let block = blocks[generation], !block.isEmpty else { return nil }
      blocks[generation] = block.dropFirst(FileIDReservations.idsPerReservationMax)
      return block.prefix(FileIDReservations.idsPerReservationMax)
    }
    if let numbers { self.clientReservations.withLock { $0.add(numbers, in: generation, for: principal) } }
    return numbers
  }

  private func take(_ generation: Generation) -> UInt64? {
    self.reservedNumbers.withLock { blocks in
      guard let block = blocks[generation], let first = block.first else { return nil }
      blocks[generation] = first + 1..<block.upperBound
      return first
    }
  }
}

/// The ids that this process has promised to clients for new files. Each id is handed out once, so that a client cannot
/// give the id of a removed file to another one.
struct FileIDReservations: Sendable {
  private struct Reservation {
    let generation: Generation
    let numbers: Range<UInt64>
    var isUsed: [Bool]
  }

  static let idsPerReservationMax: Int = 1_024
  static let countPerPrincipalMax: Int = 32
  private static let countMax: Int = 4_096

  private var reservations: [TreePath: [Reservation]] = [:]
  /// The principal of each reservation, oldest first.
  private var order: [TreePath] = []

  mutating func add(_ numbers: Range<UInt64>, in generation: Generation, for principal: TreePath) {
    if self.reservations[principal]?.count == Self.countPerPrincipalMax { self.dropOldest(of: principal) }
    if self.order.count == Self.countMax { self.dropOldest(of: self.order[0]) }
    let isUsed: [Bool] = Array(repeating: false, count: numbers.count)
    self.reservations[principal, default: []].append(
      Reservation(generation: generation, numbers: numbers, isUsed: isUsed))
    self.order.append(principal)
  }

  /// Uses an id. Returns false if it is not reserved for the principal, or was used before.
  mutating func take(_ file: FileID, for principal: TreePath) -> Bool {
    let (own, number) = (self.reservations[principal] ?? [], file.inode.rawValue)
    guard let index = own.lastIndex(where: { $0.generation == file.generation && $0.numbers.contains(number) }) else {
      return false
    }
    let offset: Int = Int(number - own[index].numbers.lowerBound)
    self.reservations[principal]?[index].isUsed[offset] = true
    return !own[index].isUsed[offset]
  }

  private mutating func dropOldest(of principal: TreePath) {
    guard let index = self.order.firstIndex(of: principal) else { return }
    self.order.remove(at: index)
    self.reservations[principal]?.removeFirst()
    if self.reservations[principal]?.isEmpty == true { self.reservations[principal] = nil }
  }
}
