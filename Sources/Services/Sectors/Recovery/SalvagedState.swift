// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import SectorStore
internal import Trust

/// Completes the facts and certificates of a salvaged store from its records, as far as they can be derived.
package struct SalvagedState: Sendable {
  private var facts: [String: [UInt8]] = [:]
  private var certificates: [Digest32: [UInt8]] = [:]
  private var signers: Set<Digest32> = []
  private var indexFacts: [Change.Fact] = []
  private var recordCount: UInt64 = 0
  private var inodeMax: UInt64 = 0
  private var generationMax: UInt64 = 0

  /// Numbers to skip, because clients and backups may know files that the store has forgotten.
  private static let inodeGap: UInt64 = 1 << 16

  package init() {}

  /// The number of records that the store has counted, but does not have.
  package var missingRecordCount: UInt64 {
    max(self.number(ClusterLog.inodeCountFactKey), self.recordCount) - self.recordCount
  }

  /// Whether a record was signed with a certificate that is lost, so that clients cannot verify it.
  package var lacksSigners: Bool { self.signers.contains { self.certificates[$0] == nil } }

  package mutating func add(_ record: InodeRecord) {
    self.recordCount += 1
    self.inodeMax = max(self.inodeMax, record.fileID.inode.rawValue)
    self.generationMax = max(self.generationMax, record.attributes.part.servedByGeneration?.rawValue ?? 0)
    self.indexFacts += ShareIndex.facts(from: nil, to: record) + KeyHolderIndex.facts(from: nil, to: record)
    self.signers.formUnion([
      record.content.signerChainDigest, record.attributes.signerChainDigest, record.links.signerChainDigest,
    ])
    if let signer = record.acceptance?.signerChainDigest { self.signers.insert(signer) }
    if let chain = (try? CredentialFile(bytes: record.credential))?.chain {
      self.certificates[chain.digest] = chain.bytes
    }
  }

  package mutating func add(_ item: SnapshotItem) {
    if case .fact(let key, let value) = item { self.facts[key] = value }
    if case .certificate(let digest, let bytes) = item, let key = Digest32(bytes: digest.bytes) {
      self.certificates[key] = bytes
    }
  }

  /// The certificates and facts in the order of a snapshot.
  package func items(after losses: StoreSalvage.Losses) -> [SnapshotItem] {
    var derived: [Change.Fact] = [Change.Fact(ClusterLog.inodeCountFactKey, number: self.recordCount)]
    if losses.mayLackFacts || losses.completeUntil != nil {
      let next: UInt64 = max(self.number(ClusterLog.nextInodeFactKey), self.inodeMax + 1)
      derived.append(Change.Fact(ClusterLog.nextInodeFactKey, number: next &+ Self.inodeGap))
    }
    if losses.mayLackFacts {
      let next: UInt64 = max(self.number(GenerationRegistry.nextGenerationFactKey), self.generationMax &+ 1)
      derived += self.indexFacts + [Change.Fact(GenerationRegistry.nextGenerationFactKey, number: next)]
    }
    let facts: [String: [UInt8]] = self.facts.merging(derived.map { ($0.key, $0.value) }) { _, new in new }
    let items: [SnapshotItem] =
      self.certificates.compactMap { key, bytes in Digest(key.bytes).map { .certificate($0, bytes: bytes) } }
      + facts.map { .fact(key: $0.key, value: $0.value) }
    return items.sorted { $0.cursor < $1.cursor }
  }

  private func number(_ key: String) -> UInt64 { (self.facts[key] ?? []).reduce(0) { $0 << 8 | UInt64($1) } }
}
