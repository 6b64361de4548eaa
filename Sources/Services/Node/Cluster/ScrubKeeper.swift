// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Logging
internal import Raft
internal import Replication
internal import SectorStore
internal import Sectors
internal import Support
internal import Trust

/// Verifies everything that the store holds, slowly and repeatedly. It repairs damage that a pass or a read has found,
/// with data from the other members. If that is impossible, it restarts the process with a new store, as soon as the
/// cluster does not need the damaged one.
final class ScrubKeeper: Sendable, StoreMaintenance {
  private let cluster: SectorCluster
  private let healer: SectorHealer
  private let release: DamagedStoreReleaseRequester
  private let handover: LeadershipHandover
  private let storeLocation: StoreLocation
  private let end: StopOrRestartRequest
  private let schedule: ScrubSchedule
  private let recordPath: String
  private let jobs: JobMonitor
  private let logger: Logger
  /// The progress before this start.
  private let progressAtStart: ScrubProgress
  private let sharedState: Mutex<SharedState>

  /// State that other services read or change.
  private struct SharedState {
    var status = ScrubStatus()
    var lastNumber: UInt64
    /// A requested pass that has not begun.
    var request: Request?
    var setAside: [String]
  }

  private struct Request {
    var number: UInt64
    var rate: UInt64?
  }

  /// State that only the running task uses.
  private struct ScrubTaskState {
    var record: ScrubProgress
    var cursor: ScrubCursor?
    /// Before this time, no pass begins or continues without a request.
    var nextStepTime: ContinuousClock.Instant
    var lastWritten = ContinuousClock.now
    var failedRepairs: [DamagePlace: RepairAttempt] = [:]
    /// Damaged places, in the order in which they were found.
    var damagedPlaces: [DamagePlace] = []
    var nextStoreReplacementRequestTime = ContinuousClock.now
    var replacementPause = ScrubKeeper.repairPauseMin
  }

  private struct RepairAttempt {
    var healing: SectorHealer.HealingResult
    var detail = ""
    var pause = ScrubKeeper.repairPauseMin
    var next: ContinuousClock.Instant
  }

  /// The number of bytes that are read at a time.
  private static let stepByteCount = 1 << 20
  /// The pause between two attempts to repair the same place. It doubles up to `repairPauseMax`.
  private static let repairPauseMin = Duration.seconds(2)
  private static let repairPauseMax = Duration.seconds(300)
  /// How often the progress is stored. After a crash, this much of a pass is repeated.
  private static let progressWriteInterval = Duration.seconds(30)
  /// Seconds from the start of the process to the first pass. Random, so that members do not read at the same time, and
  /// long, so that verification does not slow down the start.
  private static let firstPassDelay: ClosedRange<Int64> = 600...3_600
  private static let resumeDelay: ClosedRange<Int64> = 60...300

  init(
    cluster: SectorCluster, healer: SectorHealer, release: DamagedStoreReleaseRequester, place: StoreLocation,
    handover: LeadershipHandover, end: StopOrRestartRequest, pace: ScrubSchedule,
    directory: NodeDirectory, jobs: JobMonitor, logger: Logger
  ) {
    self.cluster = cluster
    self.healer = healer
    self.release = release
    self.handover = handover
    self.storeLocation = place
    self.end = end
    self.schedule = pace
    self.recordPath = directory.scrub
    self.jobs = jobs
    self.logger = logger
    var record = ScrubProgress.read(directory.scrub, member: cluster.replica.member.rawValue)
    record.clampLastPassEnd(now: Self.unixSeconds())
    // If passes now run only on request, an unfinished one that was not requested never continues.
    if pace.rate == 0, !record.isRequested { (record.running, record.cursor) = (nil, nil) }
    self.progressAtStart = record
    // Set this before the process serves: the number of a requested pass must be higher than all earlier ones.
    var shared = SharedState(lastNumber: record.lastNumber, setAside: place.setAsideStoreNames)
    shared.status.lastCompleted = record.last
    shared.status.running = record.running
    if let damage = record.damage {
      cluster.store.addKnownDamage(damage)
      shared.status.damages = damage.places.prefix(ScrubStatus.damagesMax).map {
        UnhealedDamage(place: $0, healing: .waits(.store))
      }
    }
    if record.running == nil, record.isRequested {
      shared.lastNumber += 1
      shared.request = Request(number: shared.lastNumber, rate: record.rate)
    }
    self.sharedState = Mutex(shared)
  }

  // MARK: For other services

  var scrubStatus: ScrubStatus { self.sharedState.withLock { $0.status } }
  var storesSetAside: [String] { self.sharedState.withLock { $0.setAside } }
  var healed: SectorHealer.Counts { self.healer.counts }

  func beginScrub(rate: UInt64?) -> UInt64 {
    self.sharedState.withLock { shared in
      shared.lastNumber += 1
      shared.request = Request(number: shared.lastNumber, rate: rate)
      return shared.lastNumber
    }
  }

  // MARK: Running

  func run() async {
    let record = self.progressAtStart
    var work = ScrubTaskState(record: record, nextStepTime: .now + .seconds(Self.scrubDelayAfterStart(record)))
    work.cursor = record.cursor.flatMap { ScrubCursor(encoded: Array($0)) }
    if let due = self.nextPassAfterCompleted(record) { work.nextStepTime = due }
    await Worker("verifying the store", every: .seconds(8), startsAtOnce: true).run(reportingTo: self.jobs) {
      try await self.runRound(&$0, &work)
    }
    self.writeProgress(&work)
  }

  /// The delay before the first pass, in seconds.
  private static func scrubDelayAfterStart(_ record: ScrubProgress) -> Int64 {
    if record.isRequested { return 0 }
    return .random(in: record.running == nil ? self.firstPassDelay : self.resumeDelay)
  }

  /// The time of the next pass, after a completed one. Nil if no pass has completed, or if one must be continued.
  private func nextPassAfterCompleted(_ record: ScrubProgress) -> ContinuousClock.Instant? {
    record.timeToNextPass(every: self.schedule.rest(after: record.last), now: Self.unixSeconds()).map {
      .now + max($0, .seconds(Self.firstPassDelay.lowerBound))
    }
  }

  private static func unixSeconds() -> Int64 { WallClock.nanoseconds() / 1_000_000_000 }

  /// Throws if the store refuses all calls. `StoreSupervisor` then ends the node.
  private func runRound(_ round: inout Worker.Round, _ work: inout ScrubTaskState) async throws {
    await self.repairDamage(&work)
    if let request = self.sharedState.withLock({ shared in
      defer { shared.request = nil }
      return shared.request
    }) {
      self.beginPass(&work, request.number, rate: request.rate, isRequested: true)
    }
    // Only a pass finds the omitted places again.
    if self.cluster.store.knownDamage.hasRoomForOmitted { work.nextStepTime = .now }
    let isDue = work.nextStepTime <= .now && self.mayRunPass(work)
    if isDue, work.record.running == nil {
      let number = self.sharedState.withLock { shared in
        shared.lastNumber += 1
        return shared.lastNumber
      }
      self.beginPass(&work, number, rate: nil, isRequested: false)
    }
    if isDue, work.record.running != nil {
      round.interval = .seconds(1)
      try await self.verifyNextPiece(&work)
      round.interval = .zero
      return
    }
    let due = self.mayRunPass(work) ? work.nextStepTime : nil
    // Notice when an operator deletes a store, so that the doctor stops reporting it.
    let hasStoresSetAside: Bool = !self.storesSetAside.isEmpty
    if hasStoresSetAside { _ = self.listStoresSetAside() }
    let isBusy = !work.damagedPlaces.isEmpty || hasStoresSetAside
    round.wakesEarly = { isBusy || self.hasRequestOrDamage || due.map { $0 <= .now } ?? false }
  }

  /// Whether passes run by themselves, or this one was requested.
  private func mayRunPass(_ work: ScrubTaskState) -> Bool { self.schedule.rate != 0 || work.record.isRequested }

  /// Whether a pass was requested, or damage was found.
  private var hasRequestOrDamage: Bool {
    self.sharedState.withLock { $0.request != nil } || !self.cluster.store.knownDamage.places.isEmpty
      || self.cluster.replica.firstLostEntry != nil
  }

  private func beginPass(_ work: inout ScrubTaskState, _ number: UInt64, rate: UInt64?, isRequested: Bool) {
    work.record.lastNumber = number
    work.record.running = ScrubPass(
      number: number, start: Self.unixSeconds(),
      expectedByteCount: UInt64(clamping: self.cluster.store.scrubPassByteCount))
    work.record.isRequested = isRequested
    work.record.rate = rate
    work.cursor = nil
    work.nextStepTime = .now
    // The person who requests a pass wants a result now, so retry all repairs.
    if isRequested {
      for place in work.damagedPlaces { work.failedRepairs[place]?.next = .now }
      work.nextStoreReplacementRequestTime = .now
    }
    self.logger.debug("verifying the store", metadata: ["pass": "\(number)"])
    self.writeProgress(&work)
  }

  /// Verifies the next piece, and pauses as long as the rate requires.
  private func verifyNextPiece(_ work: inout ScrubTaskState) async throws {
    let start = ContinuousClock.now
    let (store, cursor): (SectorStore, ScrubCursor?) = (self.cluster.store, work.cursor)
    let step: ScrubStep = try await withTaskCancellationHandler {
      try await store.scrubStep(after: cursor, byteCountMax: Self.stepByteCount)
    } onCancel: {
      store.interruptScrubStep()
    }
    work.cursor = step.next
    work.record.running?.verifiedByteCount += UInt64(clamping: step.byteCount)
    for place in step.damaged {
      self.logger.error("the store is damaged", metadata: ["place": "\(place)"])
    }
    work.record.running?.foundCount += UInt64(step.damaged.count)
    await self.repairUnlisted(among: step.damaged, &work)
    self.updateSharedStatus(work)
    guard step.next != nil else {
      // Repair the damage, or try once, before the pass counts as complete.
      await self.repairDamage(&work)
      return self.finishPass(&work)
    }
    if work.lastWritten + Self.progressWriteInterval < .now { self.writeProgress(&work) }
    guard let pass = work.record.running else { return }
    let rate =
      work.record.rate.map { Double($0) }
      ?? self.schedule.rate(of: pass, storeByteCount: self.cluster.store.scrubPassByteCount, now: Self.unixSeconds())
    let rest = Duration.seconds(Double(step.byteCount) / rate) - (ContinuousClock.now - start)
    if rest > .zero { try await Task.sleep(for: rest) }
  }

  private func finishPass(_ work: inout ScrubTaskState) {
    guard var pass = work.record.running else { return }
    pass.end = Self.unixSeconds()
    work.record.last = pass
    work.record.running = nil
    work.record.isRequested = false
    work.record.rate = nil
    work.nextStepTime = .now + self.schedule.rest(after: pass)
    self.writeProgress(&work)
    self.logger.info(
      "the store was verified",
      metadata: [
        "pass": "\(pass.number)", "bytes": "\(pass.verifiedByteCount)", "damaged": "\(pass.foundCount)",
        "healed": "\(pass.healedCount)",
      ])
  }

  /// Stores the progress in the file, and updates `scrubStatus`.
  private func writeProgress(_ work: inout ScrubTaskState) {
    work.record.cursor = work.cursor.map { Data($0.encoded()) }
    work.record.damage = self.cluster.store.knownDamage
    work.lastWritten = .now
    self.updateSharedStatus(work)
    // Continue after an error: other services handle a full or broken disk.
    do { try work.record.write(self.recordPath) } catch {
      self.logger.debug("the progress of verification was not written", metadata: ["error": "\(error)"])
    }
  }

  private func updateSharedStatus(_ work: ScrubTaskState) {
    let damages = work.damagedPlaces.compactMap { place in
      work.failedRepairs[place].map { UnhealedDamage(place: place, healing: $0.healing, detail: $0.detail) }
    }
    self.sharedState.withLock { shared in
      shared.status.running = work.record.running
      shared.status.lastCompleted = work.record.last
      shared.status.damages = Array(damages.prefix(ScrubStatus.damagesMax))
      shared.status.omittedCount =
        UInt64(damages.count - shared.status.damages.count) + UInt64(self.cluster.store.knownDamage.omittedCount)
    }
  }

  // MARK: Repair

  /// Repairs the known damage, except places that were tried recently.
  private func repairDamage(_ work: inout ScrubTaskState) async {
    let report = self.cluster.store.knownDamage
    var known = Set(report.places)
    let firstForgotten = self.cluster.replica.firstLostEntry
    let forgotten = firstForgotten.map { DamagePlace.logEntry($0) }
    if let forgotten { known.insert(forgotten) }
    for place in work.damagedPlaces where !known.contains(place) {
      // A read has repaired it, or nothing refers to it any more.
      work.failedRepairs[place] = nil
    }
    work.damagedPlaces.removeAll { work.failedRepairs[$0] == nil }
    let now = ContinuousClock.now
    let due = report.places.filter { place in work.failedRepairs[place].map { $0.next <= now } ?? true }
    if !due.isEmpty {
      let results = await self.healer.heal(due)
      for place in due { if let healing = results[place] { self.recordRepairResult(healing, of: place, &work) } }
    }
    if let firstForgotten, let forgotten, work.failedRepairs[forgotten] == nil {
      self.logger.error(
        """
        the disk has lost confirmed writes, or was rolled back to an earlier state: this node needs a new store; \
        check that the disk, or its virtual machine, keeps synced data
        """,
        metadata: ["first_lost_entry": "\(firstForgotten.rawValue)"])
      // The disk has also lost the entries after the first lost one, and perhaps votes. So getting this entry from
      // another member would not help.
      self.recordRepairResult(.needsNewStore, of: forgotten, &work)
    }
    self.updateSharedStatus(work)
    // Reads also find damage between passes.
    if work.lastWritten + Self.progressWriteInterval < .now, report.places != work.record.damage?.places ?? [] {
      self.writeProgress(&work)
    }
    if work.damagedPlaces.contains(where: { work.failedRepairs[$0]?.healing == .needsNewStore }),
      work.nextStoreReplacementRequestTime <= .now
    {
      await self.requestStoreReplacement(&work)
    }
  }

  /// Tries once to repair the places for which the list of known damage has no room. Lost data can fill it for good.
  private func repairUnlisted(among places: [DamagePlace], _ work: inout ScrubTaskState) async {
    let listed: [DamagePlace] = self.cluster.store.knownDamage.places
    let unlisted: [DamagePlace] = places.filter { !listed.contains($0) }
    for (place, healing) in await self.healer.heal(unlisted) where healing == .healed {
      self.cluster.store.removeOmittedDamage(count: 1)
      self.recordRepairResult(healing, of: place, &work)
    }
  }

  private func recordRepairResult(
    _ healing: SectorHealer.HealingResult, of place: DamagePlace, _ work: inout ScrubTaskState
  ) {
    guard !healing.isWhole else {
      if work.failedRepairs.removeValue(forKey: place) != nil { work.damagedPlaces.removeAll { $0 == place } }
      guard healing == .healed else { return }
      self.logger.notice("repaired damaged data", metadata: ["place": "\(place)"])
      if work.record.running != nil { work.record.running?.countHealed() } else { work.record.last?.countHealed() }
      return
    }
    let before = work.failedRepairs[place]
    if before == nil { work.damagedPlaces.append(place) }
    let pause = before.map { min($0.pause * 2, Self.repairPauseMax) } ?? Self.repairPauseMin
    work.failedRepairs[place] = RepairAttempt(
      healing: healing, detail: before?.healing == healing ? before?.detail ?? "" : "", pause: pause, next: .now + pause
    )
    if before?.healing != healing {
      self.logger.error("damage could not be repaired", metadata: ["place": "\(place)", "why": "\(healing)"])
    }
  }

  /// Restarts the process with a new store, if the cluster does not need the damaged one.
  private func requestStoreReplacement(_ work: inout ScrubTaskState) async {
    let why: String
    let isRolledBack: Bool = self.cluster.replica.firstLostEntry != nil && self.cluster.store.knownDamage.places.isEmpty
    switch await self.requestStoreRelease() {
    case .granted:
      let state: String = isRolledBack ? "was rolled back" : "is damaged"
      self.logger.error("the store \(state), but the cluster does not need it: restarting with a new store")
      self.writeProgress(&work)
      return self.end.request(isRolledBack ? .outdatedStoreReplacementGranted : .storeReplacementGranted)
    case .refused(let reason): why = reason
    }
    work.nextStoreReplacementRequestTime = .now + work.replacementPause
    work.replacementPause = min(work.replacementPause * 2, Self.repairPauseMax)
    for place in work.damagedPlaces where work.failedRepairs[place]?.healing == .needsNewStore {
      if work.failedRepairs[place]?.detail != why {
        self.logger.error(
          "the store is damaged, and cannot be replaced now", metadata: ["place": "\(place)", "why": "\(why)"])
      }
      work.failedRepairs[place]?.detail = why
    }
    self.updateSharedStatus(work)
  }

  private func listStoresSetAside() -> [String] {
    let names: [String] = self.storeLocation.setAsideStoreNames
    self.sharedState.withLock { $0.setAside = names }
    return names
  }

  private func requestStoreRelease() async -> DamagedStoreReleaseRequester.Answer {
    let kept = self.listStoresSetAside()
    guard kept.count(where: StoreLocation.countsAsDamaged) < StoreLocation.damagedStoresMax else {
      return .refused("the maximum number of damaged stores is set aside already; remove those that you do not need")
    }
    let status = self.cluster.replica.status
    guard status.membership.members.count > 1 else { return .refused("there is no other member") }
    // Only another leader can decide whether the cluster needs this store.
    await self.handover.handOver(because: .needsNewStore)
    guard !self.cluster.isLeading else { return .refused(DamagedStoreReleaseRequester.refusalText(for: .leads)) }
    guard let leader = self.cluster.members.leader, leader.path != self.cluster.memberPath else {
      return .refused("the cluster has no leader")
    }
    guard let inspection = await LeaderInspection.find(among: [leader], self.release.dialer) else {
      return .refused("the leader does not answer")
    }
    if let risk = StoreLossRisk.pendingRepair(leader: inspection.status) { return .refused(risk) }
    return await self.release.ask([inspection.leader])
  }
}
