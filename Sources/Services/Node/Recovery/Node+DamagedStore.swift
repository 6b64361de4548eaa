// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import SectorStore
internal import Trust

// Handling of a damaged store.
extension Node {
  /// Restarts with a new store after damage was found, if the cluster does not need the damaged one. Otherwise rethrows
  /// the error, unless the node is told to stop before the cluster has answered.
  func replaceDamagedStore(_ error: any Error, _ context: NodeContext, _ storage: MemberStorage) async throws {
    // The leader has already allowed this process to replace the store, so errors of the store do not matter.
    if context.end.reason == .storeReplacementGranted || context.end.reason == .outdatedStoreReplacementGranted {
      return
    }
    guard context.end.reason == nil, let damage = StoreDamageDetection.findDamage(in: error) else { throw error }
    if MemberListFile.listsNoOtherMember(self.directory) { throw error }
    if self.possibleMembers(context).isEmpty, self.configuration.seeds.isEmpty {
      self.logger.error("no other member is known: if the cluster has any, list their addresses in cluster.seeds")
      throw error
    }
    let kept = storage.storeLocation.setAsideStoreNames.filter(StoreLocation.countsAsDamaged)
    guard kept.count < StoreLocation.damagedStoresMax else {
      self.logger.error(
        """
        the store is damaged, and the maximum number of stores is set aside already: remove those that you do not need
        """,
        metadata: ["damage": "\(damage)", "stores": "\(kept.joined(separator: " "))"])
      throw error
    }
    self.logger.error(
      "the store is damaged: asking the other members whether the cluster needs it", metadata: ["damage": "\(damage)"])
    // The member id is not needed: the leader knows the member by its path.
    let release = DamagedStoreReleaseRequester(
      generation: storage.generation, memberIDInStore: nil, dialer: try self.dialer(context))
    let (isGranted, why) = await self.requestStoreReplacementPermission(for: release, context)
    if context.end.reason == .stop || Task.isCancelled { return }
    guard isGranted else {
      self.logger.error("the cluster cannot do without the store", metadata: ["why": "\(why)"])
      throw error
    }
    context.end.request(.storeReplacementGranted)
  }

  /// The processes to ask. The damage may include the list of members, so that only those known since joining remain.
  private func possibleMembers(_ context: NodeContext) -> [KnownProcess] {
    let own: VerifiedCredential = context.identity.credential
    let known: KnownProcesses = context.network.knownProcesses
    let listed: [KnownProcess] = MemberListFile.read(self.directory)
    return (known.processesAtSeeds + (listed.isEmpty ? known.allProcesses(in: own.directory) : listed))
      .filter { $0.path != own.path && $0.path.parent == own.path.parent }
  }

  /// Asks the other members whether this process may replace its damaged store. Asks repeatedly, because they may just
  /// be starting, too. Ends when the node must stop, or after a timeout.
  func requestStoreReplacementPermission(
    for release: DamagedStoreReleaseRequester, _ context: NodeContext
  ) async -> (isGranted: Bool, why: String) {
    let network: NodeNetwork = context.network
    let seeds: SeedSearch = SeedSearch(
      seeds: self.configuration.seeds, broker: network.links.broker, knownProcesses: network.knownProcesses)
    async let _: Void = seeds.run()
    return await withTaskGroup(of: (Bool, String).self) { group in
      group.addTask {
        let deadline = ContinuousClock.now + Self.storeReplacementPermissionTimeout
        var why = ""
        repeat {
          switch await release.ask(self.possibleMembers(context)) {
          case .granted: return (true, "")
          case .refused(let reason): why = reason
          }
          try? await Task.sleep(for: .seconds(1))
        } while ContinuousClock.now < deadline && !Task.isCancelled
        return (false, why)
      }
      group.addTask {
        await context.end.waitUntilRequested()
        return (false, "the node stops")
      }
      defer { group.cancelAll() }
      return await group.next() ?? (false, "")
    }
  }

  private static let storeReplacementPermissionTimeout = Duration.seconds(40)

  func setDivergedStoreAside(_ storeLocation: StoreLocation) throws(NodeError) {
    // A snapshot can share data files with this store, and would write into them.
    try storeLocation.deleteIncomingStore()
    let path: String = try storeLocation.setStoreAside("diverged")
    self.logger.critical(
      """
      the cluster has lost acknowledged changes that this store has: it is set aside, and a new one is copied from the \
      other members; 'btrpc doctor' says how to save its files
      """,
      metadata: ["store": "\(path)"])
  }

  func setRolledBackStoreAside(_ storeLocation: StoreLocation) throws(NodeError) {
    guard storeLocation.hasStore else { return }
    let path: String = try storeLocation.setStoreAside("rolled-back")
    self.logger.warning(
      "the rolled-back store is set aside, and a new one is copied from the other members",
      metadata: ["store": "\(path)"])
  }

  func setDamagedStoreAside(_ storeLocation: StoreLocation) throws(NodeError) {
    guard storeLocation.hasStore else { return }
    let path = try storeLocation.setStoreAside("damaged")
    self.logger.warning(
      """
      the damaged store is set aside, and a new one is copied from the other members; remove the old one when you do \
      not need it
      """,
      metadata: ["store": "\(path)"])
  }
}
