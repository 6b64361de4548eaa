// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// When the runs of one login began. The manual's script names each run in a header.
///
/// `rclone bisync` looks for conflicts only at its start, and sends no conditions. It lists folders again before it
/// uploads, so its requests alone do not show which versions it has considered.
struct RcloneRuns: Sendable {
  static let header: String = "x-sync-run"
  private static let countMax: Int = 64

  /// The most recently active run is the last.
  private var runs: [(nameHash: Int, start: Timestamp)] = []

  mutating func start(of name: String, now: Timestamp) -> Timestamp {
    let hash: Int = name.hashValue
    let start: Timestamp = self.runs.first { $0.nameHash == hash }?.start ?? now
    self.runs = self.runs.filter { $0.nameHash != hash }.suffix(Self.countMax - 1) + [(hash, start)]
    return start
  }
}
