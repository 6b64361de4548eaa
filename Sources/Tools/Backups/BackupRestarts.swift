// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Transport

/// Decides whether a failed backup starts again.
struct BackupRestarts {
  static let interruptionsMax: Int = 8
  private static let progressByteCountMin: UInt64 = 256 << 20
  /// A process refuses other backups until it notices that the interrupted one has lost its connection.
  private static let busyTimeout: Duration = .seconds(60)

  private var interruptionCount: Int = 0
  private var busyDeadline: AwakeInstant?

  /// Forgives the interruptions so far if an attempt has stored much. A first backup can take days.
  mutating func noteStored(byteCount: UInt64) {
    if byteCount >= Self.progressByteCountMin { self.interruptionCount = 0 }
  }

  /// - Parameter hasBegun: whether data had arrived. If not, the call has already used up its own retries.
  mutating func allowsRestart(after error: BlocktreeError, hasBegun: Bool, now: AwakeInstant) -> Bool {
    guard error.isTransient else { return false }
    if hasBegun {
      self.interruptionCount += 1
      self.busyDeadline = now + Self.busyTimeout
      return self.interruptionCount <= Self.interruptionsMax
    }
    guard error.reason == .busy, let deadline = self.busyDeadline else { return false }
    return now < deadline
  }
}
