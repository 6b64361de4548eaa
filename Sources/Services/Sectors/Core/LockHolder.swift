// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

/// A holder of locks on a file: one open file handle, identified by 16 random bytes.
package struct LockHolder: Hashable, Comparable, Sendable, CustomStringConvertible {
  package static let byteCount = 16

  private let high: UInt64
  private let low: UInt64

  package static func random() -> LockHolder {
    LockHolder(high: .random(in: .min ... .max), low: .random(in: .min ... .max))
  }

  private init(high: UInt64, low: UInt64) {
    self.high = high
    self.low = low
  }

  /// Returns nil if the number of bytes is wrong.
  package init?(bytes: some Collection<UInt8>) {
    guard bytes.count == Self.byteCount else { return nil }
    func number(_ bytes: some Collection<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
    self.init(high: number(bytes.prefix(8)), low: number(bytes.dropFirst(8)))
  }

  package var bytes: [UInt8] {
    [self.high, self.low].flatMap { number in withUnsafeBytes(of: number.bigEndian, Array.init) }
  }

  package static func < (left: Self, right: Self) -> Bool { (left.high, left.low) < (right.high, right.low) }

  /// Contains only the first bytes: the whole value would let a reader of the process's log act as the holder.
  package var description: String { String(self.high >> 32, radix: 16) }
}

/// The kind of a lock on a range of a file.
package enum LockKind: UInt8, Hashable, Sendable {
  /// Other holders may have shared locks on the same range.
  case shared = 1
  /// No other holder may have a lock on the same range.
  case exclusive = 2

  func excludes(_ other: LockKind) -> Bool { self == .exclusive || other == .exclusive }
}

/// A holder's request to take or release a lock.
package struct LockRequest: Hashable, Sendable {
  package let holder: LockHolder
  /// The requested lock; nil to release the range.
  package let kind: LockKind?
  /// Bytes of the file. `UInt64.max` stands for the end, even if the file grows.
  package let range: Range<UInt64>
  /// The principal that opened the file. Holders that are refused learn its path.
  package let owner: TreePath
  /// Whether the request queues for its turn, see ``LeaderLockTable``.
  package let queues: Bool
  /// A holder whose locks on the file this one takes over first, unless it already has some; nil to take over none.
  package let formerHolder: LockHolder?

  package init(
    holder: LockHolder, kind: LockKind?, range: Range<UInt64>, owner: TreePath, queues: Bool = false,
    former: LockHolder? = nil
  ) {
    self.holder = holder
    self.kind = kind
    self.range = range
    self.owner = owner
    self.queues = queues
    self.formerHolder = former
  }
}

/// A lock that excludes a request.
package struct ConflictingLock: Hashable, Sendable {
  package let kind: LockKind
  package let range: Range<UInt64>
  /// The principal that opened the file.
  package let owner: TreePath

  package init(kind: LockKind, range: Range<UInt64>, owner: TreePath) {
    self.kind = kind
    self.range = range
    self.owner = owner
  }
}

/// A lock that must be held when a commit takes effect.
package struct RequiredLock: Hashable, Sendable {
  package let fileID: FileID
  /// Nil for any holder of an exclusive lock with this token. Only a filesystem service may require that.
  package let holder: LockHolder?
  /// The token from the holder's last lock on the file.
  package let token: UInt64

  package init(_ fileID: FileID, holder: LockHolder?, token: UInt64) {
    self.fileID = fileID
    self.holder = holder
    self.token = token
  }
}

package enum LockLimits {
  /// How long a lock lasts without renewal. The holder counts from sending its request, the cluster from receiving it,
  /// which is later. So no other holder gets the lock while this one still relies on it.
  package static let lease = Duration.seconds(10)
  /// The most locked files in a generation. Principals share them, see `FairShare`.
  package static let lockedFilesMax = 16_384
  /// The most ranges that one principal may lock in a file.
  package static let principalRangesPerFileMax = 1_024
  /// The most ranges that all principals together may lock in a file. Principals share them, but a single one can still
  /// reach ``principalRangesPerFileMax``.
  package static let rangesPerFileMax = 2_400
  /// The most bytes that the stored locks of a file may take. Principals share them, too.
  package static let storedLocksByteCountMax = 60_000
  /// The most holders that may queue for a file. Those beyond this limit, or beyond their share, get no position.
  package static let waitersPerFileMax = 256
  /// How long a queued holder keeps its position without retrying.
  package static let queuePositionTimeout = Duration.seconds(1)
  /// The most holders whose leases one call may renew.
  package static let renewedHoldersMax = 1_024
  /// The most open file handles that the leader tracks, for all filesystem services together. A single service has far
  /// fewer.
  package static let openHandlesPerClusterMax = 131_072
  /// The most open files reported for a refused commit: as many as the requests for one directory that share a commit.
  package static let reportedOpenRemovalsMax = 64
  /// The most locks that one commit may depend on.
  package static let requiredLocksPerCommitMax = 16
}
