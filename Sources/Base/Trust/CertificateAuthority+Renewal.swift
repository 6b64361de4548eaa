// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

// Renewal certifies the same path and key again. It needs only an authority above the path: the tree knows a principal
// by its key, which stays the same, so nothing in the tree changes. The old certificate may have expired; otherwise a
// principal that renews too late would be locked out for good.
extension CertificateAuthority {
  /// The validity of a certificate issued now: for `lifetime` or the usual time, but never beyond the authority's own.
  package func validity(from now: Date, lifetime: Duration? = nil) -> Validity {
    let validity = Validity(from: now, lifetime: lifetime ?? Validity.defaultLifetime)
    guard let own = self.chainValidity, own.notAfter < validity.notAfter else { return validity }
    return Validity(notBefore: validity.notBefore, notAfter: own.notAfter)
  }

  /// Issues new certificates for the same principal and key, valid from now on.
  ///
  /// - Parameter chain: the current certificates; may have expired.
  /// - Throws: `pathNotCovered` if this authority is not above the principal, and the errors of
  ///   ``ChainVerifier/verifyAsOfIssue(_:)``.
  package func renew(
    _ chain: CertificateChain, at now: Date, lifetime: Duration? = nil
  ) throws(TrustError) -> CertificateChain {
    let credential = try ChainVerifier(root: self.root).verifyAsOfIssue(chain)
    return try self.issueCredential(
      credential.kind, at: credential.path, key: credential.verifyingKey,
      validity: self.validity(from: now, lifetime: lifetime), device: credential.device)
  }

  /// Renews the certificates in a credential file. The claims stay, and this authority signs them again. The addresses
  /// stay, too.
  ///
  /// - Parameter file: the current file; may have expired.
  package func renew(
    _ file: CredentialFile, at now: Date, lifetime: Duration? = nil
  ) throws(TrustError) -> CredentialFile {
    _ = try file.verifyAsOfIssue(with: ChainVerifier(root: self.root))
    return CredentialFile(
      chain: try self.renew(file.chain, at: now, lifetime: lifetime), marks: file.claims,
      marksSignature: try self.sign(file.claims), marksSigner: nil, addresses: file.addresses)
  }

  /// Renews a user's credential as the next version of its file, which can replace the file in the tree. The keys stay,
  /// so the user's devices and readcaps stay valid.
  package func nextVersion(of file: VerifiedCredentialFile, at now: Date) throws(TrustError) -> CredentialFile {
    let old: CredentialClaims = file.claims
    let claims: CredentialClaims = try CredentialClaims(
      place: old.domainPath, keyID: old.keyID, agreementKey: old.agreementKey, services: old.services,
      serial: old.serial &+ 1, issuedAtMilliseconds: old.issuedAtMilliseconds)
    return CredentialFile(
      chain: try self.renew(file.credential.chain, at: now), marks: claims, marksSignature: try self.sign(claims),
      marksSigner: nil, addresses: nil)
  }

  /// Issues new certificates for an authority with the same key and directory, valid from now on.
  ///
  /// - Parameter chain: the current certificates; may have expired.
  package func renewAuthority(_ chain: CertificateChain, at now: Date) throws(TrustError) -> CertificateChain {
    let authority = try ChainVerifier(root: self.root).verifyAuthorityAsOfIssue(chain)
    return try self.issueAuthority(for: authority.path, key: authority.verifyingKey, validity: self.validity(from: now))
  }
}
