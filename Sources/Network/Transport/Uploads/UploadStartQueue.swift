// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// Decides when uploads start. An upload needs one of a few slots to start, but continues when it loses its slot.
///
/// Principals take turns, and each starts its oldest upload first. Every slot expires, so waiting always ends.
///
/// A slot counts only while its upload causes a backlog. An upload that waits for its client is *slow*, and its slot
/// does not count, unless the principal sends bulk data. Then the client or its link is merely busy, and more uploads
/// would not be faster. That says nothing about other connections, so each can start one upload meanwhile.
struct UploadStartQueue<ID: QueuedUpload>: Sendable {
  private struct Slot {
    let principal: TreePath
    let start: ContinuousClock.Instant
    /// At the last check.
    var arrivals: UploadArrivals = UploadArrivals()
    /// Whether the upload waits for its client's next message.
    var isIdle: Bool = false
    var isSlow: Bool = false
  }

  /// How often to call ``check(_:at:)`` while uploads wait.
  static var checkInterval: Duration { .milliseconds(250) }
  /// A principal without a slot gets one beyond this limit.
  private static var slotCountMax: Int { 16 }
  private static var slotTimeMax: Duration { .seconds(5) }
  /// An upload that receives this much between two checks is not slow, however small its messages are.
  private static var fastByteCountMin: Int { 64 << 10 }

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

  /// Gives a slot to an upload that does not need one yet. Half of the slots are kept for uploads that do.
  mutating func startEarly(_ upload: ID, of principal: TreePath, at now: ContinuousClock.Instant) -> Bool {
    self.freeExpiredSlots(at: now)
    guard self.waiting.isEmpty, self.slots.count < Self.slotCountMax / 2 else { return false }
    self.slots[upload] = Slot(principal: principal, start: now)
    return true
  }

  /// Records that an upload has stopped waiting: with a slot, or because its whole request has arrived.
  mutating func noteStart(_ upload: ID, after arrivals: UploadArrivals) {
    if self.slots[upload] == nil { self.stopWaiting(upload) } else { self.slots[upload]?.arrivals = arrivals }
  }

  private mutating func stopWaiting(_ upload: ID) {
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

  /// Finds the slow uploads among those with a slot.
  mutating func check(_ arrivals: [ID: UploadArrivals], at now: ContinuousClock.Instant) {
    var busy: Set<TreePath> = []
    for (upload, present) in arrivals {
      guard var slot = self.slots[upload] else { continue }
      let isFast: Bool = present.byteCount - slot.arrivals.byteCount >= Self.fastByteCountMin
      if isFast || present.bulkCount != slot.arrivals.bulkCount { busy.insert(slot.principal) }
      (slot.arrivals, slot.isSlow) = (present, slot.isSlow && !isFast)
      self.slots[upload] = slot
    }
    for (upload, slot) in self.slots where slot.isIdle && now - slot.start >= Self.checkInterval {
      if !busy.contains(slot.principal) { self.slots[upload]?.isSlow = true }
    }
  }

  private mutating func freeExpiredSlots(at now: ContinuousClock.Instant) {
    self.slots = self.slots.filter { now - $0.value.start < Self.slotTimeMax }
  }

  /// Frees the expired slots, and returns the uploads that get a slot now.
  mutating func takeStarts(at now: ContinuousClock.Instant) -> [ID] {
    guard !self.waiting.isEmpty else { return [] }
    self.freeExpiredSlots(at: now)
    var active: [ID: Slot] = self.slots.filter { !$0.value.isSlow || !$0.value.isIdle }
    var starts: [ID] = []
    while let (index, position) = self.nextStart(beside: active) {
      var next: (principal: TreePath, uploads: [ID]) = self.waiting.remove(at: index)
      let (upload, slot): (ID, Slot) = (next.uploads.remove(at: position), Slot(principal: next.principal, start: now))
      if !next.uploads.isEmpty { self.waiting.append(next) }
      (self.slots[upload], active[upload]) = (slot, slot)
      starts.append(upload)
    }
    return starts
  }

  /// The principal and the upload that may start now, as indexes into `waiting`.
  ///
  /// - Parameter active: the slots that count.
  private func nextStart(beside active: [ID: Slot]) -> (Int, Int)? {
    let holders: Set<TreePath> = Set(active.values.map(\.principal))
    if let index = self.waiting.firstIndex(where: { !holders.contains($0.principal) }) { return (index, 0) }
    if active.count < Self.slotCountMax { return self.waiting.isEmpty ? nil : (0, 0) }
    let backlog: Int = active.values.count { !$0.isIdle }
    guard backlog < Self.slotCountMax / 2, active.count < 2 * Self.slotCountMax else { return nil }
    let served: Set<ID.Connection> = Set(active.keys.map(\.connection))
    return self.waiting.indices.lazy.compactMap { index in
      self.waiting[index].uploads.firstIndex { !served.contains($0.connection) }.map { (index, $0) }
    }.first
  }
}

/// Identifies an upload in an ``UploadStartQueue``.
protocol QueuedUpload: Hashable, Sendable {
  associatedtype Connection: Hashable

  var connection: Connection { get }
}

/// Counts what an upload has received so far.
struct UploadArrivals: Sendable {
  /// Includes the bytes of an incomplete message.
  var byteCount: Int = 0
  /// Grows when bulk data arrives for the upload, or for a request of its connection that has only its start window.
  var bulkCount: Int = 0
}
