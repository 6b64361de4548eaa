// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
package import GRPCProtobuf
internal import Inodes
internal import Raft
internal import Replication
package import SectorStore
internal import Transport
package import Trust

/// Makes one member the only one of its cluster, after a lost majority or a restore.
package struct ClusterRecovery: Sendable {
  private let cluster: SectorCluster

  package init(_ cluster: SectorCluster) { self.cluster = cluster }

  /// Checks a warrant that would make this member the only one of its cluster.
  ///
  /// - Returns: the warrant if it is valid for this member now; nil if its incarnation has already begun.
  package func verifyRecoveryWarrant(_ bytes: [UInt8]) throws(RecoveryError) -> RecoveryWarrant? {
    let warrant: RecoveryWarrant
    do { warrant = try RecoveryWarrant(verifying: bytes, root: self.cluster.verifier.root) } catch {
      throw error == .badSignature || error == .foreignDomain ? .badSignature : .malformed
    }
    guard warrant.generation == self.cluster.generation.rawValue else {
      throw .wrongGeneration(self.cluster.generation.rawValue)
    }
    guard warrant.process == self.cluster.memberPath, warrant.member == self.cluster.replica.member.rawValue else {
      throw .refused(.wrongMember)
    }
    if warrant == self.cluster.incarnation.warrant { return nil }
    guard warrant.incarnation > self.cluster.incarnation.number.rawValue else { throw .refused(.notNewer) }
    guard self.cluster.replica.leader == nil else { throw .refused(.leaderKnown) }
    return warrant
  }

  /// Whether a store has recorded a member, now or earlier, even if only in its log. A recovery continues with such a
  /// member. A restore makes a new store, and so a member that no earlier store knows.
  package static func hasRecorded(member: UInt64, in store: SectorStore) throws(StoreError) -> Bool {
    if try store.fact(ClusterMembers.memberFactKey(MemberID(member))) != nil { return true }
    var memberships: [[UInt8]] = []
    if let applied = try store.membership() { memberships.append(applied.bytes) }
    for entry in store.recoveredLog.unappliedEntries {
      if case .membership(let bytes) = entry.kind { memberships.append(bytes) }
    }
    return memberships.contains { Membership(bytes: $0)?.contains(MemberID(member)) == true }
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
    change.facts = [
      SectorStore.membershipFact(membership.bytes), ClusterMembers.memberFact(MemberID(id), path: process),
      // The positions describe the former history, so they must accuse no member of the new one.
      Change.Fact(key: ReplicaDriver.acknowledgedPositionsFactKey, value: []),
    ]
    if let warrant { change.facts.append(ClusterIncarnation.fact(warrant)) }
    let time: UInt64 =
      ([warrant?.issuedAtMilliseconds] + former.minimumNewSerials.map(\.serial)).compactMap(\.self).max() ?? 0
    let lastToken: UInt64 = FencingTokens.lastTokenAfterRestore(
      written: try store.storedNumber(FencingTokens.factKey), former: self.formerTerm(of: store, before: term),
      atMilliseconds: time)
    change.facts.append(Change.Fact(FencingTokens.factKey, number: lastToken))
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

  private static func restoreFormerCredentials(
    _ former: FormerCredentials, in store: SectorStore, term: UInt64
  ) async throws(StoreError) {
    if former.isEmpty { return }
    let present = CredentialIndex()
    try CredentialRemovals.noteFormerCredentials(of: store, in: present)
    var all = present.formerCredentials.all
    all.merge(former)
    var facts = all.all.map(CredentialRemovals.fact) + all.minimumNewSerials.map(CredentialRemovals.fact)
    facts += all.revocations.values.map(\.fact).sorted { $0.key < $1.key }
    try await UnservedStore.write(facts, to: store, term: term)
  }
}

/// Reasons why a cluster was not recovered. Nothing was changed.
package enum RecoveryError: Error, Hashable, Sendable {
  /// The warrant is malformed.
  case malformed
  /// The warrant was not signed by the root principal of this domain.
  case badSignature
  /// The warrant is for another generation.
  case wrongGeneration(UInt64)
  case refused(Cause)

  package enum Cause: String, Hashable, Sendable {
    /// The cluster has a leader, so it needs no recovery.
    case leaderKnown = "LEADER_KNOWN"
    /// The warrant names another process, or another store of this process.
    case wrongMember = "WRONG_MEMBER"
    /// The warrant's incarnation is not higher than the present one.
    case notNewer = "NOT_NEWER"
  }
}

extension RecoveryError: StatusConvertible {
  package var status: GoogleRPCStatus {
    switch self {
    case .malformed:
      .init(.invalidArgument, "The warrant is malformed.", reason: "INVALID_REQUEST", ["field": "warrant"])
    case .badSignature:
      .init(
        .unauthenticated, "The root key of this domain did not sign the warrant.", reason: "BAD_SIGNATURE",
        ["field": "warrant"])
    case .wrongGeneration(let generation): SectorError.wrongGeneration(Generation(generation)).status
    case .refused(let cause):
      .init(
        .failedPrecondition, "The cluster was not recovered.", reason: "RECOVERY_REFUSED", ["cause": cause.rawValue])
    }
  }
}
