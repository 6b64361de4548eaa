// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import NIOCore
internal import NIOPosix
internal import Raft
internal import SectorStore
internal import Sectors
internal import Support
internal import Transport
internal import Trust

/// Deletes the store of a stopped member, if the leader confirms that the cluster does not need it. At its next start,
/// the process joins as a new member.
package enum StoreDiscard {
  /// Returns the path of the deleted store.
  ///
  /// - Parameters:
  ///   - acceptsLoss: whether to delete data that only this store may have. The leader must still permit it.
  ///   - report: gets a line for people before a long wait.
  package static func run(in directory: NodeDirectory, acceptsLoss: Bool, report: (String) -> Void) async throws
    -> String
  {
    let identity = try directory.identity(at: WallClock.date())
    let lock = try OwnerOnlyFiles.lock(directory: directory.path)
    defer { OwnerOnlyFiles.unlock(lock) }
    let state = try StoredNodeState(readingFrom: directory.stateFile)
    let generation = state.ownGeneration(in: try DelegatedHome(state, of: identity.credential.path)) ?? .root
    let location = StoreLocation(directory.store(generation: generation.rawValue), files: HostFiles())
    try location.installIncomingStore()
    guard location.hasStore else { throw NodeError.missing(location.path) }
    if !acceptsLoss { try OpenFileLimit.require(forStoreAt: location.path) }

    let members = MemberListFile.read(directory)
    let (loop, limits) = (MultiThreadedEventLoopGroup.singleton.next(), MemberLimits.transport())
    let network = try NodeNetwork(
      identity, knowing: KnownProcesses(state, members: members), group: loop, limits: limits, isTraced: false)
    let dialer = Dialer(
      try identity.transportSecurity(), group: loop, limits: limits, broker: network.links.broker,
      links: network.links.registry)
    try await network.withRunningConnections {
      let requester = DamagedStoreReleaseRequester(generation: generation, memberIDInStore: nil, dialer: dialer)
      if !acceptsLoss {
        let position: StoreLossRisk.Position = try await self.position(ofStoreAt: location.path, root: identity.root)
        try await self.requireNoLoss(position, members, requester, report: report)
      }
      try await self.requireRelease(by: members, requester)
    }
    try location.deleteStore()
    return location.path
  }

  private static func position(ofStoreAt path: String, root: RootCertificate) async throws -> StoreLossRisk.Position {
    do throws(StoreError) {
      let store: SectorStore = try SectorStore.open(at: path, appliesLog: false)
      let incarnation: Result<ClusterIncarnation, StoreError> = Result { () throws(StoreError) in
        try ClusterIncarnation(of: store, root: root)
      }
      // Nothing was changed, and the disk may be full.
      try? await store.close()
      return StoreLossRisk.Position(
        member: store.configuration.presetMemberID, incarnation: try incarnation.get().number.rawValue,
        appliedIndex: store.recoveredLog.applied.rawValue)
    } catch {
      throw NodeError.storeMayBeUnique("it cannot be compared with the cluster: \(error)")
    }
  }

  private static func requireNoLoss(
    _ position: StoreLossRisk.Position, _ members: [KnownProcess], _ requester: DamagedStoreReleaseRequester,
    report: (String) -> Void
  ) async throws(NodeError) {
    guard let inspection = await LeaderInspection.find(among: members, requester.dialer) else {
      throw .storeNeeded("no leader answers")
    }
    if let risk = StoreLossRisk.missingChanges(of: position, leader: inspection.status)
      ?? StoreLossRisk.lastGoodCopy(leader: inspection.status)
    {
      throw .storeMayBeUnique(risk)
    }
    // Ask now, too, so that a refusal does not come after hours.
    try await self.requireRelease(by: [inspection.leader], requester)
    report("waiting until \(inspection.leader.path) has verified its copy of all data")
    let verified: LeaderInspection.Status
    do { verified = try await inspection.scrub() } catch {
      throw .storeNeeded("the leader has not verified its copy: \(StatusDetails(describing: error).message)")
    }
    if let risk = StoreLossRisk.lastGoodCopy(leader: verified) { throw .storeMayBeUnique(risk) }
  }

  private static func requireRelease(
    by members: [KnownProcess], _ requester: DamagedStoreReleaseRequester
  ) async throws(NodeError) {
    if case .refused(let why) = await requester.ask(members) { throw .storeNeeded(why) }
  }
}
