// SPDX-License-Identifier: Apache-2.0

package import Trust

/// Identifies a client that caches under leases. It is derived from the principal, so that no other principal can act
/// for the holder.
package struct LeaseHolderID: Hashable, Sendable {
  let digest: Digest32

  package static let byteCount = 16

  init(digest: Digest32) { self.digest = digest }

  /// - Parameter bytes: the id that the client has chosen. Nil unless it has ``byteCount`` bytes.
  package init?(_ bytes: some Collection<UInt8>, of principal: TreePath) {
    guard bytes.count == Self.byteCount else { return nil }
    self.digest = Digest32(sha256: Array(bytes) + principal.bytes)
  }
}
