// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// A filesystem that answers the kernel's requests for one mount.
package protocol FUSEFilesystem: Sendable {
  /// Answers one request.
  ///
  /// Requests run concurrently, in no particular order. The task is cancelled if the calling program is being killed,
  /// if a signal arrives while it waits for a lock, if the request times out, and if the mount is gone. Changes that
  /// were made by then are answered as done, and the rest with EINTR.
  ///
  /// Each ``FUSEEntry`` of a reply counts as one lookup of its node, until ``forget(_:)`` takes it back. If a reply
  /// does not reach the kernel, ``forget(_:)`` takes back its entries, and `release` or `releasedir` its handle.
  func reply(to request: FUSERequest) async -> FUSEReply

  /// The answer to a lookup if it needs no waiting, which saves a task; nil to get a call of ``reply(to:)`` instead.
  /// Called on the event loop, so it must not block.
  func immediateReply(to request: FUSERequest) -> FUSEReply?

  /// The answer to a request that has timed out, or cannot be started. Called on the event loop, so it must not block.
  func timeoutReply(to request: FUSERequest) -> FUSEReply

  /// A number that changes whenever data was transferred for a request. Time without a change counts towards
  /// ``FUSERequestLimits/timeout``. Called on the event loop, so it must not block.
  ///
  /// - Parameter unique: the id of an unanswered request.
  func transferCounter(ofRequest unique: UInt64) -> UInt64

  /// Takes back lookups of nodes that the kernel has forgotten. Called on the event loop, so it must not block.
  func forget(_ nodes: [FUSEForgottenNode])
}

extension FUSEFilesystem {
  package func immediateReply(to request: FUSERequest) -> FUSEReply? { nil }

  package func timeoutReply(to request: FUSERequest) -> FUSEReply { .failed(EIO) }
}

/// Lookups of a node that the kernel takes back.
package struct FUSEForgottenNode: Hashable, Sendable {
  package let node: FUSENode
  /// Number of lookups to take back. A node without lookups can be freed.
  package let lookupCount: UInt64

  package init(node: FUSENode, lookupCount: UInt64) {
    self.node = node
    self.lookupCount = lookupCount
  }
}
