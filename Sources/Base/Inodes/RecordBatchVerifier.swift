// SPDX-License-Identifier: Apache-2.0

package import Trust

/// Verifies many records without I/O, and collects the signers whose chains the caller must fetch first.
package struct RecordBatchVerifier: Sendable {
  private let reader: RecordVerifier.Reader
  private let signers: SignerCache
  private let signatures: SignatureCache
  /// The digests of the uncached chains of refused records.
  package private(set) var unknownSigners: Set<Digest32> = []

  package init(as reader: RecordVerifier.Reader, signers: SignerCache, signatures: SignatureCache) {
    self.reader = reader
    self.signers = signers
    self.signatures = signatures
  }

  /// Whether the acceptance and the signatures of all parts are valid. False if a signer is not cached.
  package mutating func accepts(_ record: InodeRecord) -> Bool {
    let verifier: RecordVerifier = RecordVerifier(record, signers: self.signers)
    if verifier.verify(as: self.reader, signatures: self.signatures).faults.isEmpty { return true }
    self.unknownSigners.formUnion(verifier.unknownSigners)
    return false
  }
}
