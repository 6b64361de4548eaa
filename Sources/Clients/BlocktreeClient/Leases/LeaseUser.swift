// SPDX-License-Identifier: Apache-2.0

/// A cache that a ``LeaseHolder`` keeps valid. The synchronous methods are called in the order of the leader's
/// messages, and must not block.
package protocol LeaseUser: Sendable {
  /// The cache may be used until `expiry`. After the first call, reads may ask for leases.
  ///
  /// - Parameters:
  ///   - returned: results of ``directoriesToReturn()`` that the leader has taken back.
  ///   - asked: when the holder has sent this renewal.
  func leasesRenewed(until expiry: ContinuousClock.Instant, returned: [FileID], asked: ContinuousClock.Instant)
  /// All leases have ended. The cache must forget everything, and ignore the answers to earlier requests.
  func leasesLost()
  /// Forgets directories whose leases should end. The cache must ignore new leases of them until they are reported as
  /// returned. Called before each renewal.
  func directoriesToReturn() -> [FileID]
  /// Whether the stream can end until the next ``LeaseHolder/want()``.
  var isIdle: Bool { get }
  /// Forgets data in this program's memory.
  func forget(_ recall: LeaseRecall)
  /// Returns when no copy of the data is in use elsewhere, such as in the kernel. Called after ``forget(_:)``.
  func finish(_ recall: LeaseRecall) async
}
