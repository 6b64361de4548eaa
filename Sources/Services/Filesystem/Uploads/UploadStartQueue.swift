// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// Decides when uploads start. An upload needs one of a few slots to start, but continues when it loses its slot.
///
/// Principals take turns, and each starts its oldest upload first. Every slot expires, so waiting always ends.
///
/// The slot of a stalled upload does not count until its data arrives again. An upload is stalled only if no upload of
/// its principal receives data. Otherwise the client or its link is merely busy, and more uploads would not be faster.
struct UploadStartQueue<ID: Hashable & Sendable>: Sendable {
  private struct Slot {
    let principal: TreePath
    let start: ContinuousClock.Instant
    var lastArrival: ContinuousClock.Instant
    var receivedByteCount: Int = 0
    /// Whether the upload waits for its client's next message.
    var isIdle: Bool = false
    var isStalled: Bool = false
  }

  /// A principal without a slot gets one beyond this limit.
  private static var slotCountMax: Int { 16 }
  private static var slotTimeMax: Duration { .seconds(5) }
  private static var idleTimeMax: Duration { .milliseconds(250) }

  private var slots: [ID: Slot] = [:]
  /// The principals that have waiting uploads, in the order of their turns. Stream limits bound the uploads.
  private var waiting: [(principal: TreePath, uploads: [ID])] = []

  var waitingCount: Int { self.waiting.reduce(0) { $0 + $1.uploads.count } }

  /// Adds a waiting upload. It may be among the next ``takeStarts(at:)``.
  mutating func add(_ upload: ID, of principal: TreePath) {
    if let index = self.waiting.firstIndex(where: { $0.principal == principal }) {
      self.waiting[index].uploads.append(upload)
    } else {
      self.waiting.append((principal, [upload]))
    }
  }

  /// Removes an upload that has started without a slot. An upload with a slot keeps it.
  mutating func stopWaiting(_ upload: ID) {
    for index in self.waiting.indices { self.waiting[index].uploads.removeAll { $0 == upload } }
    self.waiting.removeAll { $0.uploads.isEmpty }
  }

  /// Removes an upload that has ended.
  mutating func remove(_ upload: ID) {
    if self.slots.removeValue(forKey: upload) == nil { self.stopWaiting(upload) }
  }

  var uploadsWithSlots: [ID] { Array(self.slots.keys) }

  /// - Parameter isIdle: whether the upload waits for its client's next message.
  mutating func note(_ upload: ID, isIdle: Bool) { self.slots[upload]?.isIdle = isIdle }

  /// Finds the stalled uploads.
  ///
  /// - Parameter byteCounts: the bytes that each upload with a slot has received so far.
  mutating func noteReceived(_ byteCounts: [ID: Int], at now: ContinuousClock.Instant) {
    for (upload, byteCount) in byteCounts {
      guard var slot = self.slots[upload], slot.receivedByteCount != byteCount else { continue }
      (slot.receivedByteCount, slot.lastArrival, slot.isStalled) = (byteCount, now, false)
      self.slots[upload] = slot
    }
    let receiving: Set<TreePath> = Set(
      self.slots.values.filter { now - $0.lastArrival < Self.idleTimeMax }.map(\.principal))
    for (upload, slot) in self.slots where slot.isIdle && !receiving.contains(slot.principal) {
      self.slots[upload]?.isStalled = true
    }
  }

  /// Frees the expired slots, and returns the uploads that get a slot now.
  mutating func takeStarts(at now: ContinuousClock.Instant) -> [ID] {
    guard !self.waiting.isEmpty else { return [] }
    self.slots = self.slots.filter { now - $0.value.start < Self.slotTimeMax }
    let active: [Slot] = self.slots.values.filter { !$0.isStalled }
    var holders: Set<TreePath> = Set(active.map(\.principal))
    var starts: [ID] = []
    while let index = self.waiting.firstIndex(where: { !holders.contains($0.principal) })
      ?? (active.count + starts.count < Self.slotCountMax ? self.waiting.indices.first : nil)
    {
      var next: (principal: TreePath, uploads: [ID]) = self.waiting.remove(at: index)
      let upload: ID = next.uploads.removeFirst()
      if !next.uploads.isEmpty { self.waiting.append(next) }
      self.slots[upload] = Slot(principal: next.principal, start: now, lastArrival: now)
      holders.insert(next.principal)
      starts.append(upload)
    }
    return starts
  }
}
