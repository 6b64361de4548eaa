// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support
private import Synchronization
internal import Trust

/// Remembers which files have entered a share after this process issued a proof for them. Neither such a proof nor the
/// records show this once the file has left the share.
final class ShareHistory: Sendable {
  private struct Entry: Sendable {
    let location: ShareLocation
    /// Nanoseconds since 1970 UTC.
    let time: Int64
  }

  /// At least half as many files are remembered.
  private static let countMax: Int = 4 * OpenFileLimits.countMax

  private let core: Filesystem
  private let startTime: Int64
  private let entries: Mutex<ApproximateLRUCache<FileID, Entry>> = Mutex(.init(bytesMax: ShareHistory.countMax))

  init(_ core: Filesystem) {
    self.core = core
    self.startTime = core.now()
  }

  func record(_ file: FileID, at location: ShareLocation) {
    self.entries.withLock { $0.insert(Entry(location: location, time: self.core.now()), for: file, byteCount: 1) }
  }

  /// The last share that the file has entered since the proof. Nil for proofs of other processes and earlier runs,
  /// which may come from an earlier release.
  func location(after proof: OpeningProof) -> ShareLocation? {
    guard proof.process == self.core.identity.path, proof.issued >= self.startTime,
      let entry = self.entries.withLock({ $0.value(for: proof.fileID) }), proof.issued <= entry.time
    else { return nil }
    return entry.location
  }
}
