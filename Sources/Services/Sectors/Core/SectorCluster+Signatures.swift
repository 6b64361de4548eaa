// SPDX-License-Identifier: Apache-2.0

internal import Foundation
package import Inodes
internal import SectorStore
package import Trust

extension SectorCluster {
  /// The certificate chain of a signer; nil if the digest is unknown.
  package func chain(_ digest: Digest32) async throws(SectorError) -> CertificateChain? {
    if let known = self.chains.chain(digest) { return known }
    guard let key = Digest(digest.bytes) else { return nil }
    let stored = try await self.log.readFromDisk { store throws(StoreError) in try store.certificate(key) }
    guard let stored else { return nil }
    guard Digest32(sha256: stored) == digest, let chain = try? CertificateChain(bytes: stored),
      self.chains.addStoredIfTrusted(chain, digest: digest)
    else { throw .dataLoss(nil, place: .store("certificate")) }
    return chain
  }

  /// Returns the key that verifies a signer's stored signatures, even if its certificate has expired; nil if the signer
  /// is unknown.
  ///
  /// - Parameter digest: the digest of the signer's certificate chain.
  private func keyOfSignerChain(_ digest: Digest32) async throws(SectorError) -> VerifyingKey? {
    if let key = self.chains.key(digest) { return key }
    guard let chain = try await self.chain(digest) else { return nil }
    // The cache may have been emptied since, because it was full. A missing key would count as damage of the record.
    return self.chains.key(digest) ?? (try? self.verifier.verifyAsOfIssue(chain))?.verifyingKey
  }

  /// Verifies the acceptance and the signatures of a stored record. Results are cached, so repeated calls cost almost
  /// nothing.
  ///
  /// - Throws: `dataLoss` if a signature does not match.
  package func verify(_ record: InodeRecord) async throws(SectorError) {
    guard let acceptance = record.acceptance, let key = try await self.keyOfSignerChain(acceptance.signerChainDigest),
      acceptance.signature.isValid(
        digest: record.acceptanceDigest, purpose: .acceptance, key: key, cache: self.signatures)
    else { throw .dataLoss(record.fileID, place: .record) }
    try await self.verifyPart(record.content, of: record)
    try await self.verifyPart(record.attributes, of: record)
    try await self.verifyPart(record.links, of: record)
  }

  private func verifyPart<Part>(_ part: Signed<Part>, of record: InodeRecord) async throws(SectorError) {
    guard let key = try await self.keyOfSignerChain(part.signerChainDigest),
      part.signature.isValid(digest: part.digest, purpose: Part.purpose, key: key, cache: self.signatures)
    else { throw .dataLoss(record.fileID, place: .record) }
  }

  /// Signs all digests with one signature, and caches it as verified.
  func sign(_ digests: [Digest32], purpose: SigningPurpose) throws(SectorError) -> [BatchSignature] {
    do { return try self.member.key.sign(digests, purpose: purpose, cache: self.signatures) } catch {
      throw .internalFault("signing")
    }
  }

  /// Signs all receipts with one signature.
  package func sign(_ receipts: [CommitReceipt]) throws(SectorError) -> [BatchSignature] {
    try self.sign(receipts.map(\.digest), purpose: .receipt)
  }

  package var memberPath: TreePath { self.member.credential.path }

  var date: Date { Date(timeIntervalSince1970: Double(self.now()) / 1e9) }
}
