// SPDX-License-Identifier: Apache-2.0

private import Support

/// The entry of a cluster's log that a member must have applied to serve content under this client's leases.
final class LeasedLogIndex: Sendable {
  private let index: Mutex<UInt64> = Mutex(0)

  /// 0 if it is unknown.
  var value: UInt64 { self.index.withLock { $0 } }

  /// - Parameter granted: the index of a lease; 0 if it is unknown.
  func note(_ granted: UInt64) { self.index.withLock { $0 = granted == 0 ? 0 : max($0, granted) } }
}
