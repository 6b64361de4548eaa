// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

/// A proved identity: the result of a verified certificate chain. Only `ChainVerifier` makes one, so code that takes a
/// `VerifiedCredential` needs no further proof of identity.
package struct VerifiedCredential: Hashable, Sendable {
  /// A process serves and calls. A user, which is a person or a program, only calls.
  package enum PrincipalKind: String, Hashable, Sendable, CaseIterable {
    case process
    case user
  }

  package let domain: DomainID
  package let path: TreePath
  package let kind: PrincipalKind
  /// Set if the principal is a device of a person.
  package let device: DeviceClaim?
  package let verifyingKey: VerifyingKey
  /// The verified chain, without the root's certificate.
  package let chain: CertificateChain
  /// When all certificates of the chain are valid together.
  package let validity: Validity
  /// The directory of the authority that issued this credential.
  package let issuerDirectory: TreePath
  package let issuerKey: VerifyingKey
  /// The keys of all authorities from the issuer to the root, for revocation.
  package let authorityKeyIDs: [Digest32]

  /// Identifies the key for revocation, which never uses certificate bytes.
  package var keyID: Digest32 { self.verifyingKey.keyID }
  package var chainDigest: Digest32 { self.chain.digest }
  package var domainPath: DomainPath { DomainPath(domain: self.domain, path: self.path) }
  /// The path to which ownership, permissions and quotas refer: for a device, its person's.
  package var actingPath: TreePath { self.device?.person ?? self.path }
  package var isLogin: Bool { self.device?.isLogin ?? false }
  /// Whether the principal is neither a process nor a device.
  package var isPerson: Bool { self.kind == .user && self.device == nil }
  /// The path that counts for the powers of a domain's or site's owner; nil for a login, which never has them.
  package var operatorPath: TreePath? { self.isLogin ? nil : self.actingPath }
  package var notAfter: Date { self.validity.notAfter }
  /// The directory that contains the credential file. A credential is never the root itself.
  package var directory: TreePath { self.path.parent ?? .root }

  fileprivate init(
    _ subject: ParsedCertificate, kind: PrincipalKind, issuers: ChainVerifier.Issuers, chain: CertificateChain
  ) {
    self.domain = subject.domainPath.domain
    self.path = subject.domainPath.path
    self.kind = kind
    self.device = subject.device
    self.verifyingKey = subject.key
    self.chain = chain
    self.validity = issuers.validity.map { $0.intersection(subject.validity) } ?? subject.validity
    self.issuerDirectory = issuers.path
    self.issuerKey = issuers.key
    self.authorityKeyIDs = issuers.keyIDs
  }
}

/// A verified authority for a directory. It may issue certificates, and sign statements that need an authority above
/// their subject. Only `ChainVerifier` makes one.
package struct VerifiedAuthority: Hashable, Sendable {
  package let domain: DomainID
  package let path: TreePath
  package let verifyingKey: VerifyingKey
  /// The chain, without the root's certificate; nil when this is the root principal itself.
  package let chain: CertificateChain?
  /// When all certificates are valid together; nil for the root principal.
  package let validity: Validity?
  /// Its own key and the keys of all authorities above it, the root's last.
  package let keyIDs: [Digest32]

  fileprivate init(domain: DomainID, issuers: ChainVerifier.Issuers, chain: CertificateChain?) {
    self.domain = domain
    self.path = issuers.path
    self.verifyingKey = issuers.key
    self.chain = chain
    self.validity = issuers.validity
    self.keyIDs = issuers.keyIDs
  }
}

/// Decides whether a chain of certificates leads to the root of one domain. It uses our own rules instead of a general
/// X.509 library's: one possible path, one algorithm, and names that are paths in a tree.
///
/// From the root down, each certificate must be signed by the one before it. The signer must be an authority for the
/// same directory or one above (strictly above, for a credential). Each certificate must be valid at the given time,
/// name the domain, and follow our profile in every part. A chain that fails is refused as a whole.
package struct ChainVerifier: Sendable {
  package let root: RootCertificate

  package init(root: RootCertificate) {
    self.root = root
  }

  package var domain: DomainID { self.root.domain }

  /// The identity that the chain proves at `time`.
  package func verify(_ chain: CertificateChain, at time: Date) throws(TrustError) -> VerifiedCredential {
    let (chain, certificates) = try self.parse(chain)
    guard let chain, let subject = certificates.first, case .credential(let kind) = subject.role
    else { throw .notCredential }
    let issuers = try self.verifyIssuers(certificates.dropFirst(), at: time)
    guard issuers.path.isAncestor(of: subject.domainPath.path) else { throw .pathNotCovered }
    try subject.requireIssued(by: issuers.key)
    try subject.validity.requireContains(time)
    return VerifiedCredential(subject, kind: kind, issuers: issuers, chain: chain)
  }

  /// The authority that the chain proves at `time`. The root's certificate alone proves the root principal.
  package func verifyAuthority(_ chain: CertificateChain, at time: Date) throws(TrustError) -> VerifiedAuthority {
    let (chain, certificates) = try self.parse(chain)
    return VerifiedAuthority(
      domain: self.domain, issuers: try self.verifyIssuers(certificates[...], at: time), chain: chain)
  }

  /// The authorities above a certificate, as far as they have been verified.
  struct Issuers {
    var path: TreePath
    var key: VerifyingKey
    var keyIDs: [Digest32]
    var validity: Validity?
    /// How many more authorities may be below these in the chain; nil for no limit.
    var pathLengthMax: Int?

    init(root: RootCertificate) {
      self.path = .root
      self.key = root.verifyingKey
      self.keyIDs = [root.verifyingKey.keyID]
    }
  }

  /// Parses all certificates and drops the root's if present: only the root key that we already have counts.
  private func parse(
    _ chain: CertificateChain
  ) throws(TrustError) -> (chain: CertificateChain?, certificates: [ParsedCertificate]) {
    var ders = chain.certificates
    var certificates: [ParsedCertificate] = []
    for der in ders {
      certificates.append(try ParsedCertificate(der: der, domain: self.domain))
    }
    if let last = certificates.last, last.key == self.root.verifyingKey {
      guard case .authority = last.role, last.domainPath.path.isRoot else { throw .notAuthority }
      try last.requireIssued(by: last.key)
      ders.removeLast()
      certificates.removeLast()
    }
    return (ders.isEmpty ? nil : try CertificateChain(ders), certificates)
  }

  /// Verifies authorities, given lowest first, from the root down.
  private func verifyIssuers(_ authorities: ArraySlice<ParsedCertificate>, at time: Date) throws(TrustError) -> Issuers
  {
    var issuers = Issuers(root: self.root)
    for authority in authorities.reversed() {
      guard case .authority(let pathLengthMax) = authority.role else { throw .notAuthority }
      guard issuers.path.isSameOrAncestor(of: authority.domainPath.path) else { throw .pathNotCovered }
      try authority.requireIssued(by: issuers.key)
      try authority.validity.requireContains(time)
      if let left = issuers.pathLengthMax {
        guard left > 0 else { throw .tooLong }
        issuers.pathLengthMax = left - 1
      }
      if let pathLengthMax { issuers.pathLengthMax = min(pathLengthMax, issuers.pathLengthMax ?? pathLengthMax) }
      issuers.path = authority.domainPath.path
      issuers.key = authority.key
      issuers.keyIDs.insert(authority.key.keyID, at: 0)
      issuers.validity = issuers.validity.map { $0.intersection(authority.validity) } ?? authority.validity
    }
    return issuers
  }
}
