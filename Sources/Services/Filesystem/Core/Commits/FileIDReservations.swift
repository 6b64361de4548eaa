// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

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
