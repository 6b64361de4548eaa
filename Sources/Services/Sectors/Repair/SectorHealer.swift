// SPDX-License-Identifier: Apache-2.0

internal import Raft
internal import Replication
package import SectorStore
private import Support

/// Heals damage in a member's store. The store repairs some damage alone; for blocks, it uses copies from other
/// members. A received block is used only if its checksum is correct.
package final class SectorHealer: Sendable {
  /// The result of healing one damaged place.
  package enum HealingResult: Hashable, Sendable {
    case healed
    /// Nothing is damaged there, or nothing refers to it any longer.
    case unneeded
    /// Healing is not possible now, for this reason, but may be later.
    case waits(WaitReason)
    /// All other members were asked, and none has the block. Some may only be behind.
    case lost
    /// The received copies were wrong, or the disk fails to store the block.
    case failed
    /// The member needs a new store.
    case needsNewStore

    package enum WaitReason: String, Hashable, Sendable {
      /// The store prevents it for now: entries are not applied yet, a snapshot is open, or the disk is full.
      case store
      /// Another member could not be reached.
      case unreachable
      /// The store could not attempt the repair, for example because it has failed or is closed.
      case busy
    }

    /// Whether the place is undamaged now.
    package var isWhole: Bool { self == .healed || self == .unneeded }
  }

  /// Counts since the process started.
  package struct Counts: Hashable, Sendable {
    /// Healed places.
    package var healed: UInt64 = 0
    /// Attempts that failed.
    package var unhealed: UInt64 = 0
  }

  private struct State {
    /// Places that are being healed, and the reads that wait for them.
    var waitersByHealingPlace: [DamagePlace: [CheckedContinuation<Bool, Never>]] = [:]
    /// Places where healing failed, and the time before which reads must not try to heal them again.
    var retryTimeByPlace: [DamagePlace: ContinuousClock.Instant] = [:]
    /// Places for which the latest attempt received a correct copy, and whether the store could be repaired with it.
    var isRepairedByCopiedPlace: [DamagePlace: Bool] = [:]
    /// Places for which the latest attempt had to wait, for example for a member that cannot be reached.
    var postponedPlaces: Set<DamagePlace> = []
    var counts = Counts()
  }

  private let store: SectorStore
  /// The other members, those most likely to have every block first.
  private let peers: @Sendable () -> [MemberPeer]
  private let fetch: @Sendable ([DamagedBlock], MemberPeer) async throws -> [[UInt8]?]
  private let reportReadDamage: @Sendable (DamagePlace) -> Void
  private let catchUp: @Sendable () async throws -> Void
  private let state = Mutex(State())

  /// - Parameters:
  ///   - peers: returns the other members.
  ///   - fetch: works like ``BlockFetcher/fetch(_:from:)``.
  ///   - reportReadDamage: called with the first place of each attempt that a read starts.
  ///   - catchUp: returns when the store has every change that was committed before the call.
  package init(
    store: SectorStore, peers: @escaping @Sendable () -> [MemberPeer],
    fetch: @escaping @Sendable ([DamagedBlock], MemberPeer) async throws -> [[UInt8]?],
    reportReadDamage: @escaping @Sendable (DamagePlace) -> Void = { _ in },
    catchUp: @escaping @Sendable () async throws -> Void = {}
  ) {
    self.store = store
    self.peers = peers
    self.fetch = fetch
    self.reportReadDamage = reportReadDamage
    self.catchUp = catchUp
  }

  package var counts: Counts { self.state.withLock { $0.counts } }

  // MARK: For reads

  /// Heals damage found by a read, unless a recent attempt has failed. Concurrent reads that find the same damage share
  /// one attempt.
  ///
  /// - Returns: whether to read again.
  package func healForRead(_ places: [DamagePlace]) async -> Bool {
    var (own, others): ([DamagePlace], [DamagePlace]) = ([], [])
    for place in places.prefix(RepairLimits.blocksMax) {
      switch self.beginHealing(place) {
      case .started: own.append(place)
      case .alreadyRunning: others.append(place)
      case .paused:
        _ = self.end(own, with: [:])
        return false
      }
    }
    if let first = own.first { self.reportReadDamage(first) }
    // Heal this call's places first: otherwise, two calls could wait for each other's places forever.
    guard self.end(own, with: await self.heal(own)) else { return false }
    for place in others {
      guard await self.wait(for: place) else { return false }
    }
    return true
  }

  /// Whether the cluster has other members, which may have their own copies.
  var hasPeers: Bool { !self.peers().isEmpty }

  /// Whether the latest attempt received a correct copy of this place, but could not repair the store with it.
  func hasFailedToStoreCopy(of place: DamagePlace) -> Bool {
    self.state.withLock { $0.isRepairedByCopiedPlace[place] == false }
  }

  /// Whether the latest attempt to heal this place had to wait, so that a correct copy may still exist.
  func isPostponed(_ place: DamagePlace) -> Bool { self.state.withLock { $0.postponedPlaces.contains(place) } }

  private enum BeginOutcome { case started, alreadyRunning, paused }

  private func beginHealing(_ place: DamagePlace) -> BeginOutcome {
    self.state.withLock { state in
      if state.waitersByHealingPlace[place] != nil { return .alreadyRunning }
      if let end = state.retryTimeByPlace[place] {
        if end > .now { return .paused }
        state.retryTimeByPlace[place] = nil
      }
      guard state.waitersByHealingPlace.count < RepairLimits.concurrentHealBatchesMax * RepairLimits.blocksMax else {
        return .paused
      }
      state.waitersByHealingPlace[place] = []
      return .started
    }
  }

  private func wait(for place: DamagePlace) async -> Bool {
    await withCheckedContinuation { continuation in
      let isOver = self.state.withLock { state in
        if state.waitersByHealingPlace[place] == nil { return true }
        state.waitersByHealingPlace[place]?.append(continuation)
        return false
      }
      if isOver { continuation.resume(returning: true) }
    }
  }

  /// Ends the healing of these places. Returns whether all of them are undamaged now.
  private func end(_ places: [DamagePlace], with results: [DamagePlace: HealingResult]) -> Bool {
    let waiting = self.state.withLock { state in
      places.flatMap { place in
        let isWhole = results[place]?.isWhole ?? false
        // Pause only places where healing was attempted. The next read may try the others.
        if !isWhole, results[place] != nil {
          if state.retryTimeByPlace.count >= RepairLimits.unhealedPlacesMax { state.retryTimeByPlace.removeAll() }
          state.retryTimeByPlace[place] = .now + RepairLimits.healRetryDelay
        }
        return (state.waitersByHealingPlace.removeValue(forKey: place) ?? []).map { ($0, isWhole) }
      }
    }
    for (continuation, isWhole) in waiting { continuation.resume(returning: isWhole) }
    return places.allSatisfy { results[$0]?.isWhole ?? false }
  }

  // MARK: Healing

  /// Heals as many of these places as possible. A failure at one place does not affect the others.
  package func heal(_ places: [DamagePlace]) async -> [DamagePlace: HealingResult] {
    guard !places.isEmpty else { return [:] }
    var results: [DamagePlace: HealingResult] = [:]
    var wanted: [DamagePlace: DamagedBlock] = [:]
    for place in places {
      switch await self.repairLocally(place) {
      case .done(let healing): results[place] = healing
      case .needs(let block): wanted[place] = block
      }
    }
    let copied = await self.healFromPeers(wanted, &results)
    let hasPeers = self.hasPeers
    if hasPeers { await self.confirmLosses(of: wanted, &results) }
    let (whole, all) = (results.values.count { $0 == .healed }, results.values.count { !$0.isWhole })
    self.state.withLock { state in
      state.counts.healed += UInt64(whole)
      state.counts.unhealed += UInt64(all)
      if state.isRepairedByCopiedPlace.count >= RepairLimits.unhealedPlacesMax {
        state.isRepairedByCopiedPlace.removeAll()
      }
      if state.postponedPlaces.count >= RepairLimits.unhealedPlacesMax { state.postponedPlaces.removeAll() }
      for (place, result) in results {
        switch result {
        case .waits: state.postponedPlaces.insert(place)
        // The new store comes from the other members.
        case .needsNewStore where hasPeers: state.postponedPlaces.insert(place)
        default: state.postponedPlaces.remove(place)
        }
        state.isRepairedByCopiedPlace[place] = copied.contains(place) ? result.isWhole : nil
      }
    }
    return results
  }

  private enum LocalRepairResult {
    case done(HealingResult)
    case needs(DamagedBlock)
  }

  private func repairLocally(_ place: DamagePlace) async -> LocalRepairResult {
    do throws(StoreError) {
      return Self.localRepairResult(try await self.store.repairLocally(place))
    } catch {
      return .done(.waits(.busy))
    }
  }

  private static func localRepairResult(_ outcome: RepairOutcome) -> LocalRepairResult {
    switch outcome {
    case .repaired: .done(.healed)
    case .unneeded: .done(.unneeded)
    case .waits: .done(.waits(.store))
    case .needsBlock(let block): .needs(block)
    case .failed: .done(.failed)
    case .needsNewStore: .done(.needsNewStore)
    }
  }

  /// Asks the members in turn for blocks that are still missing.
  ///
  /// - Returns: the places for which a member sent a correct copy.
  private func healFromPeers(
    _ all: [DamagePlace: DamagedBlock], _ results: inout [DamagePlace: HealingResult]
  ) async -> Set<DamagePlace> {
    var copied: Set<DamagePlace> = []
    var wanted = all
    var isPeerUnreachable = false
    for peer in self.peers() {
      guard !wanted.isEmpty, !Task.isCancelled else { break }
      let blocks = wanted.sorted { ($0.value.inode, $0.value.index) < ($1.value.inode, $1.value.index) }
      let found: [[UInt8]?]
      do { found = try await self.fetch(blocks.map(\.value), peer) } catch {
        isPeerUnreachable = true
        continue
      }
      for ((place, block), bytes) in zip(blocks, found) {
        guard let bytes else { continue }
        if UInt32(truncatingIfNeeded: Checksum.of(bytes)) == block.expectedChecksum { copied.insert(place) }
        let healing = await self.put(bytes, block)
        // If this copy failed, another member may have a good one.
        results[place] = healing
        if healing != .failed { wanted[place] = nil }
      }
    }
    for place in wanted.keys where results[place] == nil {
      results[place] = isPeerUnreachable || Task.isCancelled ? .waits(.unreachable) : .lost
    }
    return copied
  }

  /// Checks that the cluster still needs the blocks that no member has sent. Members have only the newest version of a
  /// block, so they also lack one that was replaced or deleted meanwhile.
  private func confirmLosses(
    of wanted: [DamagePlace: DamagedBlock], _ results: inout [DamagePlace: HealingResult]
  ) async {
    let missing: [DamagePlace: DamagedBlock] = wanted.filter { results[$0.key] == .lost }
    guard !missing.isEmpty else { return }
    do { try await self.catchUp() } catch {
      for place in missing.keys { results[place] = .waits(.unreachable) }
      return
    }
    for (place, block) in missing {
      switch await self.repairLocally(place) {
      case .done(let healing): results[place] = healing
      case .needs(let present): if present != block { results[place] = .waits(.store) }
      }
    }
  }

  private func put(_ bytes: [UInt8], _ block: DamagedBlock) async -> HealingResult {
    do throws(StoreError) {
      switch Self.localRepairResult(try await self.store.repair(block, with: bytes)) {
      case .done(let healing): return healing
      // The block has been replaced meanwhile. The next call finds the new one.
      case .needs: return .waits(.store)
      }
    } catch {
      return .waits(.busy)
    }
  }
}

extension SectorHealer {
  /// The other members of a cluster, its leader first.
  package static func peers(of cluster: SectorCluster) -> [MemberPeer] {
    let leader = cluster.replica.leader
    let members = cluster.replica.status.membership.members.filter { $0 != cluster.replica.member }
    let sorted = members.filter { $0 == leader } + members.filter { $0 != leader }
    return sorted.compactMap { member in
      guard let path = cluster.members.path(of: member) else { return nil }
      return MemberPeer(id: member, path: path, addresses: cluster.members.addresses(of: path))
    }
  }
}
