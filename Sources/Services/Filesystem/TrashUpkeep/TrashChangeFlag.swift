// SPDX-License-Identifier: Apache-2.0

private import struct Synchronization.Atomic

/// Remembers whether the cluster's trash has changed since the last check.
final class TrashChangeFlag: Sendable {
  private let changed = Atomic<Bool>(false)

  /// Records that items were added, restored or deleted.
  func noteChange() { self.changed.store(true, ordering: .relaxed) }

  var isChanged: Bool { self.changed.load(ordering: .relaxed) }

  /// Forgets the changes so far. Call this before counting the items.
  func forgetChanges() { self.changed.store(false, ordering: .relaxed) }
}

/// Decides when to check the trash again.
struct TrashSchedule: Sendable {
  /// The largest delay in deleting an item is the shortest time that any item is kept, divided by this.
  private static let expiryDelayDivisor: UInt32 = 10
  private static let pause = Duration.seconds(1)...Duration.seconds(3_600)
  /// The pause between checks is at least this many times as long as a check.
  private static let pauseToScanRatio = 20
  /// How long a process postpones its first check, so that the check does not slow down the start.
  static let startDelay = Duration.seconds(120)
  /// A check is not postponed in a store with fewer bytes.
  static let largeStoreByteCountMin = 128 << 20

  /// Whether all items are kept so long that ``startDelay`` does not matter.
  static func mayPostpone(shortest: UInt32?) -> Bool {
    Self.pause(shortest: shortest, duration: .zero, isChanged: false) >= Self.startDelay
  }

  /// - Parameters:
  ///   - shortest: the shortest time that an item is kept, in seconds; nil when there are none.
  ///   - duration: how long the last check took.
  ///   - isChanged: whether the trash has changed since the last check.
  /// - Returns: the time from the end of the last check to the next one.
  static func pause(shortest: UInt32?, duration: Duration, isChanged: Bool) -> Duration {
    var pause = Self.pause.upperBound
    if let shortest { pause = min(pause, max(.seconds(shortest / Self.expiryDelayDivisor), Self.pause.lowerBound)) }
    return max(isChanged ? Self.pause.lowerBound : pause, duration * Self.pauseToScanRatio)
  }
}
