// SPDX-License-Identifier: Apache-2.0

internal import Actors
internal import Inodes
internal import Sectors
internal import Support
internal import Trust

extension OpenFiles {
  /// A maintenance job that is due.
  private enum MaintenanceJob: Sendable {
    case close([Entry])
    case keepLocks(Generation, [OpenFile])
    case keepOpen(Generation, [OpenFile])
    case checkShares(Generation, [OpenFile])
    case checkOwners(String, [OpenFile])
    case checkCredentials([OpenFile])
  }

  /// The most credentials to check at the same time.
  private static let concurrentCredentialChecksMax = 64

  /// Renews locks and openings, checks owners and credentials, and closes abandoned files, until the task is cancelled.
  package func run() async {
    await withDiscardingTaskGroup { group in
      let worker: Worker = Worker("maintaining open files", every: .seconds(8), startsAtOnce: true) {
        self.state.withLock { !$0.isIdle }
      }
      await worker.run { _ in
        for duty in self.takeDueJobs(at: self.now()) { group.addTask { await self.perform(duty) } }
      }
    }
  }

  /// Runs the maintenance jobs that are due now, and returns when they are complete.
  func runDueMaintenance() async {
    await withDiscardingTaskGroup { group in
      for duty in self.takeDueJobs(at: self.now()) { group.addTask { await self.perform(duty) } }
    }
  }

  private func takeDueJobs(at now: Instant) -> [MaintenanceJob] {
    self.state.withLock { state in
      var duties: [MaintenanceJob] = []
      var ended: [Entry] = []
      var subjects: [MaintenanceSubject: [OpenFile]] = [:]
      for (number, entry) in state.entries where !entry.isClosing {
        guard entry.file.isOpen(at: now) else {
          state.entries[number]?.isClosing = true
          ended.append(entry)
          continue
        }
        if entry.file.renewableLocks(at: now) != nil {
          subjects[.locks(entry.file.fileID.generation), default: []].append(entry.file)
        }
        subjects[.files(entry.file.fileID.generation), default: []].append(entry.file)
        subjects[.shares(entry.file.fileID.generation), default: []].append(entry.file)
        if let owner = entry.file.owner { subjects[.owners(owner.processPath), default: []].append(entry.file) }
        if entry.file.credential != nil { subjects[.credentials, default: []].append(entry.file) }
      }
      if !ended.isEmpty { duties.append(.close(ended)) }
      // Forget jobs that have no open files any more.
      state.maintenanceSchedules = state.maintenanceSchedules.filter {
        if case .underWay = $0.value { true } else { subjects[$0.key] != nil }
      }
      for (subject, files) in subjects {
        switch state.maintenanceSchedules[subject] {
        case .underWay: continue
        case .due(let due) where due > now: continue
        case .due, nil: state.maintenanceSchedules[subject] = .underWay
        }
        switch subject {
        case .locks(let generation): duties.append(.keepLocks(generation, files))
        case .files(let generation): duties.append(.keepOpen(generation, files))
        case .shares(let generation): duties.append(.checkShares(generation, files))
        case .owners(let process): duties.append(.checkOwners(process, files))
        case .credentials: duties.append(.checkCredentials(files))
        }
      }
      return duties
    }
  }

  private func perform(_ job: MaintenanceJob) async {
    let (subject, began): (MaintenanceSubject, Instant)
    switch job {
    case .close(let entries): return await self.close(entries)
    case .keepLocks(let generation, let files):
      (subject, began) = (.locks(generation), self.now())
      await self.keepLocks(of: files, in: generation)
    case .keepOpen(let generation, let files):
      (subject, began) = (.files(generation), self.now())
      await self.keepOpen(files, in: generation)
    case .checkShares(let generation, let files):
      (subject, began) = (.shares(generation), self.now())
      await Call.worker {
        await ShareReview.restrict(files, in: self.filesystem)
      }
    case .checkOwners(let process, let files):
      (subject, began) = (.owners(process), self.now())
      await self.checkOwners(of: files, at: process)
    case .checkCredentials(let files):
      (subject, began) = (.credentials, self.now())
      await self.closeIfPrincipalRemoved(files)
    }
    self.state.withLock { $0.maintenanceSchedules[subject] = .due(began + OpenFileLimits.maintenanceInterval) }
  }

  /// Closes the files of removed principals.
  private func closeIfPrincipalRemoved(_ files: [OpenFile]) async {
    let removed = await self.removedCredentials(of: files)
    for file in files {
      if let key = file.credential?.keyID, removed.contains(key) { file.close(.revoked) }
    }
  }

  /// Checks the credentials of the principals that have opened these files. Returns the key ids of removed credentials.
  private func removedCredentials(of files: [OpenFile]) async -> Set<Digest32> {
    var credentials: [Digest32: VerifiedCredential] = [:]
    for file in files {
      if let credential = file.credential { credentials[credential.keyID] = credential }
    }
    let isRemoved = self.isCredentialRemoved
    return await withTaskGroup(of: Digest32?.self) { group in
      var removed: Set<Digest32> = []
      for (index, (key, credential)) in credentials.enumerated() {
        if index >= Self.concurrentCredentialChecksMax, let key = await group.next() ?? nil { removed.insert(key) }
        group.addTask { await isRemoved(credential) ? key : nil }
      }
      for await key in group { if let key { removed.insert(key) } }
      return removed
    }
  }

  private func keepLocks(of files: [OpenFile], in generation: Generation) async {
    guard let volume = await self.leaderForwardingVolume(of: generation) else { return }
    for start in stride(from: 0, to: files.count, by: LockLimits.renewedHoldersMax) {
      let asked = self.now()
      var kept: [LockHolder: (file: OpenFile, keeping: OpenFile.RenewableLocks)] = [:]
      for file in files[start..<min(start + LockLimits.renewedHoldersMax, files.count)] {
        if let keeping = file.renewableLocks(at: asked) { kept[keeping.holder] = (file, keeping) }
      }
      guard let lost = await Self.renewLocksReturningLost(Array(kept.keys), in: volume) else { continue }
      for holder in lost {
        if let (file, keeping) = kept.removeValue(forKey: holder) { file.recordLockLoss(keeping) }
      }
      for (file, keeping) in kept.values { file.recordLockRenewal(keeping, askedAt: asked) }
    }
    for file in files where !file.unconfirmedLocks.isEmpty {
      let entry = self.state.withLock { $0.entries.values.first { $0.file === file } }
      entry?.actor.tell(.releaseUnconfirmedLocks)
    }
  }

  private func leaderForwardingVolume(of generation: Generation) async -> (any Volume)? {
    try? await self.filesystem.volumes.volume(of: generation, forwardsCommits: true)
  }

  /// Tells the cluster that files are still open, and updates their keys. A new key cannot be found any more after a
  /// file has lost its names.
  func keepOpen(_ files: [OpenFile], in generation: Generation) async {
    guard let volume = await self.leaderForwardingVolume(of: generation) else { return }
    for start in stride(from: 0, to: files.count, by: LockLimits.renewedHoldersMax) {
      let opened = files[start..<min(start + LockLimits.renewedHoldersMax, files.count)].map(\.opening)
      await Self.withRenewalTimeout { try? await volume.keepOpen(opened, closed: []) }
    }
    guard let member = self.filesystem.role.replica(of: generation) else { return }
    for file in files {
      guard let record = try? await member.possiblyStaleRecord(file.fileID) else { continue }
      // A caller that has lost all permissions must not block others with its locks.
      if file.renewableLocks(at: self.now()) != nil, file.callerLostAllAccess(by: record.attributes.part.rules) {
        file.close(.revoked)
        continue
      }
      if record.content.part.keyEpoch != file.inode.key?.epoch { _ = try? await self.parts.handles.newestVersion(file) }
    }
  }

  /// Nil after a timeout. The caller should try again.
  private static func renewLocksReturningLost(_ holders: [LockHolder], in volume: any Volume) async -> [LockHolder]? {
    await self.withRenewalTimeout { try? await volume.renewLocksReturningLost(of: holders) }
  }

  private static func withRenewalTimeout<Value: Sendable>(_ body: @escaping @Sendable () async -> Value?) async
    -> Value?
  {
    try? await withTimeout(OpenFileLimits.lockRenewalTimeout) { await body() }
  }

  private func checkOwners(of files: [OpenFile], at process: String) async {
    let asked = self.now()
    let owners = Set(files.compactMap(\.owner))
    let ended: Set<ActorAddress>
    if process == self.runtime.processPath {
      ended = owners.filter { self.runtime.actor(at: $0) == nil }
    } else {
      guard let path = try? TreePath(parsing: process), let found = await self.findEndedActors(path, Array(owners))
      else {
        return
      }
      ended = found
    }
    for file in files {
      guard let owner = file.owner else { continue }
      if ended.contains(owner) { file.close(.revoked) } else { file.renewLease(at: asked, now: self.now()) }
    }
  }
}
