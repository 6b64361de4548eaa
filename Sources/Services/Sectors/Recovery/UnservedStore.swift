// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import SectorStore
package import Trust

/// Reads and replaces records and credentials in a store that no cluster uses. The keys of all principals known to a
/// restored store may be lost. Then no principal can replace a credential through the service. So before the store is
/// served, it gets credential files that the root principal has certified.
package enum UnservedStore {
  /// The highest number that an inode of the store can have.
  package static func lastInode(of store: SectorStore) throws(StoreError) -> UInt64 {
    try ClusterLog.inodeCounts(store).nextInode - 1
  }

  /// Whether a drain has retired the store at a path. Applies no log entry, so it can miss a recent drain. Blocks.
  package static func isRetired(at path: String, files: any FileLayer) throws(StoreError) -> Bool {
    let store: SectorStore = try SectorStore.open(at: path, files: files, appliesLog: false)
    defer { store.stopWithoutCheckpoint() }
    return try Freeze(of: store).state == .retired
  }

  /// Undoes the freeze of a drain. The caller must make a checkpoint afterwards.
  package static func thaw(_ store: SectorStore, term: UInt64) async throws(StoreError) {
    try await self.write([Freeze.open.fact], to: store, term: term)
  }

  /// Records another id for the cluster's directory. The caller must make a checkpoint afterwards.
  package static func setHome(_ home: ClusterHome, of store: SectorStore, term: UInt64) async throws(StoreError) {
    try await self.write([home.fact], to: store, term: term)
  }

  /// The newest record of an inode in a store that is not being served; nil if the inode does not exist. Blocks.
  package static func record(_ file: FileID, in store: SectorStore) throws(StoreError) -> InodeRecord? {
    guard let stored = try store.record(file.inode.rawValue) else { return nil }
    guard let record = try? InodeRecord(serialized: stored.bytes) else { throw .damaged(.record(file.inode.rawValue)) }
    return record
  }

  /// Replaces records with a single log entry, which has reached the index on return. The process that will serve the
  /// store accepts the records.
  ///
  /// - Parameters:
  ///   - records: each has the version after the present one and signed new parts. Neither is checked here.
  ///   - member: accepts the records. Its credential is among them, or in the store.
  ///   - term: at least that of every earlier entry.
  ///   - time: nanoseconds since 1970 UTC.
  package static func replaceRecords(
    _ records: [InodeRecord], in store: SectorStore, acceptedBy member: SectorCluster.SigningMember, term: UInt64,
    time: Int64
  ) async throws {
    let signer = member.credential.chainDigest
    let signatures = try member.key.sign(records.map(\.acceptanceDigest), purpose: .acceptance, cache: nil)
    var change = Change(term: term)
    for (record, signature) in zip(records, signatures) {
      var record = record
      record.acceptance = Acceptance(signature: signature, signer: signer, accepted: time)
      change.conditions.append(.init(inode: record.fileID.inode.rawValue, version: record.version.rawValue - 1))
      change.records.append(.put(SectorCluster.stored(record, try record.serialized())))
    }
    if let digest = Digest(signer.bytes) {
      change.certificates.append(.init(digest: digest, bytes: member.credential.chain.bytes))
    }
    _ = try await store.commit(change)
    try await store.checkpoint()
  }

  /// Updates the copy of a process's credential in the store of a delegated directory's cluster, after the parent
  /// cluster has replaced that credential.
  ///
  /// - Returns: whether the store had an older credential of this process. If not, nothing was changed.
  package static func replaceCredentialCopy(
    of file: CredentialFile, in store: SectorStore, term: UInt64
  ) async throws -> Bool {
    let (home, credentials) = try await store.runOnReaderThread { () throws(StoreError) in
      (try ClusterHome(of: store), try self.credentials(of: store))
    }
    guard let home, let present = credentials.entry(file.claims.domainPath.path),
      present.credential.claims.serial < file.claims.serial
    else { return false }
    let entry = CredentialEntry(fileID: present.fileID, directory: home.directory, credential: file)
    var change = Change(term: term)
    change.facts = try MemberCredentialCopies.credentialCopies([entry], home: home).map {
      .init(key: $0.key, value: $0.value)
    }
    _ = try await store.commit(change)
    try await store.checkpoint()
    return true
  }

  /// Skips numbers that a restored cluster may have allocated after its backup, and that are still in use elsewhere:
  /// the root's generations in sites and their backups, and a site's inode numbers in its parent's directory. The
  /// caller must make a checkpoint afterwards.
  package static func skipLostNumbers(in store: SectorStore, term: UInt64) async throws(StoreError) {
    let fact: Change.Fact
    if store.configuration.generation == Generation.root.rawValue {
      let next: UInt64 = try GenerationRegistry.nextGeneration(store)
      fact = Change.Fact(
        GenerationRegistry.nextGenerationFactKey, number: next &+ UInt64.random(in: self.generationGaps))
    } else {
      let next: UInt64 = try ClusterLog.inodeCounts(store).nextInode
      fact = Change.Fact(ClusterLog.nextInodeFactKey, number: next &+ UInt64.random(in: self.inodeGaps))
    }
    try await self.write([fact], to: store, term: term)
  }

  /// Gaps are random, to keep two restores of one backup apart.
  private static let generationGaps: Range<UInt64> = 1_000..<9_000
  /// A new quota counts through all inode numbers, so a larger gap would delay it.
  private static let inodeGaps: Range<UInt64> = 1_000_000..<2_000_000

  /// The most facts in one log entry.
  private static let factsPerEntry: Int = 64

  /// Writes facts in as many log entries as needed. The caller must make a checkpoint afterwards.
  package static func write(_ facts: [Change.Fact], to store: SectorStore, term: UInt64) async throws(StoreError) {
    for start in stride(from: 0, to: facts.count, by: self.factsPerEntry) {
      var change = Change(term: term)
      change.facts = Array(facts[start..<min(start + self.factsPerEntry, facts.count)])
      _ = try await store.commit(change)
    }
  }

  /// The credentials that a store's cluster uses to check its callers. Blocks. Ignores records that cannot be parsed.
  package static func credentials(of store: SectorStore) throws(StoreError) -> CredentialIndex {
    let index = CredentialIndex(home: try ClusterHome(of: store)?.directory ?? .rootDirectory)
    try MemberCredentialCopies.noteCredentialFacts(of: store, in: index)
    for inode in try store.inodes(flag: .credential) {
      guard let stored = try store.record(inode), let record = try? InodeRecord(serialized: stored.bytes) else {
        continue
      }
      index.note(record, at: .zero)
    }
    return index
  }
}
