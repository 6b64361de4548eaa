// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// The place of this node in its cluster. Only this type tells a member from a gateway.
///
/// Features ask for what they need: the ``leader``, the ``replica(of:)`` of a generation, or a fact. Each answer says
/// what it means in a gateway.
enum Role: Sendable {
  /// This node stores its cluster's data.
  case member(SectorCluster)
  /// This node stores nothing. It has the key of its directory, and reads and writes the storage of the directory's
  /// cluster over the network. Changes to the cluster's own state, such as credentials and tasks, need a member.
  case gateway

  fileprivate var member: SectorCluster? {
    switch self {
    case .member(let member): member
    case .gateway: nil
    }
  }

  // MARK: Leadership

  /// This node while it leads its cluster. A gateway never leads.
  var leader: SectorCluster? { self.member.flatMap { $0.isLeading ? $0 : nil } }
  var isLeading: Bool { self.leader != nil }
  /// Whether this node is a member that does not lead, so that its own state may be behind.
  var isFollowing: Bool { self.member?.isLeading == false }
  /// Whether this node is a member whose leader is a storage-only node.
  var followsKeylessLeader: Bool { self.member?.members.followsKeylessLeader ?? false }
  /// Whether this node is a member that knows no leader.
  var isInElection: Bool { self.member?.knowsLeader == false }

  /// Sends a caller from a follower to the leader. A gateway serves the caller itself.
  ///
  /// - Throws: `notLeader`.
  func refuseIfFollowing() async throws(FilesystemError) {
    do throws(SectorError) { try await self.member?.requireLeadingTerm() } catch { throw .sector(error) }
  }

  // MARK: Stored state

  /// This node's copy of a generation; nil if the node reaches that generation only over the network.
  func replica(of generation: Generation) -> SectorCluster? {
    self.member.flatMap { $0.generation == generation ? $0 : nil }
  }

  func stores(_ generation: Generation) -> Bool { self.replica(of: generation) != nil }

  /// Whether a drain has retired this node's cluster. A gateway cannot tell, and learns it from refused commits.
  var isRetired: Bool { self.member?.isRetired ?? false }
  /// Changes with each applied commit and each election. Always nil in a gateway.
  var stateRevision: SectorCluster.StateRevision? { self.member?.stateRevision }
  /// The leases that this node grants while it leads. A gateway grants none.
  var leases: LeaseKeeper? { self.member?.leases }
  /// The small writes that bulk commits must let pass. A member counts those of its whole sector service.
  var smallWrites: SmallWrites { self.member?.smallWrites ?? SmallWrites() }

  /// This node's copy of the cluster's tasks. A gateway has none.
  func storedTasks() throws(FilesystemError) -> [String: [UInt8]] {
    guard let member else { return [:] }
    do { return try member.tasks.all() } catch { throw member.failure(error) }
  }

  // MARK: Credentials

  /// The credential that this node stores at a path. Another node may store one if this is nil.
  func storedCredential(at path: TreePath) -> CredentialFile? { self.member?.credentials.entry(path)?.credential }

  /// The removed credential that this node remembers for a path.
  func formerCredential(at path: TreePath) -> FormerCredential? { self.member?.credentials.former(path) }

  /// Whether this node stores a credential at a path that it no longer accepts.
  func isLockedOut(_ path: TreePath) -> Bool { self.member?.credentials.isLockedOut(path) ?? false }

  /// Takes the renewed certificates that this node has seen in handshakes. Only a member stores them.
  func takeRenewals() -> [VerifiedCredential] { self.member?.credentials.takeRenewals() ?? [] }

  /// Whether this node would store a credential at a path, so that it need not ask another node.
  func isAuthoritativeForCredential(_ path: TreePath) -> Bool {
    self.member?.roles.isAuthoritativeForCredential(path) ?? false
  }

  /// Whether this node knows that no credential is at a path.
  func confirmsAbsence(of path: TreePath) -> Bool { self.member?.roles.confirmsAbsence(of: path) ?? false }

  /// Whether a credential is in the tree with the same key. A gateway uses the recent answers of members.
  func confirms(_ credential: VerifiedCredential, _ lookups: RemoteLookups) -> Bool {
    self.member?.roles.confirms(credential) ?? lookups.confirms(credential)
  }

  /// The directories with a gateway whose credential this node stores.
  var gatewayDirectories: [TreePath] {
    guard let credentials = self.member?.credentials else { return [] }
    return credentials.processDirectories.filter { directory in
      credentials.processes(in: directory).map(\.process.services).contains {
        $0.contains(.filesystem) && !$0.contains(.sector)
      }
    }
  }

  /// The directories with a sector service whose credential this node stores.
  var sectorHostDirectories: Set<TreePath> { self.member?.credentials.sectorHostDirectories ?? [] }

  // MARK: Confirming reads

  // Each read of a gateway goes to a member, which confirms it. So a gateway has nothing to confirm or wait for.

  /// Runs one operation whose answer must reflect the newest state: see `SectorCluster.confirmingReads(_:)`.
  func confirmingReads<Value, Failure: Error>(_ body: () async throws(Failure) -> Value) async throws(Failure) -> Value
  {
    guard let member else { return try await body() }
    return try await member.confirmingReads(body)
  }

  /// Runs work that several operations share: see `SectorCluster.confirmingReads(for:_:)`.
  func confirmingReads<Value>(for groups: [ReadConfirmation?], _ body: () async -> Value) async -> Value {
    guard let member else { return await body() }
    return await member.confirmingReads(for: groups, body)
  }

  /// Runs an operation of several commits: see `SectorCluster.confirmingLeadershipOnce(_:)`.
  func confirmingLeadershipOnce<Value, Failure: Error>(_ body: () async throws(Failure) -> Value)
    async throws(Failure) -> Value
  {
    guard let member else { return try await body() }
    return try await member.confirmingLeadershipOnce(body)
  }

  /// Returns when this node has applied all changes that were acknowledged before the call.
  func waitUntilCurrent() async throws(FilesystemError) {
    guard let member else { return }
    do {
      try await Retry.duringElection { () async throws(SectorError) in try await member.waitUntilCurrent() }
    } catch {
      throw member.failure(error)
    }
  }
}

// The questions for which a gateway must ask other nodes.
extension Filesystem {
  /// This node as a member of its cluster.
  ///
  /// - Throws: in a gateway, `notLeader` with a member that can do the operation, or `redirected` to the parent cluster
  ///   when no member of the gateway's own cluster can read directories.
  func requireMember() async throws(FilesystemError) -> SectorCluster {
    if let member = self.role.member { return member }
    let able = await self.remoteLookups.processes(self.home.path).filter { process in
      process.path != self.identity.path && process.services.contains(.filesystem)
        && process.services.contains(.sector)
    }
    if let member = able.randomElement() { throw .sector(.notLeader(member)) }
    throw self.home.path.isRoot ? .sector(.unreachable(self.sectors.generation)) : self.parentRedirection(upTo: nil)
  }

  /// This node as the leader of its cluster. Otherwise throws where the caller must go.
  @discardableResult
  func requireLeader() async throws(FilesystemError) -> SectorCluster {
    let member: SectorCluster = try await self.requireMember()
    do { try await member.requireLeadingTerm() } catch { throw member.failure(error) }
    return member
  }

  /// The processes with services whose credentials lie directly in a directory that this node's cluster stores.
  func processes(in directory: TreePath, _ directoryID: FileID) async -> [KnownProcess] {
    guard let member = self.role.member else { return await self.remoteLookups.processes(directory) }
    return member.credentials.processes(in: directory).filter { $0.directory == directoryID }.map(\.process)
  }

  /// The credential of a principal of this node's cluster. A gateway asks a member.
  func credentialInCluster(of principal: TreePath) async -> CredentialFile? {
    guard let member = self.role.member else { return await self.remoteLookups.credential(principal) }
    return member.credentials.entry(principal)?.credential
  }
}
