// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import Inodes
internal import NIOPosix
internal import SectorStore
internal import Sectors
internal import Transport
internal import Trust

/// The core of the filesystem service: turns sealed sectors into directories and files.
///
/// It resolves paths, checks permissions, encrypts and decrypts, and commits changes through the sector service. It
/// caches records and contents by version; each operation begins with the current records of the sector service. The
/// caller's identity is an argument: the transport must have authenticated it.
package final class Filesystem: Sendable {
  /// The credential of this process.
  let identity: VerifiedCredential
  /// The storage of the cluster that this process belongs to.
  package let sectors: any Volume
  let role: Role
  /// The directory at which path resolution begins.
  package let home: FilesystemHome
  let volumes: VolumeTable
  let remoteLookups: RemoteLookups
  let removedUsers: RemovedUsers
  let gatewayFallback: GatewayFallback
  /// Empty when the home is the root directory.
  package let ancestors: AncestorCache
  /// The number of directory sectors that were read from a volume, because they were not cached.
  package var directorySectorCountRead: UInt64 { self.content.directorySectorCountRead }
  let names = HomeEntryCache()
  let confirmedDirectoryNames = ConfirmedDirectoryNames()
  let keysFromReadcaps: KeysFromReadcaps
  let hooks: any FilesystemHooks
  /// New inodes that are getting a name in a directory of another cluster, and known directories that other clusters
  /// serve.
  let pendingCrossClusterInodes = CrossClusterInodeTable()
  let entryCopyState: EntryCopies.State = EntryCopies.State()
  let refusedOpenFileRemovals = RefusedOpenFileRemovals()
  let savesInProgress: SavesInProgress = SavesInProgress()
  private let combiner: CommitCombiner = CommitCombiner()
  let pacing: CommitPacing
  package let overload: OverloadCounts = OverloadCounts()
  let content: FileContentIO
  let signer: RecordSigner
  let agreementKey: AgreementPrivateKey
  let inodes: InodeCache
  let numbers: InodeNumberAllocator
  let now: @Sendable () -> Int64
  let keyUsageLimit: KeyUsageLimit
  /// Directories with more names get format 2.
  let format1NameCountMax: Int
  /// Lets one directory at a time be renamed, or get a credential below it, so that these changes seldom conflict.
  let directoryMoveQueue = BatchingQueue<Never, Never>(batchCountMax: 1)

  /// How many names a directory can have before it gets format 2.
  package static let defaultFormat1NameCountMax = InjectedLimit.smallDirectoryNames.value ?? 10_000

  init(
    _ sectors: any Volume, role: Role, signatures: SignatureCache, _ identity: VerifiedCredential,
    _ keys: PrincipalKeys, _ pool: NIOThreadPool, _ home: FilesystemHome?, _ volumes: (any RemoteVolumeSource)?,
    _ neighbours: RemoteLookups, _ knownByteCountMax: Int, _ wear: KeyUsageLimit,
    _ format1NameCountMax: Int, _ hooks: any FilesystemHooks, _ now: @escaping @Sendable () -> Int64
  ) async throws(FilesystemError) {
    self.identity = identity
    self.sectors = sectors
    self.role = role
    self.pacing = CommitPacing(role.smallWrites)
    self.volumes = VolumeTable(own: sectors, others: volumes, home: home?.fileID ?? .rootDirectory)
    self.remoteLookups = neighbours
    self.removedUsers = RemovedUsers(role: role, lookups: neighbours)
    self.gatewayFallback = GatewayFallback(isServing: neighbours.isServing)
    self.ancestors = AncestorCache(home: home?.fileID ?? .rootDirectory, volumes: self.volumes)
    self.content = FileContentIO(volumes: self.volumes, workers: CryptoThreadPool(pool: pool))
    self.signer = RecordSigner(key: keys.signing, chainDigest: identity.chainDigest, cache: signatures)
    self.agreementKey = keys.agreement
    self.inodes = InodeCache(byteCountMax: knownByteCountMax)
    self.numbers = InodeNumberAllocator()
    self.now = now
    self.hooks = hooks
    self.keyUsageLimit = wear
    self.format1NameCountMax = format1NameCountMax
    if let home {
      self.home = home
      if role.stores(sectors.generation) { self.volumes.enableLeaderForwarding((home.path, home.fileID)) }
      self.keysFromReadcaps = KeysFromReadcaps(home: home.fileID, key: home.key)
      for cluster in home.ancestors { self.volumes.note(cluster.generation, serving: cluster.path, cluster.fileID) }
      return
    }
    let record: InodeRecord?
    do {
      // Read this member's own copy, so that startup does not need the other members. The copy may be stale; a newer
      // key is picked up when an operation needs it.
      record = try await sectors.possiblyStaleRecord(.rootDirectory)
      if let record { try await sectors.verify(record) }
    } catch {
      throw sectors.failure(error)
    }
    guard let record else { throw .dataLoss(.rootDirectory, .missing) }
    guard let key = Self.openReadcap(of: record, identity: identity, agreementKey: keys.agreement) else {
      throw .noKey(.rootDirectory)
    }
    self.home = .root(key: key)
    if role.stores(sectors.generation) { self.volumes.enableLeaderForwarding((.root, .rootDirectory)) }
    self.keysFromReadcaps = KeysFromReadcaps(home: .rootDirectory, key: key)
  }

  /// The directory at which path resolution begins.
  var homeDirectory: InodeState {
    self.inodes.state(self.home.fileID, type: .directory, key: self.keysFromReadcaps.homeKey(else: self.home.key))
  }

  static func openReadcap(
    of record: InodeRecord, identity: VerifiedCredential, agreementKey: AgreementPrivateKey
  ) -> FileKey? {
    let keyID = Digest32(sha256: agreementKey.publicKey.x963Representation)
    for readcap in record.attributes.part.readcaps.sorted(by: { $0.epoch > $1.epoch })
    where readcap.recipientKeyID == keyID {
      let context = ReadcapContext(
        domain: identity.domain, generation: record.fileID.generation.rawValue, inode: record.fileID.inode.rawValue,
        epoch: readcap.epoch, recipient: readcap.principal)
      if let seal = try? ReadcapCiphertext(bytes: readcap.sealedKey),
        let key = try? seal.open(with: agreementKey, context: context),
        let fileKey = key.withUnsafeBytes({ FileKey(bytes: $0, epoch: readcap.epoch) })
      {
        return fileKey
      }
    }
    return nil
  }

  // MARK: Records

  /// The newest record of an inode. Its signatures are not verified.
  func newestRecord(_ file: FileID) async throws(FilesystemError) -> InodeRecord? {
    let volume = try await self.volumes.volume(of: file)
    let record: InodeRecord?
    do { record = try await volume.record(file) } catch {
      guard try await self.volumes.isCausedByRemoval(error, of: file, in: volume) else {
        throw volume.failure(error)
      }
      ReadConfirmation.requireNewConfirmation()
      return nil
    }
    try self.finishRead(from: file.generation)
    return record
  }

  /// Call this after reading the newest records of a generation.
  func finishRead(from generation: Generation) throws(FilesystemError) {
    // Check whether this generation is retired only after reading the record: by then, this member has applied every
    // change that was acknowledged before the read.
    if generation == self.sectors.generation {
      try self.requireNotRetired()
    } else {
      ReadConfirmation.requireNewConfirmation()
    }
  }

  /// The newest version of an inode, with verified signatures; nil when the inode was removed.
  ///
  /// - Throws: `keyOutdated` when the inode's key was replaced after `state` was looked up.
  func newestVersion(_ state: InodeState) async throws(FilesystemError) -> InodeState.VerifiedVersion? {
    guard let record = try await self.newestRecord(state.fileID) else { return nil }
    return try await self.version(of: state, with: record, isVerified: false)
  }

  /// Checks the newest record of an inode against its type and key, and caches it.
  func version(of state: InodeState, with record: InodeRecord, isVerified: Bool) async throws(FilesystemError)
    -> InodeState.VerifiedVersion
  {
    let cached: InodeRecord? =
      self.role.stores(state.fileID.generation) ? nil : state.lastCachedVersion?.record
    // Another cluster may have been restored, and then uses its versions again.
    if let cached, cached.version >= record.version, cached.acceptanceDigest != record.acceptanceDigest {
      state.clearCachedVersion()
    }
    if let known = state.cachedVersion(at: record.version) {
      try self.requireCurrentKey(state, for: known.record)
      return known
    }
    if !isVerified { try await self.verify(record) }
    guard record.attributes.part.type == state.type else { throw .dataLoss(state.fileID, .record) }
    try self.requireCurrentKey(state, for: record)
    try self.requireKeyOfSameHistory(state, for: record, after: cached)
    return self.inodes.update(state, to: record)
  }

  func verify(_ record: InodeRecord) async throws(FilesystemError) {
    let volume = try await self.volumes.volume(of: record.fileID)
    do { try await volume.verify(record) } catch { throw volume.failure(error) }
  }

  /// Prevents a version from being deleted while the result is in use, if its volume can do that. The volume of another
  /// cluster cannot: later reads may throw `versionGone`.
  func pinFileIfSupported(_ file: FileID, version: Version) async throws(FilesystemError) -> any BestEffortPin {
    let volume = try await self.volumes.volume(of: file)
    do { return try await volume.pinFile(file, version: version) } catch { throw volume.failure(error) }
  }

  /// The newest version of a directory, with its entries; nil when the directory was removed.
  func newestDirectory(_ state: InodeState) async throws(FilesystemError) -> InodeState.VerifiedVersion? {
    try await self.readingNewestDirectory(state) { known throws(FilesystemError) in known }
  }

  /// Runs `read` with the newest version of a directory; nil when the directory was removed.
  ///
  /// Begins again after a conflict: the directory can change between reading its record and its sectors.
  func readingNewestDirectory<Value>(
    _ state: InodeState, _ read: (InodeState.VerifiedVersion) async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value? {
    guard state.type == .directory else { throw .notDirectory }
    return try await Retry.onConflict { () throws(FilesystemError) -> Value?? in
      guard var known = try await self.newestVersion(state) else { return .some(nil) }
      if known.directory == nil { known = try await self.readEntries(of: state, known) }
      return .some(.some(try await read(known)))
    }
  }

  /// The newest version of a directory, with its entries.
  ///
  /// - Throws: `notFound` when the directory was removed.
  func existingDirectory(_ state: InodeState) async throws(FilesystemError) -> InodeState.VerifiedVersion {
    guard let known = try await self.newestDirectory(state) else { throw .notFound }
    return known
  }

  private func readEntries(
    of state: InodeState, _ known: InodeState.VerifiedVersion
  ) async throws(FilesystemError) -> InodeState.VerifiedVersion {
    var known = known
    let part = known.record.content.part
    guard part.directoryFormat <= DirectoryTree.format else {
      throw .newerFormat(state.fileID, format: part.directoryFormat)
    }
    let kept = try await self.pinFileIfSupported(state.fileID, version: known.record.version)
    defer { withExtendedLifetime(kept) {} }
    if part.directoryFormat == DirectoryTree.format, part.size > 0 {
      known.directory = try await self.readTree(of: state, &known)
      self.inodes.remember(known, of: state)
      return known
    }
    guard part.size <= RecordLimits.format1DirectoryByteCountMax else { throw .dataLoss(state.fileID, .entries) }
    var entries = DirectoryList(sectorSize: part.sectorSize)
    var offset: UInt64 = 0
    while offset < part.size {
      let end = min(offset + UInt64(FileContentIO.chunkByteCount), part.size)
      let bytes = try await self.content.read(
        offset..<end, of: part, tree: &known.tree, key: state.key, version: known.record.version)
      for start in stride(from: 0, to: bytes.count, by: part.sectorSize) {
        do { try entries.appendSector(bytes[start..<min(start + part.sectorSize, bytes.count)]) } catch {
          throw .dataLoss(state.fileID, .entries)
        }
      }
      offset = end
    }
    known.directory = .list(entries)
    self.inodes.remember(known, of: state)
    return known
  }

  // MARK: Commits

  /// The size that a commit of a file's content should not exceed at present.
  func windowByteCount(for file: FileID) async throws(FilesystemError) -> Int {
    self.pacing.plan(for: try await self.volumes.volume(of: file)).windowByteCount
  }

  /// Refuses an upload whose remaining bytes certainly do not fit.
  func requireRoom(for request: RoomRequest, ownedBy owner: TreePath?) async throws(FilesystemError) {
    try await self.hooks.requireRoom(for: request, ownedBy: owner, in: self)
  }

  /// Changes a directory, sharing a commit with other pending requests.
  func commitDirectoryChange(
    _ directory: InodeState, _ request: DirectoryChangeRequest
  ) async throws(FilesystemError) -> DirectoryChangeResult {
    let directory = self.inodes.cachedState(directory)
    let response = await directory.changes.submit(request) { requests in
      await self.performRequests(requests, on: directory)
    }
    // Another caller's task may have made the commit.
    if case .success = response { Call.current.noteCommit() }
    do { return try response.get() } catch { throw self.convertToParentUnreachable(error, about: [directory]) }
  }

  /// Changes a directory, while no other request of this process changes it or `others`.
  func commitExclusiveDirectoryChange(
    _ directory: InodeState, together others: [InodeState], _ request: DirectoryChangeRequest
  ) async throws(FilesystemError) -> DirectoryChangeResult {
    let directory = self.inodes.cachedState(directory)
    let responses = await self.blockingChanges(of: [directory] + others) {
      await self.performRequests([request], on: directory)
    }
    do { return try responses.first?.get() ?? .performed(nil) } catch {
      throw self.convertToParentUnreachable(error, about: [directory] + others)
    }
  }

  /// Changes directories at or below a base, sharing a commit with other pending requests of that base.
  /// Users take turns, and a batch has the work of about one commit, because it blocks all of its directories.
  func commitTransaction(in base: InodeState, _ request: DirectoryChangeRequest, by user: TreePath?)
    async throws(FilesystemError) -> DirectoryChangeResult
  {
    let base: InodeState = self.inodes.cachedState(base)
    let weight: Int = 1 + request.estimatedByteCount / (8 * self.sectors.sectorSize)
    let response: DirectoryChangeResponse = await base.transactions.submit(request, of: user, weight: weight) {
      requests in
      await self.blockingChanges(of: requests.flatMap(\.openedDirectories)) {
        await self.performRequests(requests, on: base)
      }
    }
    if case .success = response { Call.current.noteCommit() }
    return try response.get()
  }

  /// Runs `work`, while no other request of this process changes the content of these files and directories.
  func blockingChanges<Value, Failure: Error>(
    of inodes: [InodeState], _ work: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    var files: Set<FileID> = []
    // Always wait in one order, to avoid deadlocks. Files come first, because `Emptying` then waits for the directory.
    let turns: [InodeState] = inodes.filter { files.insert($0.fileID).inserted }.sorted {
      ($0.type == .directory ? 1 : 0, $0.fileID) < ($1.type == .directory ? 1 : 0, $1.fileID)
    }
    return try await self.runInQueues(of: turns.map(self.inodes.cachedState)[...], work)
  }

  private func runInQueues<Value, Failure: Error>(
    of states: ArraySlice<InodeState>, _ work: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    guard let first = states.first else { return try await work() }
    return try await first.changes.runExclusively { () async throws(Failure) in
      try await self.runInQueues(of: states.dropFirst(), work)
    }
  }

  /// Performs requests on one directory in order, with as many as possible in each commit.
  private func performRequests(_ requests: [DirectoryChangeRequest], on directory: InodeState) async
    -> [DirectoryChangeResponse]
  {
    var responses: [DirectoryChangeResponse] = []
    responses.reserveCapacity(requests.count)
    while responses.count < requests.count {
      // This request may have read stale data, and its caller will retry the whole operation. Do not perform it here,
      // too.
      if requests[responses.count].call.mayBeStale {
        responses.append(.failure(.sector(.busy)))
        continue
      }
      var byteCount = 0
      let unconfirmedTerm = requests[responses.count].call.confirmation?.unconfirmedTerm
      let leaseHolder = requests[responses.count].exclusiveLeaseHolder
      let group = requests[responses.count...].prefix { request in
        byteCount += request.estimatedByteCount
        return byteCount <= SectorLimits.commitByteCountMax / 2
          && request.call.confirmation?.unconfirmedTerm == unconfirmedTerm && !request.call.mayBeStale
          && request.exclusiveLeaseHolder == leaseHolder
      }
      // A request that exceeds the limit is performed alone.
      let taken = group.isEmpty ? requests[responses.count...responses.count] : group
      responses += await Call.batch(for: taken.map(\.call), as: self.role) {
        await self.performFirstRequests(taken, on: directory)
      }
    }
    return responses
  }

  /// Performs at least the first of the requests. Its operation pays for the retries.
  private func performFirstRequests(
    _ requests: ArraySlice<DirectoryChangeRequest>, on directory: InodeState
  ) async -> [DirectoryChangeResponse] {
    let refusal: FilesystemError
    do throws(FilesystemError) {
      let attempt = try await Call.batch(charging: requests.first?.call) {
        () async throws(FilesystemError) in
        try await Retry.onConflict { () throws(FilesystemError) -> BatchResult? in
          await self.attemptBatch(requests, on: directory)
        }
      }
      switch attempt {
      case .done(let responses): return responses
      case .refused(let error): refusal = error
      }
    } catch {
      return requests.map { _ in .failure(error) }
    }
    // After `leadershipLost` and `notServing`, the commit may have been applied. A retry could mistake its result for
    // another caller's change.
    switch refusal {
    case .sector(.leadershipLost), .sector(.notServing), .sector(.notLeader):
      return requests.map { _ in .failure(refusal) }
    default: if requests.count == 1 { return [.failure(refusal)] }
    }
    // Retry the requests one by one, so that one bad request does not fail the others.
    var responses: [DirectoryChangeResponse] = []
    for index in requests.indices {
      responses += await self.performFirstRequests(requests[index...index], on: directory)
    }
    return responses
  }

  private enum BatchResult {
    /// Responses to the first requests. The remaining requests must wait for this commit.
    case done([DirectoryChangeResponse])
    /// The commit failed. Nothing was changed, except perhaps after `leadershipLost` and `notServing`.
    case refused(FilesystemError)
  }

  /// Tries to perform requests in one commit. Nil means that the caller must try again with newly read data.
  private func attemptBatch(_ requests: ArraySlice<DirectoryChangeRequest>, on directory: InodeState) async
    -> BatchResult?
  {
    enum RequestOutcome {
      case failed(FilesystemError)
      case repeated(FileID?)
      case performed(FileID?)
    }
    var edit = Edit(self, caller: .anonymous)
    edit.mayShareCommit = requests.allSatisfy(\.onlyCreates)
    if let holder = requests.first?.leaseHolder, requests.allSatisfy({ $0.leaseHolder == holder }) {
      edit.leaseHolder = holder
    }
    do throws(FilesystemError) { try await edit.openDirectory(directory) } catch {
      return error.isConflict ? nil : .done(requests.map { _ in .failure(error) })
    }
    var outcomes: [RequestOutcome] = []
    var room: RoomRequest?
    var unclaimed: Set<OperationID> = []
    loop: for request in requests {
      if outcomes.count % 8 == 7 { await LongWork.pauseIfNeeded() }
      let before = edit
      do throws(FilesystemError) {
        try request.droppable?.dropIfAbandoned()
        var admitted: IdentifiedOperation?
        if var operation = request.operation {
          switch try await self.results.standing(of: &operation, changingNamesIn: directory.fileID) {
          case .applied(let result):
            outcomes.append(.repeated(result))
            continue
          case .unclaimed: unclaimed.insert(operation.id)
          case .admitted: break
          }
          // The batch contains the same operation twice. The second one must wait for the first.
          if edit.operations.contains(where: { $0.id == operation.id }) { throw .contended }
          admitted = operation
        }
        let file = try await request.work(&edit)
        try await edit.complete(admitted, about: file)
        request.droppable?.noteProposal()
        outcomes.append(.performed(file))
        let own: RoomRequest = edit.roomRequest.take() ?? edit.defaultRoomRequest
        room = room?.shared(with: own) ?? own
      } catch {
        edit = before
        if error.isConflict {
          if outcomes.isEmpty { return nil }
          break loop
        }
        outcomes.append(.failed(error))
      }
    }
    edit.roomRequest = room
    let committed: [FileID: InodeRecord]
    do throws(FilesystemError) {
      let claiming: [Commit.Operation] = edit.operations.filter { unclaimed.contains($0.id) }
      guard try await self.results.claim(directory.fileID.generation, for: claiming),
        let records = try await self.commit(&edit)
      else { return nil }
      committed = records
    } catch {
      if outcomes.count == 1, case .failed(let own) = outcomes[0] { return .done([.failure(own)]) }
      return .refused(error)
    }
    var responses: [DirectoryChangeResponse] = []
    for outcome in outcomes {
      switch outcome {
      case .failed(let error): responses.append(.failure(error))
      case .performed(let file):
        // An inode that the commit did not change already had the requested state. Return the record that was read,
        // because the inode may have been removed since.
        if let file, let record = committed[file] ?? edit.recordIfUnchanged(asRead: file) {
          responses.append(.success(.performed(record)))
        } else {
          responses.append(await self.currentRecordResponse(file))
        }
      case .repeated(let file): responses.append(.success(.repeated(file)))
      }
    }
    return .done(responses)
  }

  private func currentRecordResponse(_ file: FileID?) async -> DirectoryChangeResponse {
    guard let file else { return .success(.performed(nil)) }
    do throws(FilesystemError) { return .success(.performed(try await self.newestRecord(file))) } catch {
      return .failure(error)
    }
  }

  /// Commits an edit. Returns nil if this changed nothing, because another change conflicted, or because an earlier
  /// attempt of the operation was already applied.
  func commit(_ edit: inout Edit) async throws(FilesystemError) -> [FileID: InodeRecord]? {
    let prepared: Edit.PreparedCommit
    do throws(FilesystemError) {
      // Do not add entries to a directory whose own name may be about to be removed.
      for record in edit.previousDirectoryRecords where try await !self.wasUnmarkedBeforeCleanup(record) { return nil }
      if edit.spansClusters { return try await self.attemptCrossClusterCommit(&edit) }
      prepared = try await edit.prepare()
    } catch {
      if error.isConflict { return nil }
      throw error
    }
    return try await self.commit(prepared, of: edit, makingRoomFor: edit)
  }

  /// Commits a step of a change, and deletes items in the trash if the step does not fit.
  ///
  /// - Parameter change: the whole change, which decides which items may go.
  func commit(
    _ prepared: Edit.PreparedCommit, of step: Edit, makingRoomFor change: Edit
  ) async throws(FilesystemError) -> [FileID: InodeRecord]? {
    try await Retry.withRoom { () async throws(FilesystemError) in
      try await self.commit(prepared, of: step)
    } makeRoom: { error async throws(FilesystemError) in
      try await self.hooks.makeRoom(for: prepared.commit, change.effectiveRoomRequest, after: error, in: self)
    }
  }

  /// Commits an edit of an inode's content, and caches the new version. Returns nil if this changed nothing.
  func commit(_ edit: inout Edit, of state: InodeState, tree: inout IntegrityTree, entries: DirectoryEntries?)
    async throws(FilesystemError) -> InodeRecord?
  {
    guard let record = try await self.commit(&edit)?[state.fileID] else { return nil }
    self.remember(record, of: state, tree: &tree, entries: entries)
    return record
  }

  /// Caches the version of an inode's content that this process has committed.
  func remember(_ record: InodeRecord, of state: InodeState, tree: inout IntegrityTree, entries: DirectoryEntries?) {
    if tree.loadedNodeCount > 64 { tree.forgetUnchangedNodes() }
    self.inodes.remember(InodeState.VerifiedVersion(record: record, tree: tree, directory: entries), of: state)
  }

  /// Commits prepared changes of one generation. Returns nil if this changed nothing, because another change
  /// conflicted, or because an earlier attempt of the operation was already applied.
  func commit(
    _ prepared: Edit.PreparedCommit, of edit: Edit
  ) async throws(FilesystemError) -> [FileID: InodeRecord]? {
    guard !prepared.commit.records.isEmpty || !prepared.commit.removals.isEmpty else { return [:] }
    for directory in prepared.directories {
      if let record = prepared.commit.records.first(where: { $0.fileID == directory.state.fileID }),
        record.content.part.keyEpoch == directory.state.key?.epoch
      {
        directory.state.setPendingContents(
          .init(content: record.content, tree: directory.tree, entries: directory.entries))
      }
    }
    defer { for directory in prepared.directories { directory.state.setPendingContents(nil) } }
    guard
      let generation = prepared.commit.records.first?.fileID.generation ?? prepared.commit.removals.first?.generation
    else { return [:] }
    let volume = try await self.volumes.volume(of: generation)
    let outcome: CommitSuccess
    do {
      if generation != self.sectors.generation {
        try await ReadConfirmation.confirm()
        for (session, owner) in edit.sessionOwners {
          try await self.volumes.registerSession(session, of: owner, in: volume)
        }
      }
      outcome = try await self.pacing.pace(prepared, in: volume) { () async throws(SectorError) in
        try await self.combiner.perform(prepared.commit, of: edit, in: volume)
      }
      Call.current.noteCommit()
    } catch {
      if case .conflict = error { return nil }
      if try await self.volumes.isCausedByRemoval(error, for: prepared.commit, in: volume) { return nil }
      // A process has this file open. Remember that, so that the retry keeps the inode.
      if case .inUse(let files) = error {
        for file in files { self.refusedOpenFileRemovals.note(file, at: self.now()) }
        return nil
      }
      if case .diskFull(let freeBytes) = error, generation == self.sectors.generation,
        self.hooks.reclaimableByteCount(in: self) > 0
      {
        throw .diskFull(freeBytes: freeBytes, trashBytes: self.hooks.reclaimableByteCount(in: self))
      }
      throw volume.failure(error)
    }
    // The operation was already applied. Read everything again to find its result.
    guard case .applied(let receipt) = outcome else { return nil }
    var records: [FileID: InodeRecord] = [:]
    for record in receipt.records { records[record.fileID] = record }
    for directory in prepared.directories {
      // If this commit replaced the directory's key, the state with the old key must not be reused.
      if let record = records[directory.state.fileID],
        record.content.part.keyEpoch == directory.state.key?.epoch
      {
        self.inodes.remember(
          InodeState.VerifiedVersion(record: record, tree: directory.tree, directory: directory.entries),
          of: directory.state)
      }
    }
    for file in prepared.commit.removals { self.inodes.forget(file) }
    self.hooks.didCommit(prepared.commit, sectorSize: volume.sectorSize, in: self)
    return records
  }

  // MARK: Operations

  /// Runs one step of a stream like an operation, unless it is part of one. The step may run twice.
  func confirmingStep<Value>(_ body: () async throws(FilesystemError) -> Value) async throws(FilesystemError) -> Value {
    ReadConfirmation.currentDeferred == nil ? try await self.role.confirmingReads(body) : try await body()
  }

  /// Opens a session for a principal, so that it can repeat operations safely. Every member accepts the session.
  func openSession(owner: TreePath) async throws(FilesystemError) -> [UInt8] {
    let volume = try await self.volumes.volume(of: self.sectors.generation)
    let session: [UInt8] = SessionOrigin.newSession(in: self.sectors.generation)
    do { try await volume.register(session: session, owner: owner) } catch { throw volume.failure(error) }
    return session
  }

  var results: OperationResults { OperationResults(filesystem: self) }

  /// Reads a directory and its files through an edit that is not committed. Begins again after a conflict.
  func reading<Value>(
    _ directory: InodeState, as caller: CallerIdentity, _ body: (inout Edit) async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    try await Retry.onConflict { () throws(FilesystemError) -> Value? in
      var edit = Edit(self, caller: caller)
      try await edit.openDirectory(directory)
      return .some(try await body(&edit))
    }
  }
}

/// The points at which features take part in a path walk or a commit.
protocol FilesystemHooks: Sendable {
  /// Refuses a file that the path walk has found, if further rules close it to the caller.
  func requireAccess(at place: ResolvedPath, for caller: CallerIdentity, in core: Filesystem)
    async throws(FilesystemError)
  /// Whether the path walk may go to an item in the trash, or to a file below one.
  func isOpenInTrash(_ place: ResolvedPath, to caller: CallerIdentity, in core: Filesystem)
    async throws(FilesystemError) -> Bool
  /// Whether the directory that the path walk has found leads to one of the caller's shares.
  func leadsToShare(_ place: ResolvedPath, of caller: CallerIdentity, in core: Filesystem)
    async throws(FilesystemError) -> Bool
  /// Replaces a compromised key before a write uses it. Returns false after a conflict.
  func replaceKey(of entry: CompromisedEntry, in core: Filesystem) async throws(FilesystemError) -> Bool
  /// Frees space for a refused commit. Returns whether to retry the commit.
  func makeRoom(for commit: Commit, _ request: RoomRequest, after error: FilesystemError, in core: Filesystem)
    async throws(FilesystemError) -> Bool
  /// Refuses an upload whose remaining bytes certainly do not fit.
  func requireRoom(for request: RoomRequest, ownedBy owner: TreePath?, in core: Filesystem)
    async throws(FilesystemError)
  /// The space that an operator could free on a full disk.
  func reclaimableByteCount(in core: Filesystem) -> UInt64
  /// Called after each applied commit.
  func didCommit(_ commit: Commit, sectorSize: Int, in core: Filesystem)
}
