// SPDX-License-Identifier: Apache-2.0

internal import struct Synchronization.Atomic

/// Counts the memory in bytes that a mount uses for one purpose, over all files: pending writes, or cached data. Also
/// tells how much may be added.
final class MemoryUsage: Sendable {
  private let count = Atomic(0)
  private let countMax: Int

  init(max countMax: Int) { self.countMax = countMax }

  var isFull: Bool { self.remainingByteCount <= 0 }
  /// Number of bytes that may be added; negative if the limit was exceeded.
  var remainingByteCount: Int { self.countMax - self.count.load(ordering: .relaxed) }

  func add(_ count: Int) { self.count.add(count, ordering: .relaxed) }
}
