// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors

/// A request to lock or unlock a range of an open file.
struct OpenFileLockRequest: Sendable {
  let kind: LockKind?
  let range: Range<UInt64>
  let queues: Bool
  /// The holder whose locks to take over first; nil for none.
  let formerHolder: LockHolder?
}
