// SPDX-License-Identifier: Apache-2.0

internal import GRPCProtobuf
internal import Inodes
internal import Sectors
internal import Trust

// Replaces the keys of everything below a directory, in the background. First replaces the keys, which is fast and
// protects all future writes. Then seals the old sectors with the new keys. A run needs no saved state: entries show
// which keys are compromised, and records show which former keys are still needed.
extension KeyRotation {
  /// - Returns: a message for people about files that keep their keys; empty if none do.
  func rekey(_ task: TaskRecord, _ progress: TaskProgress) async throws(FilesystemError) -> String {
    // Resolve the path only to register the clusters on the way.
    _ = try? await self.core.resolvedPath(of: task.path, for: .principal(self.core.identity.path), follow: false)
    if let holder = task.revokedPrincipal, try await self.hasValidCredential(holder) {
      // The credential still exists: it is about to be removed, or the removal has failed.
      guard self.core.now() - task.started > Self.credentialRemovalTimeout else { throw .contended }
      return ""
    }
    // A site that is cut off from the clusters above must still replace its own keys.
    let (reports, runCount): (RemovalReports, Int) = (RemovalReports(core: self.core), progress.requestedRunCount)
    var reportFailure: FilesystemError?
    do throws(FilesystemError) { try await reports.send(for: progress) } catch { reportFailure = error }
    var result: String? = progress.rekeyMemory.result
    if result == nil { result = try await self.replaceKeys(task, progress) }
    if let reportFailure {
      if progress.requestedRunCount == runCount { progress.updateRekeyMemory { $0.result = result } }
      throw reportFailure
    }
    return result ?? ""
  }

  /// Whether a principal has a valid credential for the revoked key, or any credential if that key is unknown.
  fileprivate func hasValidCredential(_ holder: TaskRecord.RevokedPrincipal) async throws(FilesystemError) -> Bool {
    guard let present = try await self.validCredentialFile(at: holder.principal)?.claims.agreementKey else {
      return false
    }
    return holder.keyID.map { $0 == Digest32(sha256: present.x963Representation) } ?? true
  }

  private func replaceKeys(_ task: TaskRecord, _ progress: TaskProgress) async throws(FilesystemError) -> String {
    var run: RekeyRun = RekeyRun(keys: self, progress: progress)
    let runCount: Int = progress.requestedRunCount
    let plan: RekeyPlan = try await RekeyPlan(progress, self.core)
    if plan.step != .walk {
      if plan.step == .skipWalk { try await self.removeOrphans(after: task) }
      if let silence = plan.silence { throw silence }
      return ""
    }
    progress.updateRekeyMemory { memory in
      memory.forgetProgress()
      memory.maySkipWalk = false
    }
    if let holder = task.revokedPrincipal {
      for _ in 0..<Self.rekeyRoundsMax {
        run.beginRound()
        progress.set(step: "withdrawing the keys of \(holder.principal)")
        try await run.revokeReadcaps(holder, from: task.file)
        if run.skippedNoChangingFile { break }
      }
      guard run.skippedNoChangingFile else { throw .contended }
    }
    let withdrawn = run.problem
    // Repeat for files that were changing during a round. The rounds share no `RetryBudget`, because a tree can have
    // any number of files, and each may need retries.
    for _ in 0..<Self.rekeyRoundsMax {
      run.beginRound()
      progress.set(step: "making new keys")
      try await run.rotateCompromisedKeys(at: task.file)
      if !run.keysOnly { progress.set(step: "sealing anew") }
      try await run.resealTree(at: task.file)
      if run.skippedNoChangingFile {
        try await self.removeOrphans(after: task)
        if progress.requestedRunCount == runCount { progress.updateRekeyMemory { $0.missed = run.missedClusters } }
        try run.throwIfUnreachable()
        let oldKeysProblem: String = run.problem
        progress.updateRekeyMemory { $0.oldKeysProblem = oldKeysProblem }
        if task.file == self.core.home.fileID, !run.keysOnly, run.problem.isEmpty, let leader = self.core.role.leader {
          // If this fails, the next removal walks again.
          try? await KeyUse.noteCompleteRekey(in: leader)
        }
        return ([withdrawn, run.problem] + run.keysNotPassedOn).filter { !$0.isEmpty }.joined(separator: "; ")
      }
    }
    throw .contended
  }

  private func removeOrphans(after task: TaskRecord) async throws(FilesystemError) {
    guard let holder = task.revokedPrincipal else { return }
    try await DeviceCredentials(keys: self).removeOrphans(of: holder.principal)
  }

  private static let rekeyRoundsMax = 4
  /// Nanoseconds after which a removal that has not happened counts as failed.
  private static let credentialRemovalTimeout: Int64 = 600_000_000_000
}

/// One run over all files of a task.
struct RekeyRun {
  let keys: KeyRotation
  var filesystem: Filesystem { self.keys.core }
  let progress: TaskProgress
  /// Whether existing sectors keep their former keys.
  var keysOnly: Bool { self.progress.record.revokedPrincipal?.keysOnly ?? false }
  /// The first problem of this round, as a message for people. Out of date while `problemCount` is 0.
  private var firstProblem = ""
  private var problemCount = 0
  /// A message for each key-isolated directory whose key an owner has lost, because the withdrawn key has no heir.
  private(set) var keysNotPassedOn: [String] = []
  /// Whether a lookup of the heir has failed. Further ones would delay the lockout.
  private var hasHeirLookupFailed: Bool = false
  /// Whether no file was skipped because it was changing.
  private(set) var skippedNoChangingFile = true
  /// The first error about a cluster that could not be reached. Stays set in later rounds.
  private var unreachableError: FilesystemError?
  /// The cluster of each such error; nil for one that has answered, but could not serve.
  private var outages: Set<Generation?> = []
  /// The small files and directories that wait for a common commit.
  private var batch: ResealBatch = ResealBatch()

  init(keys: KeyRotation, progress: TaskProgress) {
    self.keys = keys
    self.progress = progress
  }

  private static let keysNotPassedOnMax: Int = 16
  private static let keyRepairNanosecondsMax: Int64 = 60_000_000_000
  /// The deepest possible directory, because paths have a maximum length.
  private static let depthMax = TreePath.byteCountMax / 2
  /// Maximum number of entries that get new keys in one commit.
  private static let keysPerCommitMax = 64
  /// Number of bytes to seal again in one commit.
  private static let pieceByteCount = 1 << 20

  var problem: String {
    switch self.problemCount {
    case 0: ""
    case 1: self.firstProblem
    default: "\(self.firstProblem); and \(self.problemCount - 1) more"
    }
  }

  /// Begins another round, and forgets the problems of the last one.
  mutating func beginRound() {
    self.progress.resetCounts()
    self.skippedNoChangingFile = true
    self.problemCount = 0
  }

  /// The clusters that could not be reached. Empty if the run must be repeated even without them.
  var missedClusters: Set<Generation> { self.outages.contains(nil) ? [] : Set(self.outages.compactMap(\.self)) }

  /// Throws if a cluster could not be reached.
  func throwIfUnreachable() throws(FilesystemError) { if let unreachableError { throw unreachableError } }

  private mutating func note(_ error: FilesystemError, of file: FileID) throws(FilesystemError) {
    if Self.isCausedByConcurrentChange(error) {
      // The file got another key or was removed. The next round visits it again.
      self.skippedNoChangingFile = false
      return
    }
    if Task.isCancelled { throw .taskStopped }
    switch error {
    // The task was stopped. End this run.
    case .taskStopped: throw error
    // Skip unreachable files now, so that they do not delay the others.
    case _ where error.isOutage:
      self.unreachableError = self.unreachableError ?? error
      if case .sector(.unreachable(let generation)) = error {
        self.outages.insert(generation)
      } else {
        self.outages.insert(nil)
      }
      return
    case .dataLoss(_, .key) where self.mayStillBeRepaired(file):
      self.unreachableError = self.unreachableError ?? .contended
      self.outages.insert(nil)
      return
    case .sector(.dataLoss): break
    case .sector: throw error
    default: break
    }
    if self.problemCount == 0 { self.firstProblem = "\(file) keeps its old key: \(error.status.message)" }
    self.problemCount += 1
  }

  /// After a restore, a site repairs the keys in its top directory within seconds. The task waits for that once.
  private func mayStillBeRepaired(_ file: FileID) -> Bool {
    guard file.generation != self.filesystem.sectors.generation else { return false }
    let now: Int64 = self.filesystem.now()
    let end: Int64 = self.progress.rekeyMemory.endOfKeyRepairs ?? now + Self.keyRepairNanosecondsMax
    self.progress.updateRekeyMemory { $0.endOfKeyRepairs = end }
    return now < end
  }

  /// Whether the error came from a concurrent change, so that a retry can succeed.
  private static func isCausedByConcurrentChange(_ error: FilesystemError) -> Bool {
    if case .keyOutdated = error { return true }
    return error.isConflict
  }

  // MARK: Visiting

  /// Calls `visit` for an inode and everything below it, directories before their contents. Visits an inode once for
  /// each of its names.
  private mutating func visitTree(
    from file: FileID, _ visit: (inout RekeyRun, InodeState) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) {
    guard let start = try await self.locate(file) else { return }
    try await self.visitTree(file, start, depth: 0, visit)
  }

  /// An inode with its newest key; nil when it was removed.
  private func locate(_ file: FileID) async throws(FilesystemError) -> InodeState? {
    try await self.filesystem.retryingOutdatedKeys { () throws(FilesystemError) in
      guard let state = try await self.filesystem.locateInode(file)?.state else { return nil }
      _ = try await self.filesystem.newestVersion(state)
      return state
    }
  }

  private mutating func visitTree(
    _ file: FileID, _ state: InodeState, depth: Int,
    _ visit: (inout RekeyRun, InodeState) async throws(FilesystemError) -> Void
  ) async throws(FilesystemError) {
    try await self.progress.throttle(bytes: 0)
    do throws(FilesystemError) {
      try await self.keys.rememberServingCluster(of: state)
      try await visit(&self, state)
    } catch {
      try self.note(error, of: file)
    }
    guard state.type == .directory, depth < Self.depthMax else { return }
    // `visit` may have replaced the key.
    let present: InodeState
    do throws(FilesystemError) {
      let epoch = try await self.filesystem.newestRecord(file)?.content.part.keyEpoch
      guard let found = depth == 0 || epoch != state.key?.epoch ? try await self.locate(file) : state else { return }
      present = found
    } catch {
      try self.note(error, of: file)
      return
    }
    var scan = DirectoryScan(present)
    while let entries = try await self.nextEntries(of: &scan) {
      for entry in entries where entry.type != .credential {
        let child: InodeState
        do throws(FilesystemError) {
          child = try await self.filesystem.state(of: entry)
          if entry.fileID.generation != file.generation {
            try await EntryCopies(core: self.filesystem).repairKey(of: entry.fileID, unless: child.key)
          }
        } catch {
          try self.note(error, of: entry.fileID)
          continue
        }
        // Skip a cut-off directory that this process cannot open. The keys above do not open it either, and a site
        // withdraws the keys in it by itself (``SiteKeyWatch``).
        if child.key == nil { continue }
        try await self.visitTree(entry.fileID, child, depth: depth + 1, visit)
      }
    }
  }

  /// The next entries of a directory; nil at the end, when it was removed, and after an error, which is recorded.
  private mutating func nextEntries(of scan: inout DirectoryScan) async throws(FilesystemError) -> [DirectoryEntry]? {
    do throws(FilesystemError) { return try await self.filesystem.nextPage(of: &scan)?.entries } catch {
      try self.note(error, of: scan.directory.fileID)
      return nil
    }
  }

  // MARK: Keys

  /// Replaces the compromised keys of an inode and of everything below it.
  mutating func rotateCompromisedKeys(at file: FileID) async throws(FilesystemError) {
    let located = try await self.filesystem.retryingOutdatedKeys { () throws(FilesystemError) in
      try await self.filesystem.locateInode(file)
    }
    if let start = located, let directory = start.directory, let entry = start.entry {
      try await self.keys.rememberServingCluster(of: directory)
      try await self.keys.rotateKey(CompromisedEntry(directory: directory, name: entry.name))
    }
    try await self.visitTree(from: file) { run, state throws(FilesystemError) in
      guard let record = try await run.filesystem.newestRecord(state.fileID) else { return }
      run.progress.addTotal(inodes: 1, bytes: record.content.part.sectorCount * UInt64(record.content.part.sectorSize))
      if state.type == .directory { try await run.rotateCompromisedKeys(in: state) }
    }
  }

  private mutating func rotateCompromisedKeys(in directory: InodeState) async throws(FilesystemError) {
    var scan = DirectoryScan(directory)
    while let page = try await self.filesystem.nextPage(of: &scan) {
      try await self.rotateCompromisedKeys(of: page.entries, in: directory, page.known)
    }
  }

  private mutating func rotateCompromisedKeys(
    of entries: [DirectoryEntry], in directory: InodeState, _ known: InodeState.VerifiedVersion
  ) async throws(FilesystemError) {
    let epoch = known.record.content.part.keyEpoch
    let compromised = entries.filter { $0.isCompromised(in: epoch) }
    let own = compromised.filter { $0.fileID.generation == directory.fileID.generation }
    var start = 0
    while start < own.count {
      let batchCount = max(1, min(Self.keysPerCommitMax, Self.pieceByteCount / known.record.content.part.sectorSize))
      let batch = own[start..<min(start + batchCount, own.count)]
      try await self.progress.throttle(bytes: batch.count * 4_096)
      var replacedCount = 0
      do throws(FilesystemError) {
        replacedCount = try await self.keys.rotateCompromisedKeys(batch.map(\.name), in: directory)
      } catch {
        // With names in many directories, the files may need more sectors than one commit can have.
        guard case .sector(.tooLarge) = error else { throw error }
      }
      if replacedCount < batch.count {
        for entry in batch { try await self.rotateKeyRecordingErrors(of: entry, in: directory) }
      }
      start += batch.count
    }
    for entry in compromised where entry.fileID.generation != directory.fileID.generation {
      try await self.progress.throttle(bytes: 4_096)
      try await self.rotateKeyRecordingErrors(of: entry, in: directory)
    }
  }

  /// Replaces one key. Throws errors that end the run, such as a full disk. Records other errors, so that the run
  /// continues with the next key.
  private mutating func rotateKeyRecordingErrors(
    of entry: DirectoryEntry, in directory: InodeState
  ) async throws(FilesystemError) {
    do throws(FilesystemError) {
      try await self.keys.rotateKey(CompromisedEntry(directory: directory, name: entry.name))
    } catch {
      // A restored site lacks the files of later names, so their keys open nothing.
      if error == .dataLoss(entry.fileID, .missing), entry.fileID.generation != directory.fileID.generation { return }
      try self.note(error, of: entry.fileID)
    }
  }

  // MARK: Readcaps

  /// Removes a principal's readcaps from everything below an inode.
  mutating func revokeReadcaps(_ holder: TaskRecord.RevokedPrincipal, from file: FileID) async throws(FilesystemError) {
    try await self.visitTree(from: file) { run, state throws(FilesystemError) in
      guard let record = try await run.filesystem.newestRecord(state.fileID),
        record.attributes.part.readcaps.contains(where: holder.has)
      else { return }
      // The principal may have been added again with the same keys since this run began, and have a new readcap.
      if holder.keyID != nil, try await run.keys.hasValidCredential(holder) { return }
      let heir: AgreementPublicKey? = await run.heir(of: holder)
      do throws(FilesystemError) { try await run.keys.revokeReadcaps(holder, from: state.fileID, heir: heir) } catch {
        // The parent cluster replaces the home's key, when it is told of the removal, or has made it.
        guard case .redirected = error, state.fileID == run.filesystem.home.fileID,
          run.filesystem.home.path.isAncestor(of: holder.principal) || heir != nil
            || !record.attributes.part.isCutOff
        else { throw error }
      }
      if record.attributes.part.isCutOff { try await run.noteIfNotPassedOn(holder, at: state.fileID) }
    }
  }

  /// Asks for each file, because the heir can be replaced or removed during a long run.
  private mutating func heir(of holder: TaskRecord.RevokedPrincipal) async -> AgreementPublicKey? {
    if self.hasHeirLookupFailed { return self.progress.rekeyMemory.heir }
    do {
      let heir: AgreementPublicKey? = try await KeyInheritance(core: self.filesystem).heir(of: holder)
      self.progress.updateRekeyMemory { $0.heir = heir }
    } catch {
      self.hasHeirLookupFailed = true
    }
    return self.progress.rekeyMemory.heir
  }

  private mutating func noteIfNotPassedOn(_ holder: TaskRecord.RevokedPrincipal, at directory: FileID)
    async throws(FilesystemError)
  {
    guard self.keysNotPassedOn.count < Self.keysNotPassedOnMax,
      await KeyInheritance(core: self.filesystem).expectsHeir(holder),
      let record = try await self.filesystem.newestRecord(directory),
      !record.attributes.part.readcaps.contains(where: { $0.principal == holder.principal }),
      let path = try await self.keys.absolutePath(of: directory)
    else { return }
    self.keysNotPassedOn.append(
      "the key of \(path) was not passed on to new keys of \(holder.principal); use 'btrpc grant --key' there")
  }

  // MARK: Sectors

  /// Seals all sectors below an inode with the newest keys, unless all key changes were keys-only.
  mutating func resealTree(at file: FileID) async throws(FilesystemError) {
    try await self.visitTree(from: file) { run, state throws(FilesystemError) in try await run.reseal(state) }
    try await self.resealBatch()
  }

  private mutating func reseal(_ state: InodeState) async throws(FilesystemError) {
    guard let record = try await self.filesystem.newestRecord(state.fileID) else { return }
    let content = record.content.part
    let byteCount = content.sectorCount * UInt64(content.sectorSize)
    let keepsData: Bool = self.keysOnly || content.earlierKeys.count <= content.keysOnlyRotations
    // A record has room for a limited number of former keys, and the next key change must not fail.
    let keptKeysMax = keepsData ? RecordLimits.earlierKeysMax / 2 : 0
    if content.earlierKeys.count > keptKeysMax {
      let byteCountMax: Int = try await self.commitByteCountMax(for: state.fileID)
      if byteCount <= byteCountMax {
        let item: ResealBatch.Item = ResealBatch.Item(state: state, byteCount: Int(byteCount))
        if !self.batch.hasRoom(for: item, byteCountMax: byteCountMax) { try await self.resealBatch() }
        return self.batch.items.append(item)
      }
      try await self.resealSectors(of: state)
    }
    self.progress.addCompleted(inodes: 1, bytes: byteCount)
  }

  private mutating func resealBatch() async throws(FilesystemError) {
    let items: [ResealBatch.Item] = exchange(&self.batch.items, with: [])
    try await self.progress.throttle(bytes: await self.keys.attemptReseal(of: items))
    for item in items {
      do throws(FilesystemError) {
        // This commits only what the common commit has left, and finds each file's own error.
        try await self.resealSectors(of: item.state)
        self.progress.addCompleted(inodes: 1, bytes: UInt64(item.byteCount))
      } catch {
        try self.note(error, of: item.state.fileID)
      }
    }
  }

  private func commitByteCountMax(for file: FileID) async throws(FilesystemError) -> Int {
    min(Self.pieceByteCount, try await self.filesystem.windowByteCount(for: file))
  }

  private func resealSectors(of state: InodeState) async throws(FilesystemError) {
    var index: UInt64 = 0
    while true {
      let byteCountMax: Int = try await self.commitByteCountMax(for: state.fileID)
      switch try await self.keys.resealPiece(of: state, from: index, byteCountMax: byteCountMax) {
      case .nothing(let next): index = next
      case .piece(let next, let byteCount):
        index = next
        try await self.progress.throttle(bytes: byteCount)
      case .end: return
      }
      try await self.progress.throttle(bytes: 0)
    }
  }
}

extension KeyRotation {
  /// Remembers which cluster serves a directory, so that this process can reach the files in it. Does nothing if the
  /// directory has no cluster of its own.
  func rememberServingCluster(of state: InodeState) async throws(FilesystemError) {
    guard state.type == .directory,
      let generation = try await self.core.newestRecord(state.fileID)?.attributes.part.servedByGeneration,
      generation != self.core.sectors.generation, state.fileID != self.core.home.fileID,
      let path = try await self.absolutePath(of: state.fileID)
    else { return }
    self.core.volumes.note(generation, serving: path, state.fileID)
  }

  /// The path of a file or directory; nil when it was removed, or is not at or below this process's home.
  func absolutePath(of directory: FileID) async throws(FilesystemError) -> TreePath? {
    var names: [PathComponent] = []
    var next = directory
    while next != self.core.home.fileID {
      guard names.count <= TreePath.byteCountMax / 2, let located = try await self.core.locateInode(next),
        let entry = located.entry, let parent = located.directory
      else { return nil }
      names.append(entry.name)
      next = parent.fileID
    }
    do { return try TreePath(self.core.home.path.components + names.reversed()) } catch { throw .invalidPath(error) }
  }
}
