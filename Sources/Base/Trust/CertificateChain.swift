// SPDX-License-Identifier: Apache-2.0

/// Unverified certificates in DER: the subject's own first, then its issuer's, and so on up to the one that the root
/// issued. Only `ChainVerifier` turns a chain into a `VerifiedCredential`.
///
/// The root's own certificate may come last, because some TLS stacks send it. We store and send it only alone, to prove
/// the root principal itself.
package struct CertificateChain: Hashable, Sendable {
  package static let countMax = 16
  package static let byteCountMax = 64 * 1024

  package let certificates: [[UInt8]]

  package init(_ certificates: [[UInt8]]) throws(TrustError) {
    guard !certificates.isEmpty, !certificates.contains(where: \.isEmpty) else { throw .malformed }
    guard certificates.count <= Self.countMax,
      certificates.reduce(0, { $0 + $1.count }) <= Self.byteCountMax
    else { throw .tooLong }
    self.certificates = certificates
  }

  /// A chain with the root's certificate alone, which proves the root principal to `ChainVerifier.verifyAuthority`.
  package init(root: RootCertificate) {
    self.certificates = [root.der]
  }

  /// Identifies exactly this chain, for example in a cache or beside a stored record. It does not identify the
  /// principal: anyone can change the signature in a certificate to another valid one.
  package var digest: Digest32 { Digest32(sha256: self.bytes) }

  /// Version, count, and the certificates, each preceded by its length.
  package var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.label)
    writer.write(count: self.certificates.count)
    for certificate in self.certificates { writer.write(bytes: certificate) }
    return writer.bytes
  }

  package init(bytes: [UInt8]) throws(TrustError) {
    var reader = try CanonicalReader(bytes, label: Self.label)
    var certificates: [[UInt8]] = []
    for _ in 0..<(try reader.count(max: Self.countMax)) {
      certificates.append(try reader.bytes(countMax: Self.byteCountMax))
    }
    try reader.requireAtEnd()
    try self.init(certificates)
  }

  /// `CERTIFICATE` blocks, the subject's own first, as TLS stacks load them.
  package var pemRepresentation: String { self.certificates.map(PEMLabel.certificate.block).joined() }

  package init(pemRepresentation: String) throws(PEMFault) {
    self = try PEMText(pemRepresentation).decodeAll(.certificate) { try CertificateChain($0) }
  }

  private static let label = "blocktree/chain"
}
