// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

extension SealedStorage {
  /// Verifies the signatures of a record, and that a member of the cluster accepted the record.
  ///
  /// - Throws: with the reason ``BlocktreeError/Reason/dataLoss`` if a check fails.
  package func verify(_ record: InodeRecord, cache: SigningCache) async throws {
    guard let fault = try await self.examine(record, cache: cache).faults.first else { return }
    throw BlocktreeError.damaged(
      FileID(record.fileID), "The \(fault.part) of the record does not verify: \(fault.problem)")
  }

  /// Fetches the chains of a record's unknown signers, and returns the results of all checks.
  func examine(_ record: InodeRecord, cache: SigningCache) async throws -> RecordVerifier.Outcome {
    var verifier: RecordVerifier = RecordVerifier(record, signers: cache.signers)
    let unknown: [Digest32] = verifier.unknownSigners
    if !unknown.isEmpty {
      for chain in try await self.certificateChains(unknown).values { verifier.add(chain) }
    }
    return verifier.verify(as: .client(clusterDirectory: self.home), signatures: cache.signatures)
  }
}

/// The certificate chains and signatures that a client has verified.
package struct SigningCache: Sendable {
  /// Small, because files in the same directory usually have the same few signers.
  let signers: SignerCache
  /// The records of one commit share their signatures.
  package let signatures: SignatureCache = SignatureCache()

  package init(root: RootCertificate) { self.signers = SignerCache(verifier: ChainVerifier(root: root), countMax: 256) }
}
