// SPDX-License-Identifier: Apache-2.0

import Raft
import Replication
import SectorStore
import StoreSimulation
import Synchronization
import TestSupport
import Testing

/// A simulated disk, and the member that runs on it while it is alive.
final class TestMember: Sendable {
  struct Life: Sendable {
    var store: SectorStore
    var driver: ReplicaDriver
  }

  /// Settings of a test's group, applied on top of the common ones.
  struct Settings: Sendable {
    var store: @Sendable (inout StoreConfiguration) -> Void = { _ in }
    var replica: @Sendable (inout ReplicaConfiguration) -> Void = { _ in }
    /// Whether the stores of a ``ReplicaGroup`` begin with the present version.
    var hasStoreVersion = true
    /// Called with the entries that each member applies.
    var applied: @Sendable (MemberID, [AppliedEntry]) -> Void = { _, _ in }
    /// Called when a member notices a broken rule.
    var violated: @Sendable (MemberID, Violation) -> Void = { id, violation in
      Issue.record("\(id.rawValue) sees \(violation)")
    }
  }

  let id: MemberID
  private let place: Mutex<(disk: SimulatedDisk, index: SimulatedIndex)>
  private let network: TestNetwork
  private let settings: Settings
  private let configuration: StoreConfiguration
  private let current = Mutex<Life?>(nil)

  static let directory = "/store"

  init(_ id: UInt64, seed: UInt64, network: TestNetwork, settings: Settings) throws {
    var configuration = StoreConfiguration(generation: 7, sectorSize: 4_096)
    configuration.presetMemberID = id
    configuration.logSegmentBytes = 256 << 10
    configuration.dataFileGrowthBytes = 512 << 10
    configuration.dataFileBytes = 8 << 20
    configuration.bytesLeftForLog = 0
    configuration.diskReserveBytes = 0
    configuration.readerThreadCount = 1
    configuration.retainedEntriesMin = 0
    settings.store(&configuration)
    self.id = MemberID(id)
    let disk = SimulatedDisk(seed: seed &+ id)
    self.place = Mutex((disk, SimulatedIndex(disk: disk)))
    self.network = network
    self.settings = settings
    self.configuration = configuration
    try SectorStore.create(at: Self.directory, configuration, files: disk)
  }

  var disk: SimulatedDisk { self.place.withLock { $0.disk } }

  private func open() throws -> SectorStore {
    let place = self.place.withLock { $0 }
    return try SectorStore.open(
      at: Self.directory, self.configuration, files: place.disk, appliesLog: false, index: place.index)
  }

  /// Initializes the store as every first member of a group does.
  func found(_ membership: Membership, hasStoreVersion: Bool = true) async throws {
    let store = try self.open()
    var change = Change(term: 1)
    change.facts = [SectorStore.membershipFact(membership.bytes)] + (hasStoreVersion ? [StoreVersion.fact] : [])
    _ = try await store.commit(change)
    try await store.close()
  }

  /// Initializes the store as a new group with this one member, and starts it.
  func bootstrap(facts: [Change.Fact] = []) async throws {
    let store = try self.open()
    try self.begin(store, try await ReplicaDriver.bootstrap(store, facts: facts))
  }

  func start() throws {
    let store = try self.open()
    try self.begin(store, store.recoveredLog)
  }

  private func begin(_ store: SectorStore, _ log: RecoveredLog) throws {
    var configuration = ReplicaConfiguration(
      member: self.id, incarnation: GroupIncarnation(1), seed: SeededRandom().seed &+ self.id.rawValue)
    // Many tests rely on their leader, so a short stall of a busy machine must not cause an election.
    configuration.heartbeatInterval = .milliseconds(40)
    configuration.electionTimeout = .milliseconds(1_500)...(.seconds(3))
    configuration.storageStallLimit = .seconds(5)
    configuration.clockDriftBound = ClockDriftBound(perThousand: 10)
    self.settings.replica(&configuration)
    do {
      let driver = try ReplicaDriver(
        store: store, log: log, configuration: configuration, transport: self.network.link(from: self.id))
      var observer = ReplicaDriver.Observer()
      observer.violated = { [settings, id] violation in settings.violated(id, violation) }
      observer.applied = { [settings, id] entries in settings.applied(id, entries) }
      driver.setObserver(observer)
      self.current.withLock { $0 = Life(store: store, driver: driver) }
      self.network.connect(driver)
      try #require(driver.startIfThreadAvailable())
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
  }

  func stopInOrder() async throws {
    self.network.disconnect(self.id)
    let life = try #require(self.current.withLock { $0.take() })
    life.driver.stop()
    try await life.store.close()
  }

  /// Ends like a crash: of the process, or of the machine, which loses everything that was not synced.
  func kill(losesPower: Bool = false) {
    self.network.disconnect(self.id)
    if losesPower { self.disk.losePowerNow() }
    self.current.withLock { $0.take() }?.store.stopWithoutCheckpoint()
    self.disk.restart(keepsMemory: !losesPower)
  }

  /// Restarts from another member's snapshot, unless this member's log already contains the snapshot's last entry.
  ///
  /// - Returns: The snapshot's log index, or nil if the snapshot was not needed.
  func install(_ snapshot: StoreSnapshot) throws -> StoreLogIndex? {
    self.kill()
    let old = try self.open()
    let log = old.recoveredLog
    old.stopWithoutCheckpoint()
    // A matching entry may have been counted for a commit, and so may the entries after it: they must not be lost.
    let offset = Int(snapshot.index.rawValue) - Int(log.applied.rawValue) - 1
    let agrees = offset < 0 || offset < log.unappliedEntries.count && log.unappliedEntries[offset].term == snapshot.term
    guard !agrees else {
      try self.start()
      return nil
    }
    let disk = SimulatedDisk(seed: snapshot.index.rawValue)
    let index = SimulatedIndex(disk: disk)
    let importing = try StoreFromSnapshotBuilder.beginOrResume(
      at: Self.directory, self.configuration, index: snapshot.index, term: snapshot.term, files: disk, storeIndex: index
    )
    var cursor: SnapshotCursor?
    repeat {
      let page = try snapshot.items(after: cursor, byteCountMax: 1 << 20)
      try importing.add(page.items)
      cursor = page.next
    } while cursor != nil
    try importing.finish(hardState: log.hardState)
    self.place.withLock { $0 = (disk, index) }
    try self.start()
    return snapshot.index
  }

  var life: Life? { self.current.withLock { $0 } }
  func alive() throws -> Life { try #require(self.life) }

  var isLeading: Bool { self.life?.driver.readyLeadingTerm != nil }
}
