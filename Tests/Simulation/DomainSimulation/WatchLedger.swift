// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// Compares the events of a watch with the changes that were acknowledged.
///
/// Several changes of a file can be reported as one, so only the last change of each path needs an event. A path must
/// not be used again after its file was removed or renamed.
struct WatchLedger: Sendable {
  enum Change: Sendable {
    /// The path leads to a new or renamed file.
    case named(FileID, version: UInt64)
    /// The content or the attributes of the file were changed in place.
    case modified(FileID, version: UInt64)
    case removed
  }

  private var events: [WatchEvent] = []
  private var changes: [String: (change: Change, start: Int)] = [:]

  /// The present moment. Later events can report a change that begins now.
  var moment: Int { self.events.count }

  mutating func note(_ events: [WatchEvent]) { self.events += events }

  /// - Parameter change: nil if the result is unknown. The path is not checked then.
  mutating func note(_ change: Change?, of path: String, since start: Int) {
    self.changes[path] = change.map { ($0, start) }
  }

  /// The paths whose last change no event accounts for.
  var unreportedPaths: [String] {
    self.changes.filter { !self.isReported($0.value.change, of: $0.key, since: $0.value.start) }.keys.sorted()
  }

  private func isReported(_ change: Change, of path: String, since start: Int) -> Bool {
    let later = self.events[start...]
    func hidesNames(_ event: WatchEvent) -> Bool {
      event.kind == .lost || event.kind == .names && path.hasPrefix("\(event.path)/")
    }
    func shows(_ id: FileID, _ version: UInt64) -> Bool {
      later.contains { $0.path == path && $0.kind != .removed && $0.id == id && $0.version ?? .max >= version }
    }
    switch change {
    case .named(let id, let version): return shows(id, version) || later.contains(where: hidesNames)
    case .modified(let id, let version): return shows(id, version) || later.contains { $0.kind == .lost }
    case .removed:
      // A name that existed only between two reports has no events.
      guard let last = self.events.lastIndex(where: { $0.path == path && $0.kind != .removed }) else { return true }
      return self.events[max(start, last)...].contains {
        $0.formerPath == path || $0.path == path && $0.kind == .removed || hidesNames($0)
      }
    }
  }
}
