// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

extension SealedStorage {
  /// Verifies the signatures of a record, and that a member of the cluster accepted the record.
  ///
  /// - Throws: with the reason ``BlocktreeError/Reason/dataLoss`` if a check fails.
  package func verify(_ record: InodeRecord, signers: SignerCache) async throws {
    guard let fault = try await self.examine(record, signers: signers).faults.first else { return }
    throw BlocktreeError.damaged(
      FileID(record.fileID), "The \(fault.part) of the record does not verify: \(fault.problem)")
  }

  /// Fetches the chains of a record's unknown signers, and returns the results of all checks.
  func examine(_ record: InodeRecord, signers: SignerCache) async throws -> RecordVerifier.Outcome {
    var verifier: RecordVerifier = RecordVerifier(record, signers: signers)
    let unknown: [Digest32] = verifier.unknownSigners
    if !unknown.isEmpty {
      for chain in try await self.certificateChains(unknown).values { verifier.add(chain) }
    }
    return verifier.verify(as: .client(clusterDirectory: self.home), signatures: nil)
  }
}

extension SignerCache {
  /// A small cache for a client: files in the same directory usually have the same few signers.
  package convenience init(root: RootCertificate) { self.init(verifier: ChainVerifier(root: root), countMax: 256) }
}
