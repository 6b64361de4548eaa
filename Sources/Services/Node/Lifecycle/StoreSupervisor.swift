// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Replication
internal import SectorStore
internal import ServiceLifecycle
internal import Support

/// Checks the store while the node runs, and closes it when all its users have ended.
///
/// After a disk error, the store refuses all calls. The node then logs the error and ends, and the next start reads the
/// actual content of the disk. A full disk is not an error: it is logged, and the store continues with the operations
/// that are still possible.
struct StoreSupervisor: ServiceLifecycle.Service {
  let store: SectorStore
  let replica: ReplicaDriver
  let health: HealthState
  let logger: Logger

  /// The node counts as serving only when it has caught up with its cluster. The only member of a cluster always has.
  init(store: SectorStore, replica: ReplicaDriver, health: HealthState, logger: Logger) {
    self.store = store
    self.replica = replica
    self.health = health
    self.logger = logger
    health.set(isCatchingUp: !replica.isReadConfirmed)
  }

  /// How often to check whether the node has caught up.
  private static let catchUpCheckInterval = Duration.milliseconds(250)
  /// How often to check the free space.
  private static let freeSpaceCheckInterval = Duration.seconds(2)

  func run() async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      // Ends with the store at the latest, because the store then answers all waiting callers.
      group.addTask { await self.markServingWhenCaughtUp() }
      defer { group.cancelAll() }
      try await self.watchAndClose()
    }
  }

  /// Marks the node as serving when it has caught up and is a voter.
  private func markServingWhenCaughtUp() async {
    await Worker("catching up", every: Self.catchUpCheckInterval, startsAtOnce: true).run { round in
      guard self.replica.isVoter else { return }
      do throws(StoreError) {
        // When this returns, everything that was committed before the call has been applied.
        try await self.replica.catchUpForRead()
        self.health.set(isCatchingUp: false)
        round.isLast = true
      } catch {
        round.isLast = error == .closed
      }
    }
  }

  private func watchAndClose() async throws {
    let failure = await self.waitForFailure()
    if let failure {
      self.health.set(isServing: false)
      self.logger.critical("the store failed", metadata: ["error": "\(failure)"])
      self.store.stopWithoutCheckpoint()
      await self.replica.waitUntilEnded()
      throw self.store.fatalDamage.map { NodeError.storeDamaged("\($0)") } ?? NodeError.storeFailed("\(failure)")
    }
    do throws(StoreError) {
      try await self.store.close()
    } catch {
      // Acknowledged changes are in the log in any case.
      guard error == .noSpace else { throw NodeError.storeFailed("\(error)") }
      self.logger.warning("the disk is full: the next start takes longer, as it reads the log")
    }
    await self.replica.waitUntilEnded()
    self.logger.debug("the store is closed")
  }

  /// Waits for the shutdown, or for the store to fail.
  private func waitForFailure() async -> StoreError? {
    await cancelWhenGracefulShutdown {
      var (failure, lastLoggedLevel): (StoreError?, FreeSpaceLevel) = (nil, .enough)
      let worker: Worker = Worker("watching the disk", every: Self.freeSpaceCheckInterval, startsAtOnce: true) {
        self.store.failure != nil
      }
      await worker.run { round in
        failure = self.store.failure
        round.isLast = failure != nil
        if round.isLast { return }
        self.store.requestReserveRefill()
        self.logFreeSpaceChange(self.store.diskSpaceStatus, &lastLoggedLevel)
      }
      return failure
    }
  }

  /// The levels of free disk space. The log reports each change of the level.
  private enum FreeSpaceLevel {
    case enough, short, out
  }

  private func logFreeSpaceChange(_ room: DiskSpaceStatus, _ lastLoggedLevel: inout FreeSpaceLevel) {
    let note: FreeSpaceLevel = room.isWriteWaitingForSpace ? .out : room.refusesGrowingChanges ? .short : .enough
    guard note != lastLoggedLevel else { return }
    lastLoggedLevel = note
    let figures: Logger.Metadata = [
      "free_bytes": "\(room.freeBytes)", "reserve_bytes": "\(room.reserveBytes)",
      "needed_bytes": "\(room.reserveBytesMax)",
    ]
    switch note {
    case .enough: self.logger.notice("the disk has room again", metadata: figures)
    case .short:
      self.logger.warning(
        """
        the disk is full: files can be read and removed, but not added; remove some, or free space on the disk in \
        another way
        """,
        metadata: figures)
    case .out:
      self.logger.error(
        "the disk is full, and the reserve is used up: this node cannot write or lead; make room on its disk",
        metadata: figures)
    }
  }
}

extension SectorStore {
  /// The error because of which the store refuses all calls; nil if it works.
  fileprivate var failure: StoreError? {
    do throws(StoreError) {
      // Any call shows whether the store has failed. This one needs no disk.
      _ = try self.fact("")
      return nil
    } catch {
      return error == .closed ? nil : error
    }
  }
}
