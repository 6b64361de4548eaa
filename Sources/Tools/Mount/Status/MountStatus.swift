// SPDX-License-Identifier: Apache-2.0

/// The operations of a mount since it was made, and those that are in progress.
package struct MountStatus: Codable, Hashable, Sendable {
  package struct OperationStatistics: Codable, Hashable, Sendable {
    /// One of ``OperationKind``.
    package var name: String
    package var count: UInt64
    /// Number of failed operations. A missing file, attribute or hole is a normal answer and does not count.
    package var errorCount: UInt64
    package var medianMicroseconds: UInt64
    package var slowestMicroseconds: UInt64
  }

  package struct RunningOperation: Codable, Hashable, Sendable {
    package var name: String
    package var path: String
    /// The thread that waits; 0 if unknown.
    package var thread: UInt32
    /// RFC 3339, in UTC.
    package var since: String
    package var milliseconds: UInt64
  }

  /// When the directory was mounted: RFC 3339, in UTC.
  package var since: String
  /// One entry for each kind of operation that has finished at least once, the most frequent first.
  package var operations: [OperationStatistics]
  /// Bytes that programs have read, without reads from the kernel's cache.
  package var readBytes: UInt64
  /// Bytes that programs have written.
  package var writtenBytes: UInt64
  package var waitingCount: Int
  /// The oldest of the waiting operations.
  package var waiting: [RunningOperation]
  /// The files that are kept on this machine; nil without `--keep`.
  package var offline: OfflineStatus?

  /// The extended attribute of a mount's root that contains its status, as JSON. It is not listed, and only the user
  /// who has mounted can read it.
  package static let attribute = "blocktree.status"
  /// An empty extended attribute of a mount's root. Reading it returns when all earlier writes of programs to the mount
  /// are stored or have failed.
  package static let awaitMountWritesAttribute = "blocktree.stored"
  /// Maximum size of the attribute; the kernel accepts no more.
  package static let byteCountMax = 1 << 16
  /// Maximum number of waiting operations in the status.
  package static let reportedOperationsMax = 100
}
