// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Inodes
internal import SectorStore
internal import Trust

extension SectorCluster {
  /// A commit that may enter the log.
  struct AcceptedCommit {
    var commit: Commit
    /// The term in which the commit was validated.
    let term: UInt64
    /// Inodes whose content became shorter, so that stored blocks must be removed.
    var truncated: Set<FileID> = []
    /// The versions of removed inodes.
    var removed: [FileID: Version] = [:]
    /// The removed inodes that are files.
    var removedFiles: [FileID] = []
    /// The removed inodes that are credential files.
    var removedCredentials: Set<FileID> = []
    /// Required versions of other inodes, in addition to the commit's conditions.
    var requiredVersions: [FileID: Version] = [:]
    /// Generations whose directories the commit takes back.
    var retired: Set<Generation> = []
    /// The change in the number of inodes.
    var inodeCountChange = 0
    /// Whether the commit needs more disk space. Such commits are the first to be refused when the disk gets full.
    var isGrowing = false
    /// The paths of the commit's credential files.
    var credentialPaths: [FileID: TreePath] = [:]
    /// The acceptance digests of the records, in the order of the commit; empty until they are signed.
    var acceptanceDigests: ArraySlice<Digest32> = []
    /// The effects of the commit on data that clients may have cached.
    var cachedDataChanges: [CachedDataChange] = []
    var featureFacts: [Change.Fact] = []
    /// The changes in flight that the validation relies on.
    let pendingDependencies: PendingDependencies
  }

  enum AcceptedOrRepeated {
    case accepted(AcceptedCommit)
    /// The operation was applied before. Contains its result.
    case repeated([UInt8])
    /// An earlier commit of the batch, with this number, has the same operation.
    case same(as: Int, OperationID)
    /// A commit in flight has the same operation.
    case inFlight(PendingChange, OperationID)
  }

  /// Validates a commit once. If its inodes change meanwhile, the result is a conflict and not a retry, because only
  /// the committer can read again the state that the commit is based on.
  ///
  /// - Parameter departed: receives the processes that have left the cluster for this commit, even if it is refused.
  /// - Throws: `conflict` also if the refusal relied on a commit in flight that has failed since, because its reason
  ///   was never true.
  func validate(
    _ commit: Commit, by committer: Committer, _ view: ValidationContext, departed: inout [TreePath]
  ) async throws(SectorError) -> AcceptedOrRepeated {
    var view = view
    view.pendingDependencies = PendingDependencies()
    do throws(SectorError) {
      return try await self.commitValidationResult(of: commit, by: committer, view, &departed)
    } catch {
      guard await Self.isAnyRefused(view.pendingDependencies.pending) else { throw error }
      // Fail if this member no longer leads: then the new leader must validate the commit.
      try await self.requireLeadingTerm()
      throw Self.conflicting(commit)
    }
  }

  /// Waits until the changes have finished. Returns whether any of them was refused.
  private static func isAnyRefused(_ changes: some Collection<PendingChange>) async -> Bool {
    var isAnyRefused = false
    for change in changes {
      do throws(StoreError) { _ = try await change.waitUntilApplied() } catch { isAnyRefused = true }
    }
    return isAnyRefused
  }

  private func commitValidationResult(
    of commit: Commit, by committer: Committer, _ view: ValidationContext, _ departed: inout [TreePath]
  ) async throws(SectorError) -> AcceptedOrRepeated {
    try Self.checkLimits(commit, by: committer)
    for lock in commit.requiredLocks {
      try self.log.requireOwnGeneration(lock.fileID)
      // Tokens are easy to guess, so a client could otherwise learn which files are locked.
      guard lock.holder != nil || committer.directory != nil else { throw .permissionDenied }
    }
    var view = view
    // The present state of the inodes that the commit changes or removes.
    var presentInodes: [FileID: NewestInode] = [:]
    for record in commit.records {
      try self.log.requireOwnGeneration(record.fileID)
      let old = try await self.newestInode(record.fileID, view)
      presentInodes[record.fileID] = old
      if old.record == nil { view.created[record.fileID] = record }
    }
    for file in commit.removals {
      try self.log.requireOwnGeneration(file)
      presentInodes[file] = try await self.newestInode(file, view)
    }
    let role = try await self.committerRole(of: committer, over: commit, presentInodes, view)
    // A filesystem service of another directory must not learn whether an inode exists that it may not remove.
    let isFromElsewhere = committer.directory != nil && committer.directory != self.home.directory
    if isFromElsewhere, role == .principal,
      let hidden = commit.removals.first(where: {
        presentInodes[$0]?.record?.attributes.part.rules.owner != committer.path
      })
    {
      throw .notFound(hidden)
    }
    if commit.isForOtherCallers, role != .filesystem { throw .permissionDenied }
    if let known = try await self.repeatedResult(of: commit, by: committer, role, view) { return known }
    if isFromElsewhere, let gone = commit.removals.first(where: { presentInodes[$0]?.record == nil }) {
      throw .notFound(gone)
    }
    try self.log.requireNotFrozen()
    let policy = try await self.commitPolicy(for: commit, by: committer, role, presentInodes, view)
    try await self.checkConditions(of: commit, policy, presentInodes, view)
    for chain in commit.chains where self.chains.signer(chain.digest) == nil {
      guard let credential = try? self.verifier.verify(chain, at: self.date) else { throw .invalid(field: "chains") }
      self.chains.add(credential, chain: chain, digest: chain.digest)
    }
    var accepted = AcceptedCommit(commit: commit, term: view.term, pendingDependencies: view.pendingDependencies)
    for record in commit.records {
      let old = presentInodes[record.fileID] ?? NewestInode(record: nil, unfinished: [])
      try await self.validateRecord(record, over: old, by: committer, policy, view, &accepted)
      accepted.cachedDataChanges += commit.cachedDataChanges(from: old.record, to: record)
      accepted.featureFacts += self.hooks.facts(from: old.record, to: record)
      if record.attributes.part.type == .credential {
        accepted.featureFacts += try await KeyLineage.facts(from: old.record, to: record, in: self)
      }
    }
    for file in commit.removals {
      guard let old = presentInodes[file]?.record else {
        throw role == .filesystem ? .notFound(file) : .permissionDenied
      }
      try policy.authorizeRemoval(of: old)
      accepted.removed[file] = old.version
      accepted.cachedDataChanges += commit.cachedDataChanges(from: old, to: nil)
      accepted.featureFacts += self.hooks.facts(from: old, to: nil)
      if old.attributes.part.type == .file { accepted.removedFiles.append(file) }
      if old.attributes.part.type == .credential { accepted.removedCredentials.insert(file) }
      accepted.inodeCountChange -= 1
    }
    let grounds = try await self.requireRemainingSectorHost(after: commit, removing: accepted.removedCredentials, view)
    accepted.requiredVersions.merge(grounds) { first, _ in first }
    let ownerRule: RootOwnerRule = RootOwnerRule(cluster: self, commit: commit, view: view)
    accepted.requiredVersions.merge(try await ownerRule.check(removing: accepted.removedCredentials)) { old, _ in old }
    try await self.members.requireRemainingRelay(removing: accepted.removedCredentials)
    // Do this last, so that no process leaves for a commit that is refused. If an inode changes while the processes are
    // leaving, the commit gets a conflict when it enters the log.
    let replaced = commit.records.filter { self.members.endsMembership($0) }.map(\.fileID)
    try await self.members.removeMembers(losing: accepted.removedCredentials.union(replaced), &departed)
    return .accepted(accepted)
  }

  private static func checkLimits(_ commit: Commit, by committer: Committer) throws(SectorError) {
    let limits: [(String, Int, Int)] = [
      ("records", commit.records.count, SectorLimits.commitRecordsMax),
      ("conditions", commit.conditions.count, SectorLimits.conditionsMax(isFromFilesystem: committer.directory != nil)),
      ("removals", commit.removals.count, SectorLimits.commitRecordsMax),
      ("chains", commit.chains.count, SectorLimits.chainsMax),
      ("locks", commit.requiredLocks.count, LockLimits.requiredLocksPerCommitMax),
      ("blocks", commit.blockByteCount, commit.blockByteCountMax(isFromFilesystem: committer.directory != nil)),
    ]
    for (what, found, limit) in limits where found > limit { throw .tooLarge(what, limit: limit, found: found) }
    // A filesystem service cancels an operation by completing it without any change.
    let storesResults = commit.isForOtherCallers && !commit.operations.isEmpty
    guard !commit.records.isEmpty || !commit.removals.isEmpty || storesResults else { throw .invalid(field: "records") }
    var changed: Set<FileID> = []
    for record in commit.records where !changed.insert(record.fileID).inserted { throw .invalid(field: "records") }
    guard commit.blocks.keys.allSatisfy(changed.contains) else { throw .invalid(field: "blocks") }
    for file in commit.removals where !changed.insert(file).inserted { throw .invalid(field: "removals") }
  }

  /// The result of the operations that a commit completes; nil if they are new.
  private func repeatedResult(
    of commit: Commit, by committer: Committer, _ role: CommitPolicy.CommitterRole, _ view: ValidationContext
  ) async throws(SectorError) -> AcceptedOrRepeated? {
    for operation in commit.operations {
      guard let session = SessionID(operation.id.session) else { throw .sessionUnknown }
      if role == .filesystem, committer.directory != self.home.directory {
        try self.requireSession(session, actedForBy: committer.path)
      }
      if let number = view.operations[operation.id] { return .same(as: number, operation.id) }
      // Look at commits in flight before the store: a result enters the store before its commit stops being in flight.
      let pending = self.leaderState.withLock { $0.operations[operation.id] }
      // A filesystem service completes operations for its callers, in sessions that it has checked.
      let owner = role == .filesystem ? nil : SessionOwner(committer.path)
      if let result = try await self.operationResult(of: operation.id, in: session, ownedBy: owner) {
        return .repeated(result)
      }
      if let pending { return .inFlight(pending, operation.id) }
    }
    return nil
  }

  /// Determines whether the committer is a filesystem service at or above everything that it commits.
  private func committerRole(
    of committer: Committer, over commit: Commit, _ olds: [FileID: NewestInode], _ view: ValidationContext
  ) async throws(SectorError) -> CommitPolicy.CommitterRole {
    guard let directory = committer.directory else { return .principal }
    if directory == self.home.directory { return .filesystem }
    for record in commit.records {
      let places: [FileID]
      if let old = olds[record.fileID]?.record {
        // Check the directories that contain the inode's names, and those that gain or lose a name.
        guard try await self.hasAllNamesBelow(directory, old, view) else { return .principal }
        places = CommitPolicy.changedDirectories(old.links.part, record.links.part)
      } else {
        places = CommitPolicy.parentDirectories(of: record)
        if places.isEmpty { return .principal }
      }
      for place in places where !(try await self.isAtOrAbove(directory, [place], view)) { return .principal }
    }
    for file in commit.removals {
      guard let old = olds[file]?.record else { continue }
      guard try await self.hasAllNamesBelow(directory, old, view) else { return .principal }
    }
    return .filesystem
  }

  /// Whether an inode is the given directory, or has all its names at or below it. One name is not enough: otherwise,
  /// creating a name there would give power over another owner's inode.
  func hasAllNamesBelow(
    _ directory: FileID, _ record: InodeRecord, _ view: ValidationContext
  ) async throws(SectorError) -> Bool {
    if record.fileID == directory { return true }
    let places = CommitPolicy.parentDirectories(of: record)
    if places.isEmpty { return false }
    for place in places where !(try await self.isAtOrAbove(directory, [place], view)) { return false }
    return true
  }

  /// Creates the policy for a committer. The policy does no I/O, so everything about a principal is looked up here.
  private func commitPolicy(
    for commit: Commit, by committer: Committer, _ role: CommitPolicy.CommitterRole, _ olds: [FileID: NewestInode],
    _ view: ValidationContext
  ) async throws(SectorError) -> CommitPolicy {
    var rights = CommitPolicy.PrincipalRights()
    if role == .principal { rights = try await self.principalRights(of: committer, to: commit, olds, view) }
    return CommitPolicy(
      committer: committer.credential, role: role, home: self.home.directory, hostDirectory: committer.hostDirectory,
      sectorSize: self.sectorSize, standing: rights, directory: committer.directory)
  }

  private func checkConditions(
    of commit: Commit, _ policy: CommitPolicy, _ olds: [FileID: NewestInode], _ view: ValidationContext
  ) async throws(SectorError) {
    var before = view
    // Conditions apply to the state before the commit, without the inodes that it creates.
    before.created = [:]
    func checkVersion(_ file: FileID, _ version: Version, _ record: InodeRecord?) throws(SectorError) {
      let current = record?.version ?? .absent
      if current == version { return }
      // A condition must not reveal an inode that the committer may not see.
      guard policy.isFilesystemService || record.map(policy.maySee) == true else { throw .permissionDenied }
      throw .conflict(file, current: current)
    }
    for condition in commit.conditions {
      try self.log.requireOwnGeneration(condition.fileID)
      let record = try await self.newestInode(condition.fileID, before).record
      if let record {
        guard policy.maySee(record) else { throw .permissionDenied }
      } else if !policy.isFilesystemService, olds[condition.fileID] == nil {
        // The refusal is the same as for an inode that the committer may not see, so that it does not reveal which
        // inodes exist.
        throw .permissionDenied
      }
      try checkVersion(condition.fileID, condition.version, record)
      if let digest = condition.acceptanceDigest, record?.acceptanceDigest != digest {
        throw .conflict(condition.fileID, current: record?.version ?? .absent)
      }
    }
    for record in commit.records {
      let old = olds[record.fileID]?.record
      // An error about the new version must not reveal the present one to a committer that may not see the inode.
      if let old, !policy.maySee(old) { throw .permissionDenied }
      try checkVersion(record.fileID, Version(record.version.rawValue &- 1), old)
    }
  }

  private func validateRecord(
    _ record: InodeRecord, over old: NewestInode, by committer: Committer, _ policy: CommitPolicy,
    _ view: ValidationContext,
    _ accepted: inout AcceptedCommit
  ) async throws(SectorError) {
    // Do this first: any other refusal would tell a principal that no inode has this number.
    if old.record == nil { try self.requireAllocatedInodeNumber(ofNew: record.fileID, by: committer, policy, view) }
    let changed = try policy.validatedChanges(from: old.record, to: record)
    try policy.authorize(changed, from: old.record, to: record)
    if let generation = CommitPolicy.delegatedGeneration(from: old.record, to: record) {
      try self.hooks.validate(generation, for: committer.path, in: self)
      try self.requireNotRetired(generation)
      let ground = try await self.requireSectorHost(committer.path, in: record.fileID, view)
      accepted.requiredVersions[ground.file] = ground.version
    }
    if let generation = CommitPolicy.retiredGeneration(from: old.record, to: record) {
      accepted.retired.insert(generation)
    }
    try self.verifySignatures(changed, of: record, by: committer)
    // Stores have their own parser. An unusual encoding must not hide the size or the owner from their quotas.
    if !policy.isFilesystemService, self.log.store.hasQuotas, let bytes = try? record.serialized() {
      let (content, usage) = (record.content.part, RecordUsage(record: bytes))
      let sectorCount = record.attributes.part.type == .file ? content.sectorCount - content.knownHoleSectorCount : 1
      guard usage.byteCount == max(sectorCount, 1) * UInt64(content.sectorSize),
        usage.owner == record.attributes.part.rules.owner.bytes
      else { throw .invalidRecord(record.fileID, .malformed("body")) }
    }
    if changed.content {
      try await self.checkBlocks(accepted.commit.blocks[record.fileID], of: record, over: old, policy)
      if let content = old.record?.content.part, Self.isTruncated(content, record.content.part) {
        accepted.truncated.insert(record.fileID)
      } else if record.attributes.part.type != .directory
        || old.record.map({ $0.content.part.sectorCount < record.content.part.sectorCount }) ?? true
      {
        accepted.isGrowing = true
      }
    } else if accepted.commit.blocks[record.fileID] != nil {
      throw .invalid(field: "blocks")
    }
    if old.record == nil {
      accepted.inodeCountChange += 1
      accepted.isGrowing = true
    }
    if record.attributes.part.type == .credential {
      accepted.credentialPaths[record.fileID] = try self.checkCredential(record, over: old.record, policy)
    }
  }

  /// Throws unless a new inode's number was allocated and, for a principal that acts for itself, reserved for it.
  private func requireAllocatedInodeNumber(
    ofNew file: FileID, by committer: Committer, _ policy: CommitPolicy, _ view: ValidationContext
  ) throws(SectorError) {
    guard file.inode.rawValue < self.leaderState.withLock({ $0.nextInode }) else {
      throw .invalidRecord(file, .malformed("file_id"))
    }
    // The superblock has the same number in every generation, so its number is not allocated.
    if policy.isFilesystemService || file.inode == .superblock { return }
    guard try self.isAssigned(file.inode, to: committer.path, in: view.term) else { throw .permissionDenied }
  }

  /// Whether the old content has blocks that do not belong to the new one.
  private static func isTruncated(_ old: ContentPart, _ new: ContentPart) -> Bool {
    old.sectorCount > new.sectorCount || old.treeLevels > new.treeLevels
  }

  private func verifySignatures(
    _ changed: CommitPolicy.ChangedParts, of record: InodeRecord, by committer: Committer
  ) throws(SectorError) {
    func checkSignature<Part>(_ part: Signed<Part>) throws(SectorError) {
      // The committer must have signed the new parts.
      guard part.signerChainDigest == committer.chainDigest,
        part.signature.isValid(
          digest: part.digest, purpose: Part.purpose, key: committer.credential.verifyingKey, cache: self.signatures)
      else { throw .badSignature(record.fileID) }
    }
    if changed.content { try checkSignature(record.content) }
    if changed.attributes { try checkSignature(record.attributes) }
    if changed.links { try checkSignature(record.links) }
  }

  private func checkBlocks(
    _ blocks: Commit.Blocks?, of record: InodeRecord, over old: NewestInode, _ policy: CommitPolicy
  ) async throws(SectorError) {
    let blocks = blocks ?? Commit.Blocks()
    let new = record.content.part
    // Stores would take such a node for a lost one. Its first bytes are a nonce and a tag, which the writer chooses.
    for node in blocks.nodes.values
    where LostBlockPlaceholder.isPresent(in: node, blockSize: TreeShape.nodeByteCount) {
      throw .invalid(field: "blocks")
    }
    var sectors: [UInt64: Digest32] = [:]
    for run in blocks.runs {
      guard run.ciphertext.count == run.digests.count * self.sectorSize,
        run.start <= TreeShape.fileByteCountMax / UInt64(self.sectorSize),
        // Stores would take such a sector for a lost one.
        !LostBlockPlaceholder.isPresent(in: run.ciphertext, blockSize: self.sectorSize)
      else { throw .invalid(field: "blocks") }
      for (offset, digest) in run.digests.enumerated() {
        guard sectors.updateValue(digest, forKey: run.start + UInt64(offset)) == nil else {
          throw .invalid(field: "blocks")
        }
      }
    }
    // First read the stored nodes that are replaced, and all their ancestors.
    var stored: [TreeNodePosition: [UInt8]] = [:]
    if let content = old.record?.content.part, content.treeLevels > 0 {
      for key in CommitIntegrityCheck.storedNodesNeeded(from: content, to: new, nodes: blocks.nodes.keys) {
        stored[key] = try await self.node(key, of: old, record.fileID)
      }
    }
    do {
      try CommitIntegrityCheck.check(
        from: old.record?.content.part, to: new, sectors: sectors, nodes: blocks.nodes, storedNode: { stored[$0] })
      if policy.isFilesystemService { return }
      let holes: HoleCountCheck = HoleCountCheck(from: old.record?.content.part, to: new, nodes: blocks.nodes)
      let isDerived: Bool = try await holes.run(sectors: sectors.keys) {
        if let node = stored[$0] { node } else { try await self.node($0, of: old, record.fileID) }
      }
      if !isDerived {
        try await self.requireSectorsCounted(by: new, Set(sectors.keys), after: old.unfinished.last)
      }
    } catch {
      guard let error = error as? IntegrityError else { throw error as? SectorError ?? .internalFault("\(error)") }
      // Check whether the inode still has the version that was used for validation.
      let current = try await self.newestInode(record.fileID, ValidationContext(term: 0)).record?.version ?? .absent
      let isChangedByBatch = old.unfinished.last.map { $0.pending == nil } ?? false
      if !isChangedByBatch, current != old.record?.version ?? .absent {
        throw .conflict(record.fileID, current: current)
      }
      throw .integrity(record.fileID, error)
    }
  }

  /// Requires that a direct writer's content counts all sectors on the disk. The store frees sectors only at the end of
  /// a file, so a sector that becomes a hole in the tree must still count.
  ///
  /// - Parameter previous: the file's last commit in flight.
  /// - Throws: `IntegrityError`; `SectorError`.
  private func requireSectorsCounted(
    by content: ContentPart, _ sentSectors: Set<UInt64>, after previous: InFlightInodes.Entry?
  ) async throws {
    guard self.log.store.hasQuotas else { return }
    if let previous {
      guard let pending = previous.pending else { throw SectorError.busy }
      try await self.log.waitUntilDurable(pending)
    }
    let count: UInt64 = try await self.log.readFromDisk { store throws(StoreError) in
      try store.sectorCount(of: content.fileID.inode.rawValue, before: content.sectorCount, adding: sentSectors)
    }
    guard count + content.knownHoleSectorCount <= content.sectorCount else {
      throw IntegrityError.shapeMismatch
    }
  }

  /// A tree node as the newest commit in flight leaves it.
  private func node(_ key: TreeNodePosition, of old: NewestInode, _ file: FileID) async throws(SectorError) -> [UInt8]?
  {
    for entry in old.unfinished.reversed() {
      if let bytes = entry.nodes[key] { return bytes }
    }
    do {
      // If commits in flight have become durable meanwhile, the newest stored node is theirs.
      let range = try await self.hooks.readBlocks(
        inode: file.inode.rawValue, level: UInt8(clamping: key.level), indexes: key.index..<key.index + 1,
        version: old.unfinished.isEmpty ? old.record?.version.rawValue : nil)
      return range[key.index].map(Array.init)
    } catch {
      switch error {
      case .versionGone, .unknownInode:
        throw .conflict(file, current: try await self.log.possiblyStaleRecord(file)?.version ?? .absent)
      default: throw self.log.error(error)
      }
    }
  }
}
