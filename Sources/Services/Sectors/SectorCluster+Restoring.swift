// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Raft
internal import Replication
package import SectorStore
package import Trust

extension SectorCluster {
  /// The credentials that a store's cluster uses to check its callers. Blocks. Ignores records that cannot be parsed.
  package static func credentials(of store: SectorStore) throws(StoreError) -> CredentialIndex {
    let index = CredentialIndex(home: try ClusterHome(of: store)?.directory ?? .rootDirectory)
    try self.noteCredentialFacts(of: store, in: index)
    for inode in try store.inodes(flag: .credential) {
      guard let stored = try store.record(inode), let record = try? InodeRecord(serialized: stored.bytes) else {
        continue
      }
      index.note(record, at: .zero)
    }
    return index
  }

  /// Makes a store the only member of its cluster. Records the member's process and the warrant that permits this. All
  /// of this is one log entry, which has reached the index on return. After a crash the log alone does not show that
  /// the entry is valid, so the caller must repeat this at the next start. Repeating does no harm.
  ///
  /// - Parameters:
  ///   - store: opened without a cluster, with its log applied. No `SectorCluster` may use it yet.
  ///   - warrant: begins the cluster's next incarnation; nil to stay in the store's present one.
  ///   - term: higher than any term of the former members. Otherwise their entries could be confused with later ones.
  ///   - former: credentials that were removed or replaced after the store's state was saved. They are invalid although
  ///     their files exist.
  package static func makeStoreSoleMember(
    _ store: SectorStore, as process: TreePath, term: UInt64, warrant: RecoveryWarrant?,
    former: FormerCredentials = FormerCredentials()
  ) async throws(StoreError) {
    guard let id = store.configuration.presetMemberID, let membership = Membership(voters: [MemberID(id)]) else {
      throw .damaged(.header)
    }
    var change = Change(term: term)
    change.facts = [SectorStore.membershipFact(membership.bytes), self.memberFact(MemberID(id), path: process)]
    if let warrant { change.facts.append(ClusterIncarnation.fact(warrant)) }
    if FencingTokens.areStored(in: term) {
      let time =
        ([warrant?.issuedAtMilliseconds] + former.minimumNewSerials.map(\.serial)).compactMap(\.self).max() ?? 0
      change.facts.append(
        self.fact(
          FencingTokens.factKey,
          FencingTokens.lastTokenAfterRestore(
            written: try self.storedNumber(store, FencingTokens.factKey),
            former: self.formerTerm(of: store, before: term),
            atMilliseconds: time)))
    }
    // Do this first, in as many entries as needed, so that former credentials are refused before the store can be used.
    try await self.restoreFormerCredentials(former, in: store, term: term)
    _ = try await store.commit(change)
    try await store.checkpoint()
  }

  /// The store's term before its restore or recovery, after which its history continues with `term`.
  private static func formerTerm(of store: SectorStore, before term: UInt64) -> UInt64 {
    let applied = store.recoveredLog.appliedTerm
    // The restore may already have added entries of the new history. Then the two terms are at least 2^32 apart.
    return applied < term ? applied : term - min(term, 1 << 32)
  }

  /// The most facts in one log entry.
  private static let factsPerEntry = 64

  private static func restoreFormerCredentials(
    _ former: FormerCredentials, in store: SectorStore, term: UInt64
  ) async throws(StoreError) {
    if former.isEmpty { return }
    let present = CredentialIndex()
    try self.noteFormerCredentials(of: store, in: present)
    var all = present.formerCredentials.all
    all.merge(former)
    let facts = all.all.map(self.fact) + all.minimumNewSerials.map(self.fact)
    for start in stride(from: 0, to: facts.count, by: self.factsPerEntry) {
      var change = Change(term: term)
      change.facts = Array(facts[start..<min(start + self.factsPerEntry, facts.count)])
      _ = try await store.commit(change)
    }
  }
}
