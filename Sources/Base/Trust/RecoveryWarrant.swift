// SPDX-License-Identifier: Apache-2.0

/// Allows one member to begin the next incarnation of a cluster that has lost its majority for good. The root principal
/// of the domain signs it. Decoding verifies the signature.
///
/// It names the member that continues, so that no other member can use it. It puts all incarnations of a cluster in one
/// order; see ``supersedes(_:)``. It also tells members of earlier incarnations that these have ended.
///
/// Version 1 of the encoding: the signed bytes and the signature, each preceded by its length.
package struct RecoveryWarrant: Sendable {
  /// Size limit of the encoding.
  package static let byteCountMax = 16 << 10

  package let domain: DomainID
  /// The generation of the cluster.
  package let generation: UInt64
  /// The incarnation that begins with this warrant, from 2: the first one needs no warrant.
  package let incarnation: UInt64
  /// The process that continues.
  package let process: TreePath
  /// The process's id as a member of the cluster. A new store at the same path has another id, so the warrant does not
  /// apply to it.
  package let member: UInt64
  /// Milliseconds since 1970, by the signer's clock.
  package let issuedAtMilliseconds: UInt64
  private let signature: BatchSignature

  /// Signs a warrant.
  ///
  /// - Parameters:
  ///   - key: the root principal's key.
  ///   - incarnation: one more than the highest known incarnation.
  /// - Throws: `wrongKey` for any other key; `malformed` if incarnation, generation or member is out of range.
  package init(
    signedBy key: SigningKey, root: RootCertificate, generation: UInt64, incarnation: UInt64, process: TreePath,
    member: UInt64, issuedAtMilliseconds: UInt64
  ) throws(TrustError) {
    guard key.verifyingKey == root.verifyingKey else { throw .wrongKey }
    guard generation > 0, incarnation > 1, member != 0 else { throw .malformed }
    let signed = Self.signedBytes(
      place: DomainPath(domain: root.domain, path: process), generation: generation, incarnation: incarnation,
      member: member, issuedAtMilliseconds: issuedAtMilliseconds)
    self.domain = root.domain
    self.generation = generation
    self.incarnation = incarnation
    self.process = process
    self.member = member
    self.issuedAtMilliseconds = issuedAtMilliseconds
    self.signature = try key.sign(Digest32(sha256: signed), purpose: .recoveryWarrant)
  }

  /// Decodes a warrant that the root principal of this domain has signed.
  ///
  /// - Throws: `foreignDomain`, `badSignature`, `malformed`, `tooLong` or `unknownVersion`.
  package init(verifying bytes: [UInt8], root: RootCertificate) throws(TrustError) {
    guard bytes.count <= Self.byteCountMax else { throw .tooLong }
    var parts = try CanonicalReader(bytes, label: Self.encodingLabel)
    let signed = try parts.bytes(countMax: Self.byteCountMax)
    let signature = try BatchSignature(bytes: try parts.bytes(countMax: BatchSignature.byteCountMax))
    try parts.requireAtEnd()
    var reader = try CanonicalReader(signed, label: Self.signedLabel)
    guard let place = try? DomainPath(canonical: try reader.text(byteCountMax: 3 * TreePath.byteCountMax + 64))
    else { throw .malformed }
    self.domain = place.domain
    self.process = place.path
    self.generation = try reader.integer()
    self.incarnation = try reader.integer()
    self.member = try reader.integer()
    self.issuedAtMilliseconds = try reader.integer()
    self.signature = signature
    try reader.requireAtEnd()
    guard self.domain == root.domain else { throw .foreignDomain }
    guard
      signature.isValid(
        digest: Digest32(sha256: signed), purpose: .recoveryWarrant, key: root.verifyingKey, cache: nil)
    else { throw .badSignature }
    guard self.generation > 0, self.incarnation > 1, self.member != 0 else { throw .malformed }
  }

  package var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.encodingLabel)
    writer.write(bytes: self.signedBytes)
    writer.write(bytes: self.signature.bytes)
    return writer.bytes
  }

  /// Whether the incarnation that this warrant begins replaces that of `other`; nil is the first incarnation. The
  /// higher incarnation counts. If an operator has given two warrants the same number, the later one counts.
  package func supersedes(_ other: RecoveryWarrant?) -> Bool {
    guard let other else { return true }
    return other.rank.lexicographicallyPrecedes(self.rank)
  }

  /// The SHA-256 of the signed bytes.
  package var id: Digest32 { Digest32(sha256: self.signedBytes) }

  private var rank: [UInt64] { [self.incarnation, self.issuedAtMilliseconds, self.member] }

  private var signedBytes: [UInt8] {
    Self.signedBytes(
      place: DomainPath(domain: self.domain, path: self.process), generation: self.generation,
      incarnation: self.incarnation, member: self.member, issuedAtMilliseconds: self.issuedAtMilliseconds)
  }

  /// `CanonicalWriter`'s encoding, version 1, of: path of the process (URI), generation, incarnation, member, time.
  private static func signedBytes(
    place: DomainPath, generation: UInt64, incarnation: UInt64, member: UInt64, issuedAtMilliseconds: UInt64
  ) -> [UInt8] {
    var writer = CanonicalWriter(label: Self.signedLabel)
    writer.write(place.uri)
    writer.write(generation)
    writer.write(incarnation)
    writer.write(member)
    writer.write(issuedAtMilliseconds)
    return writer.bytes
  }

  private static let encodingLabel = "blocktree/recovery-warrant-file"
  private static let signedLabel = "blocktree/recovery-warrant"
}

extension RecoveryWarrant: Hashable {
  // Signatures are not compared, because anyone can turn one into a second valid form.
  package static func == (left: Self, right: Self) -> Bool { left.signedBytes == right.signedBytes }
  package func hash(into hasher: inout Hasher) { hasher.combine(self.signedBytes) }
}
