// SPDX-License-Identifier: Apache-2.0

internal import Foundation
package import Inodes
internal import SectorStore
package import Trust

extension SectorCluster {
  /// The certificate chain of a signer; nil if the digest is unknown.
  package func chain(_ digest: Digest32) async throws(SectorError) -> CertificateChain? {
    if let known = self.chains.signer(digest) { return known.chain }
    guard let key = Digest(digest.bytes) else { return nil }
    let stored = try await self.log.readFromDisk { store throws(StoreError) in try store.certificate(key) }
    guard let stored else { return nil }
    guard Digest32(sha256: stored) == digest, let chain = try? CertificateChain(bytes: stored),
      (try? self.chains.add(stored: chain)) != nil
    else { throw .dataLoss(nil, place: .store("certificate")) }
    return chain
  }

  /// Verifies the acceptance and the signatures of a stored record. Results are cached, so repeated calls cost almost
  /// nothing.
  ///
  /// - Throws: `dataLoss` if a signature does not match.
  package func verify(_ record: InodeRecord) async throws(SectorError) {
    var verifier: RecordVerifier = RecordVerifier(record, signers: self.chains)
    for digest in verifier.unknownSigners {
      if let chain = try await self.chain(digest) { verifier.add(chain) }
    }
    guard verifier.verify(as: .member, signatures: self.signatures).faults.isEmpty else {
      throw .dataLoss(record.fileID, place: .record)
    }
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
