// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support

/// Files that a cluster has recently refused to remove because a process has them open. An edit that removes their last
/// name keeps the inode. If the file was closed meanwhile, cleanup deletes the inode later.
final class RefusedOpenFileRemovals: Sendable {
  /// The time of each refusal, in nanoseconds.
  private let refusalTimes = Mutex<[FileID: Int64]>([:])

  /// How long a refusal stays valid, in nanoseconds. Long enough for a retry.
  private static let refusalLifetime: Int64 = 5_000_000_000
  /// At this number, expired entries are dropped. If that is not enough, all are. A forgotten refusal only costs
  /// another attempt.
  private static let countMax = 4_096

  func note(_ file: FileID, at now: Int64) {
    self.refusalTimes.withLock { files in
      if files.count >= Self.countMax { files = files.filter { Self.isRecent($0.value, at: now) } }
      if files.count >= Self.countMax { files = [:] }
      files[file] = now
    }
  }

  /// Forgets files that are known to be closed, so that removing them frees their space at once.
  func forget(_ closed: Set<FileID>) {
    self.refusalTimes.withLock { files in
      for file in closed { files[file] = nil }
    }
  }

  func contains(_ file: FileID, at now: Int64) -> Bool {
    self.refusalTimes.withLock { $0[file].map { Self.isRecent($0, at: now) } ?? false }
  }

  private static func isRecent(_ moment: Int64, at now: Int64) -> Bool { abs(now - moment) <= self.refusalLifetime }
}
