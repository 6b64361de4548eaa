// SPDX-License-Identifier: Apache-2.0

private import Support
package import Trust

/// A bounded cache of the signers of records, by the digests of their certificate chains.
package final class SignerCache: Sendable {
  /// A principal whose chain leads to the domain's root. The chain may have expired: accepted records stay readable.
  package final class Signer: Sendable {
    /// The chain as it is stored. Unlike the credential's chain, it may include the root's certificate.
    package let chain: CertificateChain
    let credential: VerifiedCredential

    fileprivate init(_ credential: VerifiedCredential, chain: CertificateChain) {
      self.chain = chain
      self.credential = credential
    }
  }

  let verifier: ChainVerifier
  private let countMax: Int
  private let signers: Mutex<[Digest32: Signer]> = Mutex([:])

  package init(verifier: ChainVerifier, countMax: Int = 4_096) {
    self.verifier = verifier
    self.countMax = countMax
  }

  /// The present content. Copies nothing unless a signer is added while the result is in use.
  var all: [Digest32: Signer] { self.signers.withLock { $0 } }

  package func signer(_ digest: Digest32) -> Signer? { self.signers.withLock { $0[digest] } }

  /// Adds a stored chain, if it led to the root when it was issued.
  package func add(stored chain: CertificateChain) throws(TrustError) -> Signer {
    self.add(try self.verifier.verifyAsOfIssue(chain), chain: chain, digest: chain.digest)
  }

  /// Adds a credential with the chain that proved it, and that chain's digest.
  @discardableResult
  package func add(_ credential: VerifiedCredential, chain: CertificateChain, digest: Digest32) -> Signer {
    self.signers.withLock { signers in
      if let known = signers[digest] { return known }
      if signers.count >= self.countMax { signers = [:] }
      let signer: Signer = Signer(credential, chain: chain)
      signers[digest] = signer
      return signer
    }
  }
}
