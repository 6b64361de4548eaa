// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

/// A key that may certify for one directory: the root principal, or an authority that was issued from it. It issues
/// credentials below its directory, and authorities at or below it.
package struct CertificateAuthority: Sendable {
  package let root: RootCertificate
  package let path: TreePath
  package let key: SigningKey
  /// The certificates from this authority's own up, without the root's; nil when this is the root principal itself.
  package let chain: CertificateChain?
  /// When all certificates of the chain are valid together; nil for the root principal, which needs none.
  package let chainValidity: Validity?

  /// Creates a new domain: the root principal and its self-signed certificate.
  package init(newRoot key: SigningKey, at now: Date) throws(TrustError) {
    let place = DomainPath(domain: DomainID(rootKey: key.verifyingKey), path: .root)
    let der = try CertificateProfile.makeCertificate(
      .authority(pathLengthMax: nil), place: place, key: key.verifyingKey, issuer: key,
      validity: Validity(unlimitedFrom: now))
    try self.init(rootKey: key, root: RootCertificate(der: der))
  }

  /// The root principal of an existing domain.
  package init(rootKey key: SigningKey, root: RootCertificate) throws(TrustError) {
    guard key.verifyingKey == root.verifyingKey else { throw .wrongKey }
    self.root = root
    self.path = .root
    self.key = key
    self.chain = nil
    self.chainValidity = nil
  }

  /// Creates an authority from its key and chain, which must be valid at `time`.
  package init(key: SigningKey, chain: CertificateChain, root: RootCertificate, at time: Date) throws(TrustError) {
    let verified = try ChainVerifier(root: root).verifyAuthority(chain, at: time)
    guard verified.verifyingKey == key.verifyingKey else { throw .wrongKey }
    self.root = root
    self.path = verified.path
    self.key = key
    self.chain = verified.chain
    self.chainValidity = verified.validity
  }

  package var domain: DomainID { self.root.domain }

  /// The chain that proves this authority to verifiers. For the root principal, the root's certificate.
  package var proofOfAuthority: CertificateChain { self.chain ?? CertificateChain(root: self.root) }

  /// Makes the holder of `subjectKey` an authority for `path`, which must be this authority's directory or below it,
  /// and at most `DomainPath.authorityDirectoryDepthMax` deep.
  package func issueAuthority(
    for path: TreePath, key subjectKey: VerifyingKey, validity: Validity
  ) throws(TrustError) -> CertificateChain {
    guard self.path.isSameOrAncestor(of: path) else { throw .pathNotCovered }
    guard path.depth <= DomainPath.authorityDirectoryDepthMax else { throw .authorityTooDeep }
    return try self.issue(.authority(pathLengthMax: nil), path: path, key: subjectKey, validity: validity)
  }

  /// Makes the holder of `subjectKey` the process or user at `path`, which must be below this authority's directory.
  package func issueCredential(
    _ kind: VerifiedCredential.PrincipalKind, at path: TreePath, key subjectKey: VerifyingKey, validity: Validity,
    device: DeviceClaim? = nil
  ) throws(TrustError) -> CertificateChain {
    guard self.path.isAncestor(of: path) else { throw .pathNotCovered }
    if let device, device.path != path || kind != .user { throw .wrongPath }
    return try self.issue(.credential(kind), path: path, key: subjectKey, validity: validity, device: device)
  }

  private func issue(
    _ role: CertificateProfile.Role, path: TreePath, key subjectKey: VerifyingKey, validity: Validity,
    device: DeviceClaim? = nil
  ) throws(TrustError) -> CertificateChain {
    let der = try CertificateProfile.makeCertificate(
      role, place: DomainPath(domain: self.domain, path: path), key: subjectKey, issuer: self.key, validity: validity,
      device: device)
    return try CertificateChain([der] + (self.chain?.certificates ?? []))
  }
}
