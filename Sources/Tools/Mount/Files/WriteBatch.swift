// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

private import struct Synchronization.Atomic

/// Steps that are buffered and then sent together, so that the node can store them in one commit.
///
/// The node joins only steps that have arrived. If each step were sent at once, a quick node would commit nearly every
/// one by itself.
struct WriteBatch: Sendable {
  /// Limits the steps of a whole mount that follow another step in a batch.
  ///
  /// All small calls share one stream for 256 operations. And a retry works only within the last 1,024 operation ids.
  final class Budget: Sendable {
    static let stepCountMax: Int = 192
    private let stepCount: Atomic<Int> = Atomic(0)

    fileprivate func take() -> Bool {
      if self.stepCount.add(1, ordering: .relaxed).newValue <= Self.stepCountMax { return true }
      self.stepCount.subtract(1, ordering: .relaxed)
      return false
    }

    /// Call this once, when the batch has ended or was dropped.
    func release(_ batch: WriteBatch) { self.stepCount.subtract(batch.steps.count - 1, ordering: .relaxed) }
  }

  /// The most steps that a node joins.
  static let stepCountMax: Int = 64
  /// Larger steps use another connection, so the next step could overtake them.
  static let smallStepByteCountMax: Int = 128 << 10

  /// In the order of the program's writes. Never empty.
  private(set) var steps: [PendingWrite]
  private(set) var byteCount: Int

  init(_ step: PendingWrite) { (self.steps, self.byteCount) = ([step], step.bytes.count) }

  private var last: PendingWrite {
    _read { yield self.steps[self.steps.count - 1] }
    _modify { yield &self.steps[self.steps.count - 1] }
  }

  /// Whether the last step cannot grow.
  var isFull: Bool { self.last.isFull }

  /// The offset after the last written byte. Nil if a step overlaps the range, appends, or sets a mode or times.
  func end(ifOutside range: Range<UInt64>) -> UInt64? {
    var end: UInt64 = 0
    for step in self.steps {
      guard let written = step.plainRange, !written.overlaps(range) else { return nil }
      if !written.isEmpty { end = max(end, written.upperBound) }
    }
    return end
  }

  /// Adds bytes to the last step, or as a new step. Returns false if they need another batch.
  mutating func add(_ bytes: [UInt8], at offset: UInt64?, clearsSetID: Bool, _ budget: Budget) -> Bool {
    let lastByteCount: Int = self.last.bytes.count
    if self.last.mergeIfAdjacent(bytes, at: offset, clearsSetID: clearsSetID) {
      self.byteCount += self.last.bytes.count - lastByteCount
      return true
    }
    guard offset != nil, self.last.plainRange != nil, self.steps.count < Self.stepCountMax,
      max(lastByteCount, bytes.count) <= Self.smallStepByteCountMax,
      self.byteCount + bytes.count <= MountLimits.writeStepByteCountMax, budget.take()
    else { return false }
    self.steps.append(PendingWrite(bytes, at: offset, clearsSetID: clearsSetID))
    self.byteCount += bytes.count
    return true
  }

  /// Adds attributes to the only step, and returns it. Nil if there are several steps: after a failure of an earlier
  /// one, the attributes would not be set.
  mutating func set(_ attributes: WrittenAttributes) -> PendingWrite? {
    guard self.steps.count == 1 else { return nil }
    self.last.set(attributes)
    return self.last
  }

  mutating func markAwaited() { self.last.isAwaited = true }
}
