// SPDX-License-Identifier: Apache-2.0

/// A signed statement about nodes that anyone can pass on: a revocation, or a CA reset. Decoding verifies the signature
/// and the signer's right, and needs no clock. ``NodeTrust`` decides whether the statement counts.
package struct TrustStatement: Sendable {
  /// Makes the credentials at a path void, up to and including a serial.
  package struct Revocation: Hashable, Sendable {
    package let path: TreePath
    package let serial: UInt64

    package init(path: TreePath, serial: UInt64) { (self.path, self.serial) = (path, serial) }
  }

  package enum Content: Hashable, Sendable {
    /// Signed by an authority above the path, or by the root key.
    case revocation(Revocation)
    /// Signed by the root key.
    case reset(AuthorityReset)
  }

  package static let byteCountMax: Int = 512 << 10

  package let content: Content
  /// The incarnation of the cluster that stores the statement, at the time of signing.
  package let incarnation: IncarnationID
  package let signer: VerifiedAuthority
  package let bytes: [UInt8]
  /// Identifies the content, the incarnation and the signer's key. The bytes of a signature have two valid forms.
  package let id: Digest32

  /// - Throws: `pathNotCovered` or `notAuthority` if the authority may not sign this; `tooLong`; `malformed`.
  package init(
    _ content: Content, in incarnation: IncarnationID, signedBy authority: CertificateAuthority
  ) throws(TrustError) {
    var body: CanonicalWriter = CanonicalWriter(label: Self.bodyLabel)
    body.write(authority.domain.digest)
    incarnation.write(to: &body)
    switch content {
    case .revocation(let revocation):
      body.write(Self.revocationKind)
      body.write(bytes: revocation.path.bytes)
      body.write(revocation.serial)
    case .reset(let reset):
      body.write(Self.resetKind)
      reset.write(to: &body)
    }
    var writer: CanonicalWriter = CanonicalWriter(label: Self.encodingLabel)
    writer.write(bytes: body.bytes)
    writer.write(bytes: try authority.key.sign(Digest32(sha256: body.bytes), purpose: .trustStatement).bytes)
    writer.write(bytes: authority.chain?.bytes ?? [])
    try self.init(verifying: writer.bytes, root: authority.root)
  }

  package init(verifying bytes: [UInt8], root: RootCertificate) throws(TrustError) {
    guard bytes.count <= Self.byteCountMax else { throw .tooLong }
    var parts: CanonicalReader = try CanonicalReader(bytes, label: Self.encodingLabel)
    let body: [UInt8] = try parts.bytes(countMax: Self.byteCountMax)
    let signature: BatchSignature = try BatchSignature(encoded: parts.bytes(countMax: BatchSignature.byteCountMax))
    let chain: [UInt8] = try parts.bytes(countMax: 2 * CertificateChain.byteCountMax)
    try parts.requireAtEnd()

    var reader: CanonicalReader = try CanonicalReader(body, label: Self.bodyLabel)
    guard try reader.digest() == root.domain.digest else { throw .foreignDomain }
    let incarnation: IncarnationID = try IncarnationID(from: &reader)
    let signer: VerifiedAuthority = try ChainVerifier(root: root).verifyAuthorityAsOfIssue(
      chain.isEmpty ? CertificateChain(root: root) : CertificateChain(bytes: chain))
    switch try reader.integer(UInt8.self) {
    case Self.revocationKind:
      let revocation: Revocation = Revocation(path: try reader.treePath(), serial: try reader.integer())
      guard signer.path.isAncestor(of: revocation.path) else { throw .pathNotCovered }
      self.content = .revocation(revocation)
    case Self.resetKind:
      guard signer.chain == nil else { throw .notAuthority }
      guard incarnation.generation == 1 else { throw .malformed }
      self.content = .reset(try AuthorityReset(from: &reader))
    default: throw .malformed
    }
    try reader.requireAtEnd()
    guard
      signature.isValid(digest: Digest32(sha256: body), purpose: .trustStatement, key: signer.verifyingKey, cache: nil)
    else { throw .badSignature }
    (self.incarnation, self.signer, self.bytes) = (incarnation, signer, bytes)
    self.id = Digest32(sha256: body + signer.verifyingKey.keyID.bytes)
  }

  package var revocation: Revocation? { if case .revocation(let value) = self.content { value } else { nil } }
  package var reset: AuthorityReset? { if case .reset(let value) = self.content { value } else { nil } }

  package var serial: UInt64 {
    switch self.content {
    case .revocation(let revocation): revocation.serial
    case .reset(let reset): reset.serial
    }
  }

  /// Whether `other` adds nothing to this statement, whatever becomes known later.
  package func covers(_ other: TrustStatement) -> Bool {
    self.revocation?.path == other.revocation?.path && self.incarnation.generation == other.incarnation.generation
      && self.signer.keyIDs == other.signer.keyIDs && self.serial >= other.serial
  }

  private static let encodingLabel: String = "blocktree/trust-statement-file"
  private static let bodyLabel: String = "blocktree/trust-statement"
  private static let revocationKind: UInt8 = 1
  private static let resetKind: UInt8 = 2
}

extension TrustStatement: Hashable {
  package static func == (left: Self, right: Self) -> Bool { left.id == right.id }
  package func hash(into hasher: inout Hasher) { hasher.combine(self.id) }
}

extension CanonicalReader {
  mutating func treePath() throws(TrustError) -> TreePath {
    let bytes: [UInt8] = try self.bytes(countMax: TreePath.byteCountMax)
    guard let path = try? TreePath(parsing: bytes), path.bytes == bytes else { throw .malformed }
    return path
  }
}
