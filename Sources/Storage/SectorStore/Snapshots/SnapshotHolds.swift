// SPDX-License-Identifier: Apache-2.0

/// Decides which freed slots and which log entries the open snapshots need. Performs no I/O.
///
/// A snapshot holds each slot that is freed while it is open, unless the slot was filled by an entry that was applied
/// after the snapshot's rows were fixed. The rows cannot refer to such a slot.
struct SnapshotHolds: Sendable {
  typealias ID = UInt64

  private struct Hold: Sendable {
    let id: ID
    /// The log after this entry is kept; nil if the snapshot needs no log.
    var logKeptAfter: LogIndex?
    /// Freed slots to which the snapshot may refer.
    var held: SlotNumbers
    /// Slots in use that were filled after the snapshot's rows were fixed; nil until these are fixed.
    var newer: SlotNumbers?
  }

  private var holds: [Hold] = []
  private var lastID: ID = 0
  /// The slots that at least one snapshot holds.
  private var held: SlotNumbers = SlotNumbers()
  /// The part of `held` that neither the index nor the log needs any more.
  private(set) var withheld: SlotNumbers = SlotNumbers()

  var isEmpty: Bool { self.holds.isEmpty }

  /// The log after this entry must be kept; nil if no snapshot needs the log.
  var logKeptAfter: LogIndex? { self.holds.compactMap(\.logKeptAfter).min() }

  /// The numbers of held slots that have not been passed to ``withholdReturningRest(_:)`` yet.
  var pendingCounts: (sectors: Int, nodes: Int) {
    (self.held.sectors.count - self.withheld.sectors.count, self.held.nodes.count - self.withheld.nodes.count)
  }

  /// Begins a hold. Call this before the snapshot's rows are fixed.
  ///
  /// - Parameter slots: the freed slots to which the index may still refer.
  mutating func begin(holding slots: SlotNumbers, logAfter index: LogIndex?) -> ID {
    self.lastID += 1
    self.holds.append(Hold(id: self.lastID, logKeptAfter: index, held: slots, newer: nil))
    self.held.append(self.unheld(of: slots))
    return self.lastID
  }

  /// Notes that entries applied from now on are not in the snapshot.
  mutating func noteRowsFixed(_ id: ID) {
    guard let number = self.holds.firstIndex(where: { $0.id == id }) else { return }
    self.holds[number].newer = SlotNumbers()
  }

  /// Ends a hold, and returns the slots that can be reused now.
  mutating func endReturningReusable(_ id: ID) -> SlotNumbers {
    self.holds.removeAll { $0.id == id }
    let waiting = self.withheld
    (self.held, self.withheld) = (SlotNumbers(), SlotNumbers())
    for hold in self.holds { self.held.append(self.unheld(of: hold.held)) }
    return self.withholdReturningRest(waiting)
  }

  /// Stops keeping the log for the open snapshots. Their own contents stay intact.
  mutating func giveUpLog() {
    for number in self.holds.indices { self.holds[number].logKeptAfter = nil }
  }

  /// Notes the blocks of an entry that is being applied.
  mutating func noteFilled(_ blocks: [LoggedChange.BlockPlacement]) {
    for number in self.holds.indices { self.holds[number].newer?.append(blocks) }
  }

  /// Notes that no version of a file uses a slot any more.
  mutating func noteFreed(_ slot: UInt64, level: UInt8) {
    var isHeld = false
    for number in self.holds.indices {
      if self.holds[number].newer?.remove(slot, level: level) == true { continue }
      self.holds[number].held.append(slot, level: level)
      isHeld = true
    }
    if isHeld { self.held.append(slot, level: level) }
  }

  /// Those of these freed slots that no snapshot holds.
  func unheld(of slots: SlotNumbers) -> SlotNumbers { slots.divided(by: self.held).rest }

  /// Takes slots that neither the index nor the log needs. Keeps the held ones, and returns the rest for reuse.
  mutating func withholdReturningRest(_ slots: SlotNumbers) -> SlotNumbers {
    let (held, rest) = slots.divided(by: self.held)
    self.withheld.append(held)
    return rest
  }
}
