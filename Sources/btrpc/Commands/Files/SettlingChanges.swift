// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Changes that wait until their files are complete, and the position that a later watch must continue after.
///
/// Programs write a file in many steps, each of which is a change. No process knows which step is the last one. So a
/// file counts as complete when it has not changed for a while.
package struct SettlingChanges: Sendable {
  package typealias Instant = ContinuousClock.Instant

  package enum Next: Hashable, Sendable {
    /// Run the command for this change, and then call ``finishRunning()``.
    case run(WatchEvent)
    case wait(until: Instant)
    case nothing
  }

  private struct Item {
    var event: WatchEvent
    /// The number of the report that this change came with.
    let report: Int
    var due: Instant
    /// Whether later changes of the file become part of this one.
    var isSettling: Bool
  }

  /// At this number of changes, the watch must wait for commands.
  private static let countMax = 10_000

  private let quietTime: Duration
  private var items: [Item] = []
  private var runningReportNumber: Int?
  private var lastReportNumber = 0
  /// The positions after reports, by number.
  private var positions: [Int: WatchPosition] = [:]
  private var hasEnded = false

  package init(quietTime: Duration) { self.quietTime = quietTime }

  var isFull: Bool { self.items.count >= Self.countMax }

  package mutating func add(_ report: WatchEvents, at now: Instant) {
    let number = self.lastReportNumber + 1
    for event in report.events where !self.merge(event, at: now) {
      let isSettling = event.type == .file && [.created, .changed].contains(event.kind) && self.quietTime > .zero
      let due = isSettling ? now + self.quietTime : now
      self.items.append(Item(event: event, report: number, due: due, isSettling: isSettling))
      self.lastReportNumber = number
    }
    self.positions[self.lastReportNumber] = report.position
  }

  /// Makes an event part of a change that waits. Returns false if it is a change of its own.
  private mutating func merge(_ event: WatchEvent, at now: Instant) -> Bool {
    if event.type == .file, [.created, .changed, .attributes].contains(event.kind) {
      guard let index = self.items.lastIndex(where: { $0.isSettling && $0.event.isSamePath(event) }) else {
        return false
      }
      self.items[index].event = WatchEvent(
        self.items[index].event.kind, path: event.path, id: event.id, type: event.type, version: event.version)
      if event.kind != .attributes { self.items[index].due = now + self.quietTime }
      return true
    }
    // Earlier changes of the path come first.
    for index in self.items.indices where self.items[index].isSettling && event.affectsFileOf(self.items[index].event) {
      (self.items[index].isSettling, self.items[index].due) = (false, now)
    }
    return false
  }

  /// Lets all changes run at once, because no more will come.
  mutating func end() { self.hasEnded = true }

  package mutating func next(at now: Instant) -> Next {
    guard let index = self.items.firstIndex(where: { self.hasEnded || $0.due <= now }) else {
      return self.items.map(\.due).min().map { .wait(until: $0) } ?? .nothing
    }
    let item = self.items.remove(at: index)
    self.runningReportNumber = item.report
    return .run(item.event)
  }

  package mutating func finishRunning() { self.runningReportNumber = nil }

  /// The position up to which the command has run for all changes. Nil if it is the same as in the last call.
  package mutating func takeFinishedPosition() -> WatchPosition? {
    var unfinished = Set(self.items.map(\.report))
    if let runningReportNumber { unfinished.insert(runningReportNumber) }
    let first = unfinished.min() ?? .max
    let finished = self.positions.keys.filter { $0 < first }.max()
    defer {
      // Only the positions right before unfinished changes will be needed.
      self.positions = self.positions.filter { number, _ in
        number > finished ?? -1 && (number == self.lastReportNumber || unfinished.contains(number + 1))
      }
    }
    return finished.flatMap { self.positions[$0] }
  }
}

extension WatchEvent {
  fileprivate func isSamePath(_ other: WatchEvent) -> Bool { self.path.utf8.elementsEqual(other.path.utf8) }

  /// Whether this is a change of the other event's file, or of a directory above it.
  fileprivate func affectsFileOf(_ other: WatchEvent) -> Bool {
    [self.path, self.formerPath].contains { path in
      guard let path, other.path.utf8.starts(with: path.utf8) else { return false }
      let rest = other.path.utf8.dropFirst(path.utf8.count)
      return rest.isEmpty || rest.first == UInt8(ascii: "/") || path.utf8.last == UInt8(ascii: "/")
    }
  }
}
