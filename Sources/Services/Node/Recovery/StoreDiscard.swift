// SPDX-License-Identifier: Apache-2.0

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
    let node: StoppedMember = try StoppedMember(identity, in: directory)
    let location: StoreLocation = node.location
    try location.installIncomingStore()
    guard location.hasStore else { throw NodeError.missing(location.path) }
    if !acceptsLoss { try OpenFileLimit.require(forStoreAt: location.path) }

    try await node.withDialer { dialer in
      let requester = DamagedStoreReleaseRequester(generation: node.generation, memberIDInStore: nil, dialer: dialer)
      if !acceptsLoss {
        let position: StoreLossRisk.Position
        do { position = try await node.position() } catch {
          throw NodeError.storeMayBeUnique("it cannot be compared with the cluster: \(error)")
        }
        try await self.requireNoLoss(position, node.others, requester, report: report)
      }
      try await self.requireRelease(by: node.others, requester)
    }
    try location.deleteStore()
    return location.path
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
