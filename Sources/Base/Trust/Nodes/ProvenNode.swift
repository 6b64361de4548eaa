// SPDX-License-Identifier: Apache-2.0

/// A node's verified credential, and the incarnation that the node has claimed with it. The TLS handshake checks the
/// dates of the node's certificates, so this type needs no clock.
package struct ProvenNode: Hashable, Sendable {
  package let file: CredentialFile
  /// The key ids of the authority that has signed the claims and of those above it, the root's last.
  package let signers: [Digest32]
  /// The generation that the node stores; 0 for none.
  package let generation: UInt64
  /// The id of the node's warrant for that generation; zero for none.
  package let warrant: Digest32

  package init(credential: [UInt8], generation: UInt64, warrant: Digest32, root: RootCertificate) throws(TrustError) {
    let verifier: ChainVerifier = ChainVerifier(root: root)
    // Addresses change often, and prove nothing here.
    let file: CredentialFile = try CredentialFile(bytes: credential).replacing(addresses: nil)
    let verified: VerifiedCredential = try file.verifyAsOfIssue(with: verifier).credential
    guard verified.kind == .process else { throw .notCredential }
    if let signer = file.claimsSigner {
      self.signers = try verifier.verifyAuthorityAsOfIssue(signer).keyIDs
    } else {
      self.signers = verified.authorityKeyIDs
    }
    (self.file, self.generation, self.warrant) = (file, generation, warrant)
  }

  package var claims: CredentialClaims { self.file.claims }
  package var path: TreePath { self.claims.domainPath.path }
  package var directory: TreePath { self.path.parent ?? .root }
}
