// SPDX-License-Identifier: Apache-2.0

internal import Trust

internal import struct Synchronization.Atomic

/// Limits the bytes that streams have received but their handlers have not taken yet. The budget of a connection is
/// part of its principal's, which is part of the server's.
final class ReceiveBudget: Sendable {
  let limit: Int
  let parent: ReceiveBudget?
  /// Limits this budget's share of the parent's.
  private let share: FairShare?
  private let mayUseReserve: Bool
  private let byteCount = Atomic(0)

  /// - Parameters:
  ///   - parent: a budget that also counts the same bytes.
  ///   - mayUseReserve: Whether this budget may use the parent's reserve.
  init(limit: Int, within parent: ReceiveBudget? = nil, mayUseReserve: Bool = false) {
    self.limit = limit
    self.parent = parent
    self.share = nil
    self.mayUseReserve = mayUseReserve
  }

  /// The budget of one principal, or of all anonymous callers.
  ///
  /// - Parameter limit: the most that it may hold, however much is free; nil for no such limit.
  init(sharing total: ReceiveBudget, limit: Int? = nil) {
    self.limit = limit ?? total.limit
    self.parent = total
    self.share = FairShare(limit: total.limit)
    self.mayUseReserve = false
  }

  /// Counts received bytes. Returns false when they exceed this budget or a parent's. They count until they are
  /// released in either case.
  func charge(_ byteCount: Int) -> Bool { self.charge(byteCount, childMayUseReserve: false) }

  private func charge(_ byteCount: Int, childMayUseReserve: Bool) -> Bool {
    let mayUseReserve = childMayUseReserve || self.mayUseReserve
    let own = self.byteCount.add(byteCount, ordering: .relaxed).newValue
    guard let parent else { return own <= self.limit }
    // Charge the parent in any case, because `release` later releases the bytes there, too.
    let fitsAbove = parent.charge(byteCount, childMayUseReserve: mayUseReserve)
    guard fitsAbove, own <= self.limit else { return false }
    guard let share, byteCount > 0 else { return true }
    return share.allows(
      own: own - byteCount, used: parent.byteCount.load(ordering: .relaxed) - byteCount, mayUseReserve: mayUseReserve)
  }

  /// Counts bytes that may arrive later, as far as memory is plentiful, and returns their number.
  func reserve(upTo byteCount: Int) -> Int {
    let reserved: Int = min(byteCount, self.spareByteCount)
    guard reserved > 0 else { return 0 }
    if self.charge(reserved) { return reserved }
    self.release(reserved)
    return 0
  }

  /// Reservations end at a quarter of each limit, so that calls keep their room. One principal gets half of that.
  private var spareByteCount: Int {
    let own: Int = self.limit / (self.share == nil ? 4 : 8) - self.byteCount.load(ordering: .relaxed)
    return min(own, self.parent?.spareByteCount ?? own)
  }

  func release(_ byteCount: Int) {
    self.byteCount.subtract(byteCount, ordering: .relaxed)
    self.parent?.release(byteCount)
  }
}
