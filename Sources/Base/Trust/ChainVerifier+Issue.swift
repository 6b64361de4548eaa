// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

extension ChainVerifier {
  /// The identity that the chain proved at the first moment at which all of its certificates were valid.
  ///
  /// Use this only for signatures that were checked when they were made and that stay good after the signer's
  /// certificates expire. Never use it to authenticate a current request.
  package func verifyAsOfIssue(_ chain: CertificateChain) throws(TrustError) -> VerifiedCredential {
    try self.verify(chain, at: try self.firstValidTime(of: chain))
  }

  /// The authority that the chain proved when it was new. Used to renew its certificates.
  package func verifyAuthorityAsOfIssue(_ chain: CertificateChain) throws(TrustError) -> VerifiedAuthority {
    try self.verifyAuthority(chain, at: try self.firstValidTime(of: chain))
  }

  /// The first moment at which the validity of all certificates of a chain had begun. One of them may have expired
  /// before that, so verify the chain at this moment.
  fileprivate func firstValidTime(of chain: CertificateChain) throws(TrustError) -> Date {
    var first = Date(timeIntervalSince1970: 0)
    for der in chain.certificates {
      first = max(first, try ParsedCertificate(der: der, domain: self.domain).validity.notBefore)
    }
    return first
  }
}

extension CredentialFile {
  /// Verifies the file as of the time when it was new; see ``ChainVerifier/verifyAsOfIssue(_:)``.
  package func verifyAsOfIssue(with verifier: ChainVerifier) throws(TrustError) -> VerifiedCredentialFile {
    var first = try verifier.firstValidTime(of: self.chain)
    if let claimsSigner { first = max(first, try verifier.firstValidTime(of: claimsSigner)) }
    return try self.verify(with: verifier, at: first)
  }
}
