// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Changes that wait until their files are complete, and the position that a later watch must continue after.
///
/// Programs write a file in many steps, each of which is a change. No process knows which step is the last one. So a
/// file counts as complete when it has not changed for a while. A waiting change follows its file through renames.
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
    /// The path by which the command knows a changed file that was renamed since. The rename waits with the change.
    var formerPath: String?
    /// Whether the change has waited once more, because a check was not conclusive.
    var wasDoubted = false
  }

  /// The result of asking the domain about a file that seems complete.
  package enum Check: Hashable, Sendable {
    case unchanged
    case changed(version: UInt64)
    /// The path does not lead to the file. The watch may be about to report a rename.
    case missing
    /// The answer took so long that writers may have had to wait, too.
    case delayed
    case unreachable
  }

  /// The time that writers and the watch need to connect again after an outage.
  private static let reconnectionTime = Duration.seconds(5)

  /// At this number of changes, the watch must wait for commands.
  private static let countMax = 10_000

  private let quietTime: Duration
  private var items: [Item] = []
  private var running: Item?
  private var lastReportNumber = 0
  /// The positions after reports, by number.
  private var positions: [Int: WatchPosition] = [:]
  private var hasEnded = false
  private var isInOutage = false
  private var lastPosition: WatchPosition?

  package init(quietTime: Duration) { self.quietTime = quietTime }

  var isFull: Bool { self.items.count >= Self.countMax }

  package mutating func add(_ report: WatchEvents, at now: Instant) {
    let number = self.lastReportNumber + 1
    for event in report.events where !WatchState.isInnerFile(event.path) && !self.merge(event, of: report, at: now) {
      let isSettling = event.type == .file && [.created, .changed].contains(event.kind) && self.quietTime > .zero
      let due = isSettling ? now + self.quietTime : now
      var item = Item(event: event, report: number, due: due, isSettling: isSettling)
      if isSettling, event.kind == .changed, let last = self.items.last, last.event.kind == .renamed,
        last.event.isSamePath(event)
      {
        self.items.removeLast()
        item = Item(event: event, report: last.report, due: due, isSettling: true, formerPath: last.event.formerPath)
      }
      self.items.append(item)
      if event.kind == .renamed, event.type == .directory { self.followDirectory(event) }
      self.lastReportNumber = number
    }
    self.positions[self.lastReportNumber] = report.position
    self.lastPosition = report.position
  }

  /// Makes an event part of a change that waits. Returns false if it is a change of its own.
  private mutating func merge(_ event: WatchEvent, of report: WatchEvents, at now: Instant) -> Bool {
    if event.type == .file, [.created, .changed, .attributes].contains(event.kind) {
      guard let index = self.items.lastIndex(where: { $0.isSettling && $0.event.isSamePath(event) }) else {
        return false
      }
      self.items[index].event = event.with(kind: self.items[index].event.kind)
      if event.kind != .attributes {
        (self.items[index].due, self.items[index].wasDoubted) = (now + self.quietTime, false)
      }
      return true
    }
    if event.kind == .names || event.kind == .lost { self.postponeAll(until: now + self.quietTime) }
    guard [.created, .changed, .removed, .renamed].contains(event.kind) else { return false }
    let isMerged = event.kind == .renamed && self.followFile(event)
    // Files at the path are gone, unless they were renamed at the same time.
    for index in self.items.indices.reversed() where self.items[index].isSettling {
      let item = self.items[index]
      guard event.path.isSameOrAncestor(of: item.event.path), event.kind == .removed || event.isSamePath(item.event),
        !report.events.contains(where: { $0.kind == .renamed && $0.id == item.event.id })
      else { continue }
      // Earlier changes of the path come first.
      (self.items[index].isSettling, self.items[index].due) = (false, now)
      guard isMerged else { continue }
      // The path leads to an unfinished file now, so the command must not get it yet.
      if let formerPath = self.items[index].formerPath.take() {
        self.items[index].event = item.event.with(kind: .removed, path: formerPath)
      } else {
        self.items.remove(at: index)
      }
    }
    return isMerged
  }

  /// Gives the waiting change of a renamed file the new path. Returns false if no change of the file waits.
  private mutating func followFile(_ rename: WatchEvent) -> Bool {
    guard let formerPath = rename.formerPath else { return false }
    func isOfFile(_ item: Item) -> Bool {
      item.isSettling && item.event.id == rename.id
        && (item.event.isSamePath(rename) || item.event.path.utf8.elementsEqual(formerPath.utf8))
    }
    let waiting = self.items.filter(isOfFile)
    guard var item = waiting.first else { return false }
    self.items.removeAll(where: isOfFile)
    if item.event.kind == .changed {
      let known = item.formerPath ?? formerPath
      item.formerPath = known.utf8.elementsEqual(rename.path.utf8) ? nil : known
    }
    item.event = item.event.with(path: rename.path, version: rename.version)
    item.due = waiting.map(\.due).max() ?? item.due
    self.items.append(item)
    return true
  }

  /// Gives the waiting changes below a renamed directory their new paths, and puts them after the rename.
  private mutating func followDirectory(_ rename: WatchEvent) {
    guard let directory = rename.formerPath else { return }
    func moved(_ path: String) -> String {
      guard directory.isSameOrAncestor(of: path) else { return path }
      return rename.path + String(decoding: path.utf8.dropFirst(directory.utf8.count), as: UTF8.self)
    }
    func isBelow(_ item: Item) -> Bool {
      item.isSettling && [item.event.path, item.formerPath ?? ""].contains(where: directory.isSameOrAncestor)
    }
    let waiting = self.items.filter(isBelow)
    self.items.removeAll(where: isBelow)
    for var item in waiting {
      (item.event, item.formerPath) = (item.event.with(path: moved(item.event.path)), item.formerPath.map(moved))
      self.items.append(item)
    }
  }

  private mutating func postponeAll(until due: Instant) {
    for index in self.items.indices where self.items[index].isSettling {
      self.items[index].due = max(self.items[index].due, due)
    }
  }

  /// The next change, if its file must be checked first: a watch is also quiet while it has no connection.
  package func nextToCheck(at now: Instant) -> WatchEvent? {
    guard !self.hasEnded, let index = self.nextIndex(at: now), self.items[index].isSettling else { return nil }
    return self.items[index].event
  }

  /// Lets a change wait longer, unless the check has confirmed that its file is complete.
  package mutating func record(_ check: Check, of event: WatchEvent, at now: Instant) {
    guard let index = self.items.firstIndex(where: { $0.isSettling && $0.event == event }) else { return }
    defer { self.isInOutage = check == .unreachable }
    if self.isInOutage || check == .unreachable || check == .delayed && !self.items[index].wasDoubted {
      self.postponeAll(until: now + self.quietTime + Self.reconnectionTime)
      for index in self.items.indices { self.items[index].wasDoubted = check == .delayed }
    } else if case .changed(let version) = check {
      (self.items[index].event, self.items[index].due) = (event.with(version: version), now + self.quietTime)
    } else if check == .missing, !self.items[index].wasDoubted {
      (self.items[index].wasDoubted, self.items[index].due) = (true, now + self.quietTime)
    }
  }

  /// Lets all changes run at once, because no more will come.
  mutating func end() { self.hasEnded = true }

  /// Continues after an interruption. An interrupted command runs again.
  ///
  /// - Returns: the position after which the watch must continue; nil if it has reported nothing yet.
  package mutating func resume(at now: Instant) -> WatchPosition? {
    if let running = self.running.take() { self.items.insert(running, at: 0) }
    (self.hasEnded, self.isInOutage) = (false, false)
    self.postponeAll(until: now + self.quietTime + Self.reconnectionTime)
    return self.lastPosition
  }

  private func nextIndex(at now: Instant) -> Int? {
    // The command must learn of a waiting rename before it learns of another file at the former path.
    var held: [String] = []
    for (index, item) in self.items.enumerated() {
      guard self.hasEnded || item.due <= now else {
        if let path = item.formerPath { held.append(path) }
        continue
      }
      let paths = [item.event.path, item.event.formerPath, item.formerPath].compactMap { $0 }
      let isHeld = held.contains { other in
        paths.contains(where: other.isSameOrAncestor)
          || item.event.kind == .removed && item.event.path.isSameOrAncestor(of: other)
      }
      guard isHeld else { return index }
      held += paths
    }
    return nil
  }

  package mutating func next(at now: Instant) -> Next {
    guard let index = self.nextIndex(at: now) else {
      return self.items.map(\.due).filter { $0 > now }.min().map { .wait(until: $0) } ?? .nothing
    }
    var item = self.items[index]
    if let formerPath = self.items[index].formerPath.take() {
      let rename = item.event.with(kind: .renamed, formerPath: formerPath)
      item = Item(event: rename, report: item.report, due: now, isSettling: false)
    } else {
      self.items.remove(at: index)
    }
    self.running = item
    return .run(item.event)
  }

  package mutating func finishRunning() { self.running = nil }

  /// The position up to which the command has run for all changes. Nil if it is the same as in the last call.
  package mutating func takeFinishedPosition() -> WatchPosition? {
    var unfinished = Set(self.items.map(\.report))
    if let running { unfinished.insert(running.report) }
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

  fileprivate func with(
    kind: Kind? = nil, path: String? = nil, formerPath: String? = nil, version: UInt64? = nil
  ) -> WatchEvent {
    WatchEvent(
      kind ?? self.kind, path: path ?? self.path, formerPath: formerPath, id: self.id, type: self.type,
      version: version ?? self.version)
  }
}

extension String {
  fileprivate func isSameOrAncestor(of path: String) -> Bool {
    guard path.utf8.starts(with: self.utf8) else { return false }
    let rest = path.utf8.dropFirst(self.utf8.count)
    return rest.isEmpty || rest.first == UInt8(ascii: "/") || self.utf8.last == UInt8(ascii: "/")
  }
}
