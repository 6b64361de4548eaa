// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Synchronization
internal import Trust

/// The signers of other clusters' records, by the digest of their certificate chains. Of limited size: chains that were
/// dropped are fetched and verified again.
final class SignerCache: Sendable {
  /// A signer whose chain leads to the domain's root.
  struct SigningPrincipal: Sendable {
    let key: VerifyingKey
    let path: TreePath
    let isProcess: Bool
    let chain: CertificateChain
  }

  private static let countMax = 4_096

  private let verifier: ChainVerifier
  private let signers = Mutex<[Digest32: SigningPrincipal]>([:])

  init(verifier: ChainVerifier) { self.verifier = verifier }

  func signer(_ digest: Digest32) -> SigningPrincipal? { self.signers.withLock { $0[digest] } }

  /// Adds the chain that a record names by its digest, if it has that digest and leads to the root. An expired chain is
  /// accepted, because accepted records stay readable.
  func add(_ chain: CertificateChain, digest: Digest32) -> Bool {
    guard chain.digest == digest, let credential = try? self.verifier.verifyAsOfIssue(chain) else { return false }
    let signer = SigningPrincipal(
      key: credential.verifyingKey, path: credential.path, isProcess: credential.kind == .process,
      chain: chain)
    self.signers.withLock { signers in
      if signers.count >= Self.countMax { signers.removeAll() }
      signers[digest] = signer
    }
    return true
  }

  /// Whether a record was accepted by a process of a directory, and signed by the principals that it names. Only known
  /// signers count.
  func isVerified(_ record: InodeRecord, servedBy directory: TreePath, cache: SignatureCache) -> Bool {
    guard let acceptance = record.acceptance, let member = self.signer(acceptance.signerChainDigest), member.isProcess,
      member.path.parent == directory,
      acceptance.signature.isValid(
        digest: record.acceptanceDigest, purpose: .acceptance, key: member.key, cache: cache)
    else { return false }
    return self.isSigned(record.content, cache) && self.isSigned(record.attributes, cache)
      && self.isSigned(record.links, cache)
  }

  private func isSigned<Part>(_ part: Signed<Part>, _ cache: SignatureCache) -> Bool {
    guard let signer = self.signer(part.signerChainDigest) else { return false }
    return part.signature.isValid(digest: part.digest, purpose: Part.purpose, key: signer.key, cache: cache)
  }
}
