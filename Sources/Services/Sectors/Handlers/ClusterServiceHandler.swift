// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import FoundationEssentials
package import GRPCCore
internal import Inodes
internal import Raft
internal import Replication
internal import SectorStore
package import Support
internal import SwiftProtobuf
package import Transport
package import Trust

/// The gRPC cluster service: reports a cluster's state and leader, and operates the cluster.
///
/// Callers must be principals of the domain with a credential file in the tree. Anonymous callers are refused.
package struct ClusterServiceHandler: Blocktree_V1_ClusterService.SimpleServiceProtocol {
  private let cluster: SectorCluster
  private let performRecovery: @Sendable (RecoveryWarrant) async throws -> Void
  /// Scrubs the store; nil if scrubbing is not available.
  private let maintenance: (any StoreMaintenance)?
  private let transfers: SnapshotTransfers?
  private let jobs: JobMonitor
  private let reportKeys: KeyReport
  private let outdatedNodes: OutdatedNodes?
  private let releaseVersion: String
  private let disks: DiskSet
  private let nowMilliseconds: @Sendable () -> UInt64

  /// Adds the keys that are in wrong places to a status for an owner.
  package typealias KeyReport = @Sendable (inout Blocktree_V1_ClusterServiceGetStatusResponse) async -> Void

  /// The most set-aside stores that an answer lists.
  private static let listedStoresSetAsideMax = 16
  /// The most sites that an answer lists.
  private static let listedSitesMax: Int = 256
  /// The highest rate that a caller may request for a scrub, in bytes per second.
  private static let scrubRateMax: UInt64 = 1 << 40

  /// - Parameters:
  ///   - release: the release of this process.
  ///   - clock: milliseconds since 1970 by this machine's clock.
  ///   - recovered: begins a new incarnation with a warrant that is valid for this member now. The new incarnation is
  ///     durable when the function returns.
  package init(
    _ cluster: SectorCluster, upkeep: (any StoreMaintenance)? = nil, transfers: SnapshotTransfers? = nil,
    jobs: JobMonitor, release: String, reportKeys: @escaping KeyReport = { _ in },
    outdatedNodes: OutdatedNodes? = nil,
    clock: @escaping @Sendable () -> UInt64,
    recovered: @escaping @Sendable (RecoveryWarrant) async throws -> Void
  ) {
    self.cluster = cluster
    self.reportKeys = reportKeys
    self.outdatedNodes = outdatedNodes
    self.maintenance = upkeep
    self.transfers = transfers
    self.jobs = jobs
    self.releaseVersion = release
    self.disks = DiskSet(holding: cluster.store.directory)
    self.nowMilliseconds = clock
    self.performRecovery = recovered
  }

  package func getStatus(
    request: Blocktree_V1_ClusterServiceGetStatusRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    let caller = try self.cluster.roles.caller(context)
    var response = Blocktree_V1_ClusterServiceGetStatusResponse(ClusterStatus(of: self.cluster))
    self.transfers?.addReports(to: &response)
    response.isRolledBack = self.cluster.replica.isRolledBack
    for (index, member) in response.members.enumerated() {
      response.members[index].isStorageOnly = self.cluster.members.lacksKeys(MemberID(member.member))
    }
    response.release = self.releaseVersion
    response.disk.deviceHashes = self.disks.hashes.map { Data($0) }
    response.disk.disablesMirrorRepair = self.cluster.store.disablesMirrorRepair
    response.clockMs = Int64(clamping: self.nowMilliseconds())
    if let maintenance {
      response.scrub = .init(maintenance.scrubStatus, generation: self.cluster.generation)
      response.storesSetAside = Array(maintenance.storesSetAside.prefix(Self.listedStoresSetAsideMax))
    }
    if request.listsSites {
      guard try await self.cluster.roles.mayMaintain(caller) else { throw SectorError.permissionDenied }
      let sites: [ChildCluster] = try await self.sites(after: request.sitesAfter)
      response.omitsSites = sites.count > Self.listedSitesMax
      response.sites = sites.prefix(Self.listedSitesMax).map { site in
        Blocktree_V1_ClusterSite.with { ($0.path, $0.generation) = (site.path.description, site.generation.rawValue) }
      }
    }
    if request.listsNodes {
      guard try await self.cluster.roles.mayMaintain(caller) else { throw SectorError.permissionDenied }
      response.nodeKeys = try await self.nodeKeys()
    }
    let failures: [JobMonitor.Failure] = self.jobs.failures
    if failures.isEmpty, caller.kind == .process { return response }
    // Errors can name paths. A store that cannot tell its owner must still report its status.
    let showsErrors: Bool = (try? await self.cluster.roles.mayMaintain(caller)) ?? false
    if showsErrors, caller.kind == .user {
      await self.reportKeys(&response)
      self.reportMissingStatements(&response)
    }
    // Every caller can see the members, but not the nodes of other directories.
    let outdated: [TreePath] = (self.outdatedNodes?.paths() ?? []).filter { node in
      self.cluster.credentials.entry(node) != nil || self.cluster.credentials.former(node) == nil
    }
    response.nodesToUpgrade = outdated.map(\.description).filter { node in
      showsErrors || response.members.contains { $0.process == node }
    }
    response.failingJobs = failures.map { failure in
      Blocktree_V1_ClusterFailingJob.with {
        $0.name = failure.job
        $0.durationSeconds = UInt32(clamping: failure.since.duration(to: .now).components.seconds)
        if showsErrors { $0.lastError = failure.lastError }
      }
    }
    return response
  }

  private func reportMissingStatements(_ response: inout Blocktree_V1_ClusterServiceGetStatusResponse) {
    response.lacksCaReset = self.cluster.statements.lacksReset
    response.unrevokedKeys = self.cluster.statements.unrevoked.prefix(ClusterStatements.batchCountMax).map { former in
      Blocktree_V1_ClusterFormerKey.with {
        $0.path = former.path.description
        $0.keyID = Data(former.keyID.bytes)
        $0.serial = former.serial
        $0.removedNs = former.removedAtNanoseconds
      }
    }
  }

  /// A reset locks out the nodes that it omits, so the list must be current and complete.
  private func nodeKeys() async throws -> [Blocktree_V1_ClusterNodeKey] {
    try await self.cluster.log.waitUntilCurrent()
    let nodes: [CredentialEntry] = self.cluster.credentials.nodes
    guard nodes.count <= AuthorityReset.countMax else {
      throw SectorError.limitReached("nodes", limit: AuthorityReset.countMax)
    }
    return nodes.map { node in
      Blocktree_V1_ClusterNodeKey.with {
        $0.path = node.path.description
        $0.keyID = Data(node.credential.claims.keyID.bytes)
        $0.services = node.credential.claims.services.map(\.name)
        $0.expiresMs = AuthorityReset.Node(node.credential).end
      }
    }
  }

  package func addStatements(
    request: Blocktree_V1_AddStatementsRequest, context: ServerContext
  ) async throws -> Blocktree_V1_AddStatementsResponse {
    // The signatures grant the permission, so any principal may bring them.
    _ = try self.cluster.roles.caller(context)
    try await self.cluster.statements.add(request.statements.map { [UInt8]($0) })
    return Blocktree_V1_AddStatementsResponse()
  }

  private func sites(after text: String) async throws -> [ChildCluster] {
    let sites: [ChildCluster] = try await ChildCluster.all(below: self.cluster)
    if text.isEmpty { return sites }
    guard let last = try? TreePath(parsing: text) else { throw SectorError.invalid(field: "sites_after") }
    return sites.filter { last < $0.path }
  }

  package func transferLeadership(
    request: Blocktree_V1_TransferLeadershipRequest, context: ServerContext
  ) async throws -> Blocktree_V1_TransferLeadershipResponse {
    let caller = try self.cluster.roles.caller(context)
    // Confirm leadership before checking the permission: only the leader is sure to know the present owners.
    try await self.cluster.requireLeadingTerm()
    guard try await self.cluster.roles.mayOperate(caller) else { throw SectorError.permissionDenied }
    var target: TreePath?
    if !request.to.isEmpty {
      do { target = try TreePath(parsing: request.to) } catch { throw SectorError.invalid(field: "to") }
    }
    let transfer: LeadershipTransfer = LeadershipTransfer(self.cluster, isManual: caller.kind != .process)
    let (leader, term) = try await transfer.transferLeadership(to: target)
    return .with {
      $0.leader = .init(leader)
      $0.term = term
      $0.willHandBack = self.cluster.members.lastResortLeaders.contains(leader.id)
    }
  }

  package func removeMember(
    request: Blocktree_V1_RemoveMemberRequest, context: ServerContext
  ) async throws -> Blocktree_V1_RemoveMemberResponse {
    let caller: VerifiedCredential = try self.cluster.roles.caller(context)
    // Only the leader is sure to know the present owners.
    try await self.cluster.requireLeadingTerm()
    // Such a node can remove the member's credential anyway.
    let isNodeAbove: Bool =
      self.cluster.roles.isAncestorFilesystemService(caller) && self.cluster.roles.hostsSectorsAnywhere(caller)
    let isOwner: Bool = try await self.cluster.roles.isOwner(caller)
    guard isOwner || isNodeAbove else { throw SectorError.permissionDenied }
    guard self.cluster.generation != .root, let path = try? TreePath(parsing: request.process),
      path.parent == self.cluster.home.path
    else { throw SectorError.invalid(field: "process") }
    let mayReturn: Bool = try await self.cluster.removeSiteMember(path)
    return .with { $0.mayReturn = mayReturn }
  }

  package func setQuota(
    request: Blocktree_V1_SetQuotaRequest, context: ServerContext
  ) async throws -> Blocktree_V1_SetQuotaResponse {
    let caller = try self.cluster.roles.caller(context)
    // Only the leader is sure to know the present owners.
    try await self.cluster.requireLeadingTerm()
    guard try await self.cluster.roles.isOwner(caller) else { throw SectorError.permissionDenied }
    func path(_ text: String, field: String) throws(SectorError) -> TreePath {
      do { return try TreePath(parsing: text) } catch { throw .invalid(field: field) }
    }
    let limit = request.hasLimitBytes ? request.limitBytes : nil
    switch request.scope {
    case .directory(let file)?:
      let directory = try path(request.directoryPath, field: "directory_path")
      if limit == nil { try await self.cluster.quotas.removeDirectoryQuotas(listedAs: directory) }
      try await self.cluster.quotas.setQuota(
        below: try FileID(schema: file, field: "directory"), path: directory, limit: limit)
    case .owner(let owner)?: try await self.cluster.quotas.setQuota(ofOwner: path(owner, field: "owner"), limit: limit)
    case nil:
      guard limit == nil, !request.directoryPath.isEmpty else { throw SectorError.invalid(field: "scope") }
      try await self.cluster.quotas.removeDirectoryQuotas(
        listedAs: path(request.directoryPath, field: "directory_path"))
    }
    return Blocktree_V1_SetQuotaResponse()
  }

  package func listQuotas(
    request: Blocktree_V1_ListQuotasRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ListQuotasResponse {
    let caller = try self.cluster.roles.caller(context)
    guard try await self.cluster.roles.isOwner(caller) else { throw SectorError.permissionDenied }
    let quotas = try await self.cluster.quotas.all()
    return .with { $0.limits = quotas.map(Blocktree_V1_SpaceLimit.init) }
  }

  package func recover(
    request: Blocktree_V1_RecoverRequest, context: ServerContext
  ) async throws -> Blocktree_V1_RecoverResponse {
    _ = try self.cluster.roles.caller(context)
    // The warrant grants the permission, so any principal may bring it. Anonymous callers were refused above.
    if let warrant = try ClusterRecovery(self.cluster).verifyRecoveryWarrant(Array(request.warrant)) {
      try await self.performRecovery(warrant)
    }
    return Blocktree_V1_RecoverResponse()
  }

  package func scrub(
    request: Blocktree_V1_ScrubRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ScrubResponse {
    let caller = try self.cluster.roles.caller(context)
    // Decide by this member's own data, because it may have lost contact with the other members.
    guard try await self.cluster.roles.mayMaintain(caller) else { throw SectorError.permissionDenied }
    guard request.rate <= Self.scrubRateMax else { throw SectorError.invalid(field: "rate") }
    guard let maintenance else { throw SectorError.notServing }
    return .with { $0.pass = maintenance.beginScrub(rate: request.rate == 0 ? nil : request.rate) }
  }
}

extension CallerRoles {
  /// Returns the caller's credential if its credential file is in the tree with the same key.
  func caller(_ context: ServerContext) throws(SectorError) -> VerifiedCredential {
    guard case .credential(let credential) = context.caller, self.confirms(credential) else { throw .permissionDenied }
    return credential
  }
}
