// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Remembers valid signatures over tree roots, so that a batch is verified once and not once per message. Bounded, and
/// safe to share between threads.
///
/// It holds only valid signatures, and compares their bytes, too. Otherwise, a message with the right tree but broken
/// signature bytes would be accepted here and then fail for everyone without this cache entry.
package final class SignatureCache: Sendable {
  struct CachedSignature: Hashable, Sendable {
    let keyID: Digest32
    let purpose: SigningPurpose
    let treeSize: UInt16
    let root: Digest32
    let signature: [UInt8]

    /// The synthesized function would make one call for each byte of the signature.
    func hash(into hasher: inout Hasher) {
      self.root.withUnsafeBytes { hasher.combine(bytes: $0) }
      self.signature.withUnsafeBytes { hasher.combine(bytes: $0) }
    }
  }

  private let verifiedSignatures: Mutex<ApproximateLRUCache<CachedSignature, Bool>>

  /// - Parameter countMax: maximum number of cached signatures, about 300 bytes each. Those that were not used recently
  ///   are dropped.
  package init(countMax: Int = 16384) {
    self.verifiedSignatures = Mutex(ApproximateLRUCache(bytesMax: countMax))
  }

  package var count: Int {
    self.verifiedSignatures.withLock { $0.count }
  }

  func contains(_ signature: CachedSignature) -> Bool {
    self.verifiedSignatures.withLock { $0.value(for: signature) } ?? false
  }

  func insert(_ signature: CachedSignature) {
    self.verifiedSignatures.withLock { $0.insert(true, for: signature, byteCount: 1) }
  }
}
