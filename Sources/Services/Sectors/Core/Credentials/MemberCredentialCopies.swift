// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Trust

/// The copies of credential files in a delegated cluster. The parent cluster stores the credential files of a delegated
/// directory's processes. The directory's own cluster has copies of them as facts, so that its members find and accept
/// each other even while no other cluster can be reached.
package struct MemberCredentialCopies: Sendable {
  let log: ClusterLog
  private let exclusion: OneAtATime = OneAtATime()

  /// Replaces the copies of the credential files that lie directly in the home, in one change and only if they differ.
  /// Durable and effective on return. A member that is no longer listed, or only with other keys or without the service
  /// `sector`, leaves the cluster first, because its vote may be needed for that.
  ///
  /// Only for clusters of delegated directories, and only for the leader.
  ///
  /// - Parameter files: all of these files, as stored by the parent cluster and verified by the caller. At most
  ///   `SectorLimits.memberCredentialsMax`.
  /// - Throws: `processNeeded` if the cluster needs a member now, or `busy` if another call is running: nothing was
  ///   changed, and the caller should retry later. `notLeader`, also if this member itself has left.
  package func setMemberCredentials(_ files: [CredentialEntry]) async throws(SectorError) {
    guard self.log.generation != .root else { throw .invalid(field: "generation") }
    let copies = try Self.credentialCopies(files, home: self.log.home)
    guard self.exclusion.tryEnter() else { throw .busy }
    defer { self.exclusion.leave() }
    // Only this call changes the copies during the term, so the facts read next stay current.
    let term = try await self.log.requireLeadingTerm()
    let present = try self.log.facts(prefix: Self.credentialCopyPrefix)
    var facts: [Change.Fact] = []
    var removed: [TreePath] = []
    for (key, value) in copies where present[key] != value {
      facts.append(.init(key: key, value: value))
      if let former = present[key].flatMap(Self.credentialCopy),
        self.log.members.endsMembership(former.credential, replacedBy: Self.credentialCopy(value)?.credential)
      {
        removed.append(former.path)
      }
    }
    for (key, value) in present where !value.isEmpty && copies[key] == nil {
      facts.append(.init(key: key, value: []))
      if let entry = Self.credentialCopy(value) { removed.append(entry.path) }
    }
    if facts.isEmpty { return }
    facts.sort { $0.key < $1.key }
    var departed: [TreePath] = []
    defer { self.log.members.endDeparture(of: departed) }
    for path in removed.sorted() where self.log.members.isInCluster(path) {
      departed.append(path)
      try await self.log.members.removeMember(path)
    }
    try await self.log.write(facts, in: term)
  }

  /// The copies of credential files, by the key of their fact.
  ///
  /// - Throws: `invalid` unless each file lies directly in the home; `tooLarge`.
  static func credentialCopies(_ files: [CredentialEntry], home: ClusterHome) throws(SectorError) -> [String: [UInt8]] {
    guard files.count <= SectorLimits.memberCredentialsMax else {
      throw .tooLarge("members", limit: SectorLimits.memberCredentialsMax, found: files.count)
    }
    var copies: [String: [UInt8]] = [:]
    var byteCount = 0
    for file in files {
      let value = file.fileID.factBytes + file.credential.bytes
      byteCount += value.count
      guard file.directory == home.directory, file.path.parent == home.path,
        copies.updateValue(value, forKey: Self.credentialCopyKey(file.path)) == nil
      else { throw .invalid(field: "members") }
    }
    let limit = SectorLimits.memberCredentialsByteCountMax
    guard byteCount <= limit else { throw .tooLarge("members", limit: limit, found: byteCount) }
    return copies
  }

  /// The initial facts of a new cluster.
  static func facts(_ bootstrap: InitialHomeData) throws(SectorError) -> [Change.Fact] {
    let copies = try self.credentialCopies(bootstrap.homeCredentials, home: bootstrap.home)
    // The parent cluster may have removed credentials below the home, and this cluster does not know which. So no
    // credential can be added here that was issued before those of its first processes. Credentials that are already
    // in the tree stay valid.
    let floor = FormerCredentials.DirectoryMinimumNewSerial(
      directory: bootstrap.home.path, serial: bootstrap.homeCredentials.map(\.credential.claims.serial).max() ?? 0)
    return [bootstrap.home.fact, CredentialRemovals.fact(floor)]
      + copies.sorted { $0.key < $1.key }.map { .init(key: $0.key, value: $0.value) }
  }

  /// Adds the credential facts of a store to the index: copies and former credentials.
  static func noteCredentialFacts(of store: SectorStore, in index: CredentialIndex) throws(StoreError) {
    try CredentialRemovals.noteFormerCredentials(of: store, in: index)
    for (key, value) in try store.facts(prefix: self.credentialCopyPrefix) {
      self.noteCredentialCopy(.init(key: key, value: value), at: .zero, in: index)
    }
  }

  /// Updates the index of credentials with a fact, if the fact concerns credentials.
  ///
  /// - Parameter index: the log entry that contains the fact.
  static func note(_ fact: Change.Fact, at index: StoreLogIndex, in credentials: CredentialIndex) {
    if CredentialRemovals.isFormerCredentialFact(fact) {
      CredentialRemovals.noteFormerCredential(fact, in: credentials)
    } else if fact.key.hasPrefix(self.credentialCopyPrefix) {
      self.noteCredentialCopy(fact, at: index, in: credentials)
    }
  }

  private static func noteCredentialCopy(_ fact: Change.Fact, at index: StoreLogIndex, in credentials: CredentialIndex)
  {
    let copy = self.credentialCopy(fact.value)
    if copy == nil, !fact.value.isEmpty {
      credentials.noteDamage(of: FileID(factBytes: fact.value.prefix(16)) ?? .rootDirectory)
    }
    credentials.noteCopy(copy?.credential, of: copy?.fileID, key: fact.key, at: index)
  }

  private static func credentialCopy(_ value: [UInt8]) -> (fileID: FileID, credential: CredentialFile, path: TreePath)?
  {
    guard let file = FileID(factBytes: value.prefix(16)),
      let credential = try? CredentialFile(bytes: Array(value.dropFirst(16)))
    else { return nil }
    return (file, credential, credential.claims.domainPath.path)
  }

  /// The store writes facts with this prefix to its index as soon as they are applied, because members need them to
  /// find each other.
  private static let credentialCopyPrefix = SectorStore.clusterMemberFactPrefix + "credential."

  /// The key of the fact that stores a copy of the credential file at a path. It contains the digest of the path,
  /// because a path may be too long for a key.
  private static func credentialCopyKey(_ path: TreePath) -> String {
    "\(self.credentialCopyPrefix)\(Digest32(sha256: path.bytes))"
  }
}
