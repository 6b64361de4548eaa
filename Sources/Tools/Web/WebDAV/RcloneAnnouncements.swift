// SPDX-License-Identifier: Apache-2.0

/// The uploads that rclone has announced, but that have not arrived.
///
/// rclone sends MKCOL for the folder before each PUT, COPY and MOVE. If a proxy or the network then drops the PUT, only
/// that MKCOL distinguishes the cleanup from a removal on purpose.
package struct RcloneAnnouncements: Sendable {
  private struct Announcement {
    let folder: [String]
    let time: ContinuousClock.Instant
    /// The file of the folder that rclone has looked at last, as it does before a removal on purpose.
    var listed: [String]?
  }

  private static let countMax: Int = 256
  /// rclone waits this long between a failed upload and its cleanup.
  private static let cleanupDelay: Duration = .seconds(1)

  /// Oldest first.
  private var pending: [Announcement] = []

  package init() {}

  package mutating func add(_ folder: WebPath, now: ContinuousClock.Instant) {
    if self.pending.count >= Self.countMax { self.pending.removeFirst() }
    self.pending.append(Announcement(folder: folder.names, time: now))
  }

  package mutating func noteArrival(at path: WebPath) {
    if let index = self.pending.lastIndex(where: { $0.folder == path.parent?.names }) { self.pending.remove(at: index) }
  }

  package mutating func noteListing(of path: WebPath) {
    // A run lists a folder before it changes files there, so these belong to an earlier run.
    self.pending.removeAll { $0.folder == path.names }
    for index in self.pending.indices where self.pending[index].folder == path.parent?.names {
      self.pending[index].listed = path.names
    }
  }

  /// Whether a DELETE is the cleanup after a dropped upload. Each upload has only one.
  package mutating func takeCleanup(of path: WebPath, now: ContinuousClock.Instant) -> Bool {
    let index: Int? = self.pending.firstIndex {
      $0.folder == path.parent?.names && $0.listed != path.names && now - $0.time >= Self.cleanupDelay
    }
    guard let index, !path.meansDirectory else { return false }
    self.pending.remove(at: index)
    return true
  }
}
