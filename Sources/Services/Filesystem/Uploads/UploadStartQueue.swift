// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// Decides when uploads start. An upload needs one of a few slots to start, but continues when it loses its slot.
///
/// Principals take turns, and each starts its oldest upload first. Every slot expires, so waiting always ends.
struct UploadStartQueue<ID: Hashable & Sendable>: Sendable {
  private struct Slot {
    let principal: TreePath
    let start: ContinuousClock.Instant
    /// Nil while the upload does not wait for its client.
    var idleStart: ContinuousClock.Instant?

    func hasExpired(at now: ContinuousClock.Instant) -> Bool {
      now - self.start >= UploadStartQueue.slotTimeMax || now - (self.idleStart ?? now) >= UploadStartQueue.idleTimeMax
    }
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

  /// - Parameter start: when the upload began to wait for its client's next message; nil once that has arrived.
  mutating func noteIdle(_ upload: ID, since start: ContinuousClock.Instant?) { self.slots[upload]?.idleStart = start }

  /// Frees the expired slots, and returns the uploads that get a slot now.
  mutating func takeStarts(at now: ContinuousClock.Instant) -> [ID] {
    guard !self.waiting.isEmpty else { return [] }
    self.slots = self.slots.filter { !$0.value.hasExpired(at: now) }
    var holders: Set<TreePath> = Set(self.slots.values.map(\.principal))
    var starts: [ID] = []
    while let index = self.waiting.firstIndex(where: { !holders.contains($0.principal) })
      ?? (self.slots.count < Self.slotCountMax ? self.waiting.indices.first : nil)
    {
      var next: (principal: TreePath, uploads: [ID]) = self.waiting.remove(at: index)
      let upload: ID = next.uploads.removeFirst()
      if !next.uploads.isEmpty { self.waiting.append(next) }
      self.slots[upload] = Slot(principal: next.principal, start: now)
      holders.insert(next.principal)
      starts.append(upload)
    }
    return starts
  }
}
