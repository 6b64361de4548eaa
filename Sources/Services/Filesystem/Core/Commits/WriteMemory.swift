// SPDX-License-Identifier: Apache-2.0

private import Support

/// Shares the memory of this process among large writes. No write waits for it, so a stalled one cannot block another:
/// with less memory, a write continues in smaller commits.
final class WriteMemory: Sendable {
  /// A share of the memory, which is returned when the object is released.
  final class Reservation: Sendable {
    private let release: @Sendable () -> Void

    fileprivate init(release: @escaping @Sendable () -> Void) { self.release = release }

    deinit { self.release() }
  }

  /// The most large commits that are being gathered or stored.
  static let largeCommitsMax: Int = 4
  private let counts: Mutex<(uploads: Int, largeCommits: Int)> = Mutex((0, 0))

  var largeCommitCount: Int { self.counts.withLock { $0.largeCommits } }
  var uploadCount: Int { self.counts.withLock { $0.uploads } }

  func registerUpload() -> Reservation {
    self.counts.withLock { $0.uploads += 1 }
    return Reservation { self.counts.withLock { $0.uploads -= 1 } }
  }

  /// Nil if memory is short.
  func reserveLargeCommit() -> Reservation? {
    self.counts.withLock { counts in
      guard counts.largeCommits < Self.largeCommitsMax else { return nil }
      counts.largeCommits += 1
      return Reservation { self.counts.withLock { $0.largeCommits -= 1 } }
    }
  }
}
