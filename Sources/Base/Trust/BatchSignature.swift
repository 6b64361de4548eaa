// SPDX-License-Identifier: Apache-2.0

/// A signature over one message, which can share its ECDSA signature with other messages.
///
/// Signing is the most expensive step of a small commit, and writers have many records to sign at once. So they sign
/// the root of a Merkle tree (RFC 6962, 2.1) over the digests of all records, once. Each message's signature is that
/// ECDSA signature plus the audit path from the message's leaf to the root. It can be verified without the other
/// messages, and with a `SignatureCache` a verifier checks the ECDSA signature once per batch.
///
/// ECDSA (P-256, SHA-256) signs `CanonicalWriter`'s encoding, version 1, of: the label `blocktree/batch-signature`, the
/// purpose's raw value, the number of leaves (UInt32) and the root (32 bytes). With one message, the root is its leaf's
/// hash and the path is empty.
///
/// The position of a message in its batch has no meaning. Never identify anything by signature bytes: anyone can turn
/// an ECDSA signature into a second valid form.
package struct BatchSignature: Hashable, Sendable {
  /// The most messages in one tree. Larger batches are signed as several trees.
  package static let treeSizeMax = 4096
  /// Size of the encoded form: version, position, tree size, at most 12 hashes, and the ECDSA signature.
  package static let byteCountMax = 1 + 2 + 2 + 12 * Digest32.byteCount + signatureByteCount
  static let signatureByteCount = 64

  let leafIndex: UInt16
  let treeSize: UInt16
  let auditPath: [Digest32]
  /// The ECDSA signature of the tree: r and s, 32 bytes each.
  let signature: [UInt8]

  init(leafIndex: UInt16, treeSize: UInt16, path: [Digest32], signature: [UInt8]) {
    self.leafIndex = leafIndex
    self.treeSize = treeSize
    self.auditPath = path
    self.signature = signature
  }

  /// Whether the holder of `key` signed the message with this digest for this purpose.
  ///
  /// - Parameter cache: remembers verified signatures; nil to verify everything now.
  package func isValid(
    digest: Digest32, purpose: SigningPurpose, key: VerifyingKey, cache: SignatureCache?
  ) -> Bool {
    guard
      let root = MerkleTree.root(leaf: digest, at: Int(self.leafIndex), size: Int(self.treeSize), path: self.auditPath)
    else { return false }
    let claim = SignatureCache.CachedSignature(
      keyID: key.keyID, purpose: purpose, treeSize: self.treeSize, root: root, signature: self.signature)
    if let cache, cache.contains(claim) { return true }
    let message = Self.message(root: root, treeSize: self.treeSize, purpose: purpose)
    guard key.isValid(signature: self.signature, over: message) else { return false }
    cache?.insert(claim)
    return true
  }

  static func message(root: Digest32, treeSize: UInt16, purpose: SigningPurpose) -> [UInt8] {
    var writer = CanonicalWriter(label: "blocktree/batch-signature")
    writer.write(purpose.rawValue)
    writer.write(UInt32(treeSize))
    writer.write(root)
    return writer.bytes
  }

  /// Version 1: one version byte, leaf index and tree size (16 bits each, big-endian), the hashes from the leaf up, r
  /// and s. The number of hashes follows from leaf index and tree size.
  package var bytes: [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(5 + self.auditPath.count * Digest32.byteCount + Self.signatureByteCount)
    bytes.append(1)
    withUnsafeBytes(of: self.leafIndex.bigEndian) { bytes.append(contentsOf: $0) }
    withUnsafeBytes(of: self.treeSize.bigEndian) { bytes.append(contentsOf: $0) }
    for digest in self.auditPath { digest.withUnsafeBytes { bytes.append(contentsOf: $0) } }
    bytes.append(contentsOf: self.signature)
    return bytes
  }

  package init(bytes: some Collection<UInt8>) throws(TrustError) {
    guard bytes.count <= Self.byteCountMax else { throw .tooLong }
    try self.init(encoded: Array(bytes))
  }

  /// Parses ``bytes`` without the cost of a generic call from another module.
  package init(encoded bytes: [UInt8]) throws(TrustError) {
    (self.leafIndex, self.treeSize) = try Self.checkedPosition(in: bytes[...])
    let pathEnd = bytes.count - Self.signatureByteCount
    var path: [Digest32] = []
    path.reserveCapacity(pathEnd / Digest32.byteCount)
    for start in stride(from: 5, to: pathEnd, by: Digest32.byteCount) {
      guard let digest = Digest32(bytes: bytes[start..<(start + Digest32.byteCount)]) else { throw .malformed }
      path.append(digest)
    }
    self.auditPath = path
    self.signature = Array(bytes[pathEnd...])
  }

  /// Whether ``init(bytes:)`` accepts these bytes. Allocates nothing.
  package static func isWellFormed(_ bytes: ArraySlice<UInt8>) -> Bool { (try? self.checkedPosition(in: bytes)) != nil }

  /// Reads the header of an encoded signature, and checks that the length matches it.
  private static func checkedPosition(
    in bytes: ArraySlice<UInt8>
  ) throws(TrustError) -> (leafIndex: UInt16, treeSize: UInt16) {
    guard let version = bytes.first else { throw .malformed }
    guard version == 1 else { throw .unknownVersion }
    guard bytes.count >= 5 + Self.signatureByteCount else { throw .malformed }
    let start: Int = bytes.startIndex
    let leafIndex: UInt16 = UInt16(bytes[start + 1]) << 8 | UInt16(bytes[start + 2])
    let treeSize: UInt16 = UInt16(bytes[start + 3]) << 8 | UInt16(bytes[start + 4])
    guard treeSize <= Self.treeSizeMax else { throw .tooLong }
    guard leafIndex < treeSize else { throw .malformed }
    let pathCount: Int = MerkleTree.auditPathCount(leaf: Int(leafIndex), size: Int(treeSize))
    guard bytes.count == 5 + pathCount * Digest32.byteCount + Self.signatureByteCount else { throw .malformed }
    return (leafIndex, treeSize)
  }
}

extension SigningKey {
  /// Signs the messages with these digests, with one ECDSA signature for every 4,096 of them. Returns the signatures in
  /// the order of the digests.
  ///
  /// - Parameter cache: receives the signatures, so that the signer need not verify them when they come back.
  package func sign(
    _ digests: [Digest32], purpose: SigningPurpose, cache: SignatureCache? = nil
  ) throws(TrustError) -> [BatchSignature] {
    var signatures: [BatchSignature] = []
    signatures.reserveCapacity(digests.count)
    var rest = digests[...]
    while !rest.isEmpty {
      let batch = rest.prefix(BatchSignature.treeSizeMax)
      rest = rest.dropFirst(batch.count)
      let tree = MerkleTree(batch)
      let treeSize = UInt16(batch.count)
      let message = BatchSignature.message(root: tree.root, treeSize: treeSize, purpose: purpose)
      let signature = try self.signature(over: message)
      cache?.insert(
        SignatureCache.CachedSignature(
          keyID: self.verifyingKey.keyID, purpose: purpose, treeSize: treeSize, root: tree.root, signature: signature))
      for leaf in 0..<batch.count {
        signatures.append(
          BatchSignature(
            leafIndex: UInt16(leaf), treeSize: treeSize, path: tree.auditPath(to: leaf), signature: signature))
      }
    }
    return signatures
  }

  /// Signs one message.
  package func sign(
    _ digest: Digest32, purpose: SigningPurpose, cache: SignatureCache? = nil
  ) throws(TrustError) -> BatchSignature {
    guard let signature = try self.sign([digest], purpose: purpose, cache: cache).first
    else { throw .cryptographicFailure }
    return signature
  }
}
