// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import Raft
internal import Replication
internal import SectorStore
internal import Support
package import Trust

/// The paths and addresses of the members, and their departures. Once a member's credential is removed, the member
/// cannot be reached: its connections are refused, and its addresses are unknown. But its vote may be needed to remove
/// it, for example in a cluster of two. So it leaves the cluster first. The same applies if the credential gets other
/// keys, or loses the service `sector`.
package final class ClusterMembers: Sendable {
  /// Whether the other members have a majority only through the relay.
  package typealias RelayCheck = @Sendable (_ relay: TreePath, _ others: [TreePath]) async -> Bool

  private let store: SectorStore
  private let replica: ReplicaDriver
  private let home: ClusterHome
  private let credentials: CredentialIndex
  private let departures: Mutex<DepartingMembers> = Mutex(DepartingMembers())
  private let relayCheck: Mutex<RelayCheck?> = Mutex(nil)
  /// The paths of members, with the bytes that they were parsed from.
  private let memberPaths: Mutex<[MemberID: CachedMemberPath]> = Mutex([:])

  init(store: SectorStore, replica: ReplicaDriver, home: ClusterHome, credentials: CredentialIndex) {
    self.store = store
    self.replica = replica
    self.home = home
    self.credentials = credentials
  }

  /// The leading process, if known. A member that was removed from the cluster names any other member instead: it no
  /// longer learns who leads, and its callers may know no other member.
  package var leader: KnownProcess? {
    let id: MemberID?
    if let leader = self.replica.leader {
      id = leader
    } else {
      let membership = self.replica.status.membership
      id = membership.contains(self.replica.member) ? nil : membership.voters.first
    }
    guard let id, let path = self.path(of: id) else { return nil }
    return self.credentials.entry(path)?.process ?? KnownProcess(path: path, addresses: [])
  }

  /// Whether a member is a storage-only node. False if its credential is unknown.
  package func lacksKeys(_ member: MemberID) -> Bool {
    self.path(of: member).flatMap(self.credentials.entry)?.credential.claims.services.contains(.filesystem) == false
  }

  /// Whether another member leads, and is a storage-only node.
  package var followsKeylessLeader: Bool {
    self.replica.leader.map { $0 != self.replica.member && self.lacksKeys($0) } ?? false
  }

  /// The storage-only voters, if another voter has keys. They should lead only until that voter can.
  package var lastResortLeaders: Set<MemberID> {
    let voters: [MemberID] = self.replica.status.membership.voters
    let keyless: Set<MemberID> = Set(voters.filter(self.lacksKeys))
    return keyless.count < voters.count ? keyless : []
  }

  /// The path of a member's process, or nil if unknown.
  package func path(of member: MemberID) -> TreePath? {
    // Cache the paths, because each receipt names members.
    let known = self.memberPaths.withLock { $0[member] }
    let key = known?.key ?? Self.memberFactKey(member)
    guard let bytes = try? self.store.fact(key) else { return nil }
    if let known, known.bytes == bytes { return known.path }
    guard let path = try? TreePath(parsing: String(decoding: bytes, as: UTF8.self)) else { return nil }
    self.memberPaths.withLock { paths in
      // Empty the cache when it is full, because it also contains former members.
      if paths.count >= Membership.countMax { paths = [:] }
      paths[member] = CachedMemberPath(key: key, bytes: bytes, path: path)
    }
    return path
  }

  private struct CachedMemberPath {
    /// The key of the fact that stores the path.
    let key: String
    let bytes: [UInt8]
    let path: TreePath
  }

  /// The present member at a path, or nil.
  package func member(at path: TreePath) -> MemberID? {
    self.replica.status.membership.members.first { self.path(of: $0) == path }
  }

  /// The processes that should be members according to their credentials, without those whose credentials are about to
  /// be removed; nil if some credentials cannot be read.
  package var wantedMembers: Set<TreePath>? {
    guard self.credentials.damaged.isEmpty else { return nil }
    let entries = self.credentials.all.filter { entry in
      entry.directory == self.home.directory && entry.credential.claims.services.contains(.sector)
    }
    let leaving = self.departures.withLock { $0.paths }
    return Set(entries.map(\.credential.claims.domainPath.path)).subtracting(leaving)
  }

  /// The addresses that a process has published.
  package func addresses(of path: TreePath) -> [NetworkAddress] {
    self.credentials.entry(path)?.credential.addresses?.addresses.addresses ?? []
  }

  static func memberFactKey(_ member: MemberID) -> String {
    SectorStore.clusterMemberFactPrefix + String(member.rawValue, radix: 16)
  }

  /// The fact that stores the path of a member's process.
  static func memberFact(_ member: MemberID, path: TreePath) -> Change.Fact {
    .init(key: self.memberFactKey(member), value: path.bytes)
  }

  package var voterCount: Int { self.replica.status.membership.voters.count }
  var hasOtherVoters: Bool { self.replica.status.membership.voters.contains { $0 != self.replica.member } }

  package func setRelayCheck(_ check: RelayCheck?) { self.relayCheck.withLock { $0 = check } }

  /// Throws `onlyRelay` if one of these credential files belongs to the member that connects the other members.
  func requireRemainingRelay(removing files: Set<FileID>) async throws(SectorError) {
    guard !files.isEmpty, let isNeeded = self.relayCheck.withLock({ $0 }) else { return }
    let members: [TreePath] = self.replica.status.membership.members.compactMap { self.path(of: $0) }
    for path in members {
      guard let entry = self.credentials.entry(path), files.contains(entry.fileID) else { continue }
      let others: [TreePath] = members.filter { $0 != path }
      if await isNeeded(path, others) { throw .onlyRelay(path) }
    }
  }

  /// Makes processes leave the cluster before a commit ends their membership. Returns when they have left.
  ///
  /// - Parameters:
  ///   - lost: credential files that the commit removes, or replaces as ``endsMembership(_:)`` describes.
  ///   - departed: receives the processes, for ``endDeparture(of:)``.
  /// - Throws: the errors of ``removeMember(_:)``.
  func removeMembers(losing lost: Set<FileID>, _ departed: inout [TreePath]) async throws(SectorError) {
    guard !lost.isEmpty, self.credentials.damaged.isEmpty else { return }
    for entry in self.credentials.all where lost.contains(entry.fileID) {
      let path = entry.credential.claims.domainPath.path
      // A commit never removes copies: `setMemberCredentials` makes processes leave before it changes the copies.
      guard entry.directory == self.home.directory, self.isInCluster(path) else { continue }
      departed.append(path)
      try await self.removeMember(path)
    }
  }

  /// Whether the members refuse a process, as it runs now, once this record replaces its credential file.
  func endsMembership(_ record: InodeRecord) -> Bool {
    guard record.attributes.part.type == .credential,
      let present = self.credentials.credential(in: record.fileID)
    else { return false }
    let new = record.links.part.count == 0 ? nil : try? CredentialFile(bytes: record.credential)
    return self.endsMembership(present, replacedBy: new)
  }

  /// Whether the members refuse a process, as it runs now, once its credential is replaced. False for the only voter,
  /// which cannot leave, and whose vote no other member needs.
  func endsMembership(_ present: CredentialFile, replacedBy new: CredentialFile?) -> Bool {
    guard present.claims.services.contains(.sector), self.replica.status.membership.voters.count > 1 else {
      return false
    }
    guard let new else { return true }
    return new.claims.keyID != present.claims.keyID || !new.claims.services.contains(.sector)
  }

  /// Whether a process is a member, or was one until a change that is not committed yet.
  func isInCluster(_ path: TreePath) -> Bool {
    let status = self.replica.status
    if status.membership.members.contains(where: { self.path(of: $0) == path }) { return true }
    return status.membershipIsPending && self.departures.withLock { $0.paths.contains(path) }
  }

  /// Removes a process from the membership, and waits until the change is complete. This member must lead. Call
  /// ``endDeparture(of:)`` once the credential is removed or stays for good.
  ///
  /// - Throws: `processNeeded` if the process cannot leave now; `notLeader`, also if this member itself has left.
  func removeMember(_ path: TreePath) async throws(SectorError) {
    self.departures.withLock { $0.beginDeparture(path) }
    let end = ContinuousClock.now + Self.departureTimeout
    while self.isInCluster(path) {
      guard self.replica.leader == self.replica.member else { throw .notLeader(self.leader) }
      guard ContinuousClock.now < end, !Task.isCancelled else { throw .processNeeded(path) }
      try? await Task.sleep(for: .milliseconds(10))
    }
  }

  /// Removes a site's member, and keeps it out for a while, so that the caller can remove its credential in the parent
  /// cluster. This member must lead.
  ///
  /// - Throws: `delegated` for the site's only node, and the errors of ``removeMember(_:)``.
  func removeSiteMember(_ path: TreePath) async throws(SectorError) {
    // The credential of a new node may not have been copied from the parent cluster yet.
    let end: ContinuousClock.Instant = .now + Self.credentialCopyDelayMax
    while self.wantedMembers == [path] {
      guard ContinuousClock.now < end, !Task.isCancelled else { throw .delegated(self.home.path) }
      try? await Task.sleep(for: .milliseconds(100))
    }
    defer { self.endDeparture(of: [path]) }
    try await self.removeMember(path)
    // Without a credential, the node cannot return. A new node may then take its path at once.
    let until: ContinuousClock.Instant? = self.credentials.entry(path).map { _ in .now + Self.siteDepartureLength }
    self.departures.withLock { $0.keepOut(path, until: until) }
  }

  /// Whether any process is leaving, or has left, before its credential is removed.
  package var hasDepartures: Bool { self.departures.withLock { !$0.paths.isEmpty } }

  func endDeparture(of paths: [TreePath]) {
    guard !paths.isEmpty else { return }
    self.departures.withLock { departures in
      for path in paths { departures.end(path) }
    }
  }

  /// How long to wait until a process has left the cluster. Shorter than the time that callers wait for an answer.
  private static let departureTimeout = Duration.seconds(10)
  private static let credentialCopyDelayMax: Duration = .seconds(3)
  private static let siteDepartureLength: Duration = .seconds(60)
}

/// Processes whose credentials are about to be removed, with the number of commits that wait for each to leave the
/// cluster.
private struct DepartingMembers: Sendable {
  private var waitingCommitCounts: [TreePath: Int] = [:]
  /// The members that have left a site, with the time at which each may return. No commit waits for them.
  private var returnTimes: [TreePath: ContinuousClock.Instant] = [:]

  var paths: Set<TreePath> { Set(self.waitingCommitCounts.keys).union(self.returnTimes.filter { $1 > .now }.keys) }

  mutating func keepOut(_ path: TreePath, until time: ContinuousClock.Instant?) {
    self.returnTimes = self.returnTimes.filter { $1 > .now }
    self.returnTimes[path] = time
  }

  mutating func beginDeparture(_ path: TreePath) { self.waitingCommitCounts[path, default: 0] += 1 }

  mutating func end(_ path: TreePath) {
    let count = self.waitingCommitCounts[path, default: 0] - 1
    self.waitingCommitCounts[path] = count > 0 ? count : nil
  }
}
