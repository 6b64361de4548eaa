// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Replication
internal import SectorStore
internal import Trust

extension SectorCluster {
  struct CommitAwaitingResult {
    /// The term in which the commit entered the log.
    let term: UInt64
    let number: UInt64
    let commit: Commit
    let change: ProposedChange
    let pending: PendingChange
  }

  /// The parts of a change that are needed once its result is known.
  struct ProposedChange {
    var chains: [Digest32] = []
    var inodeCountChange = 0
    var credentialPaths: [FileID: TreePath] = [:]
    /// The bytes of the records, in the order of the commit.
    var recordBytes: [[UInt8]] = []
    /// The acceptance digests of the records, in the order of the commit.
    var acceptanceDigests: ArraySlice<Digest32> = []
  }

  enum ProposedCommit {
    case waiting(CommitAwaitingResult)
    case repeated([UInt8])
    case same(as: Int, OperationID)
    case inFlight(PendingChange, OperationID)
    case failed(SectorError)
    /// The commit conflicts with another change, or relied on a change that has failed. If its operation was already
    /// applied, the stored result is the answer.
    case conflicting(Commit, SectorError)
  }

  /// Signs all accepted commits with one signature, and writes them to the log.
  func signAndPropose(
    _ staged: [Result<AcceptedOrRepeated, SectorError>], of commits: [Commit], by committer: Committer
  ) -> [ProposedCommit] {
    var digests: [Digest32] = []
    for case .success(.accepted(let accepted)) in staged { digests += accepted.commit.records.map(\.acceptanceDigest) }
    var acceptances: [Acceptance] = []
    do throws(SectorError) {
      let time = self.now()
      acceptances = try self.sign(digests, purpose: .acceptance).map {
        Acceptance(signature: $0, signer: self.signer, accepted: time)
      }
    } catch {
      return staged.map { _ in .failed(error) }
    }
    var next = 0
    var proposals: [ProposedCommit] = []
    proposals.reserveCapacity(staged.count)
    for (commit, result) in zip(commits, staged) {
      switch result {
      case .failure(let error):
        if case .conflict = error {
          proposals.append(.conflicting(commit, error))
        } else {
          proposals.append(.failed(error))
        }
      case .success(.repeated(let answer)): proposals.append(.repeated(answer))
      case .success(.same(let number, let id)): proposals.append(.same(as: number, id))
      case .success(.inFlight(let pending, let operation)): proposals.append(.inFlight(pending, operation))
      case .success(.accepted(var accepted)):
        accepted.acceptanceDigests = digests[next..<next + accepted.commit.records.count]
        for index in accepted.commit.records.indices {
          accepted.commit.records[index].acceptance = acceptances[next]
          next += 1
        }
        proposals.append(self.propose(accepted, after: proposals, by: committer))
      }
    }
    return proposals
  }

  /// - Parameter others: the results of the earlier commits of the batch.
  private func propose(_ accepted: AcceptedCommit, after others: [ProposedCommit], by committer: Committer)
    -> ProposedCommit
  {
    for entry in accepted.pendingDependencies.entries.values where entry.pending == nil {
      guard case .waiting = others[Int(entry.commit)] else {
        return .conflicting(accepted.commit, Self.conflicting(accepted.commit))
      }
    }
    do throws(SectorError) { return try self.propose(accepted, others, by: committer) } catch {
      if case .conflict = error { return .conflicting(accepted.commit, error) }
      return .failed(error)
    }
  }

  /// The error for a commit whose inodes have changed since it was validated. The present version is not known yet.
  static func conflicting(_ commit: Commit) -> SectorError {
    if let record = commit.records.first {
      .conflict(record.fileID, current: Version(record.version.rawValue &- 1))
    } else {
      commit.removals.first.map { .conflict($0, current: .absent) } ?? .busy
    }
  }

  private func propose(
    _ accepted: AcceptedCommit, _ others: [ProposedCommit], by committer: Committer
  ) throws(SectorError) -> ProposedCommit {
    let commit = accepted.commit
    var (change, proposedChange) = try self.makeChange(for: accepted, by: committer)
    let digests = proposedChange.recordBytes.map { Digest(Digest32(sha256: $0).bytes) }
    // Use a single lock, so that later commits see this one in the order of the log.
    let result = self.leaderState.withLock { state -> Result<(UInt64, PendingChange)?, SectorError> in
      // Refuse a commit that was validated in an earlier term of this leader.
      guard state.term == accepted.term else { return .failure(.leadershipLost) }
      // The same operation was validated concurrently. Only one of the two may enter the log.
      if commit.operations.contains(where: { state.operations[$0.id] != nil }) { return .success(nil) }
      // Refuse the commit if another one has changed its inodes since validation. Otherwise, it would fail later, with
      // all commits that build on it.
      for file in commit.records.map(\.fileID) + commit.removals
      where accepted.pendingDependencies.entries[file.inode] == nil && !state.inFlight[file.inode].isEmpty {
        return .failure(Self.conflicting(commit))
      }
      for (inode, entry) in accepted.pendingDependencies.entries {
        guard let basis = Self.dependencyCondition(entry, of: inode, others, state), change.addCondition(basis) else {
          return .failure(Self.conflicting(commit))
        }
      }
      for (file, path) in accepted.credentialPaths {
        if let other = state.credentialPaths[path], other != file {
          return .failure(.invalidRecord(file, .contradiction("credential")))
        }
        // Check the credential again: another one may have been added and removed at its path since validation.
        if let refusal = self.credentialRefusal(of: file, at: path, in: commit) { return .failure(refusal) }
      }
      guard state.freeze.state == .open else { return .failure(.frozen(self.generation)) }
      if let error = self.hooks.refusal(of: commit, removing: accepted.removedFiles, in: self.log) {
        return .failure(error)
      }
      state.retired.formUnion(accepted.retired)
      if accepted.inodeCountChange != 0 {
        let count = UInt64(clamping: Int64(clamping: state.inodeCount) + Int64(accepted.inodeCountChange))
        change.facts.append(Change.Fact(ClusterLog.inodeCountFactKey, number: count))
      }
      let pending: PendingChange
      do throws(StoreError) { pending = try self.replica.propose(change, term: accepted.term) } catch {
        if error == .invalidChange(.entryTooLong) { return .failure(self.recordsTooLargeError(commit)) }
        return .failure(self.log.error(error))
      }
      state.lastCommitNumber += 1
      state.inodeCount = UInt64(clamping: Int64(clamping: state.inodeCount) + Int64(accepted.inodeCountChange))
      for (file, path) in accepted.credentialPaths { state.credentialPaths[path] = file }
      for operation in commit.operations { state.operations[operation.id] = pending }
      for (record, digest) in zip(commit.records, digests) {
        let nodes = commit.blocks[record.fileID]?.nodes ?? [:]
        state.inFlight.add(
          .init(commit: state.lastCommitNumber, record: record, nodes: nodes, digest: digest, pending: pending),
          to: record.fileID.inode)
      }
      for file in commit.removals {
        state.inFlight.add(
          .init(commit: state.lastCommitNumber, record: nil, nodes: [:], digest: nil, pending: pending), to: file.inode)
      }
      return .success((state.lastCommitNumber, pending))
    }
    guard let (number, pending) = try result.get() else {
      for operation in commit.operations {
        if let pending = self.leaderState.withLock({ $0.operations[operation.id] }) {
          return .inFlight(pending, operation.id)
        }
      }
      // Another commit with the same operation has ended meanwhile. If it succeeded, its result is in the store.
      return .conflicting(commit, Self.conflicting(commit))
    }
    proposedChange.acceptanceDigests = accepted.acceptanceDigests
    proposedChange.inodeCountChange = accepted.inodeCountChange
    proposedChange.credentialPaths = accepted.credentialPaths
    // The log has the sectors. Keep only the parts that are needed when the commit finishes.
    var rest = commit
    rest.blocks = [:]
    return .waiting(
      CommitAwaitingResult(term: accepted.term, number: number, commit: rest, change: proposedChange, pending: pending))
  }

  /// The condition that an inode is still as this commit in flight leaves it; nil if another commit has changed it
  /// since.
  private static func dependencyCondition(
    _ entry: InFlightInodes.Entry, of inode: InodeNumber, _ others: [ProposedCommit], _ state: LeaderState.Contents
  ) -> Change.Condition? {
    let newest = state.inFlight[inode].last
    if let pending = entry.pending {
      // Without a newer entry, the commit has finished, and its result is in the store.
      if let newest, newest.pending !== pending { return nil }
      return .init(inode: inode.rawValue, version: entry.record?.version.rawValue, digest: entry.digest)
    }
    // The entry is from an earlier commit of this batch. Its record was signed only after this commit was validated, so
    // take the digest from the newest entry.
    guard case .waiting(let other) = others[Int(entry.commit)], let newest, newest.pending === other.pending else {
      return nil
    }
    return .init(inode: inode.rawValue, version: newest.record?.version.rawValue, digest: newest.digest)
  }

  /// The error for a commit whose records together are too large for one log entry, although each is within its own
  /// limit.
  private func recordsTooLargeError(_ commit: Commit) -> SectorError {
    let found = commit.records.reduce(0) { $0 + ((try? $1.serialized().count) ?? 0) }
    return .tooLarge("record bytes", limit: self.store.configuration.logSegmentBytes / 4, found: found)
  }

  private func makeChange(
    for accepted: AcceptedCommit, by committer: Committer
  ) throws(SectorError) -> (Change, ProposedChange) {
    let commit = accepted.commit
    var change = Change()
    if !accepted.isGrowing { change.callerData = Change.nonGrowingMark }
    var proposedChange = ProposedChange()
    var conditioned: Set<FileID> = []
    func addCondition(_ file: FileID, _ version: UInt64) {
      guard conditioned.insert(file).inserted else { return }
      change.conditions.append(.init(inode: file.inode.rawValue, version: version == 0 ? nil : version))
    }
    for condition in commit.conditions { addCondition(condition.fileID, condition.version.rawValue) }
    for record in commit.records {
      addCondition(record.fileID, record.version.rawValue - 1)
      let bytes: [UInt8]
      do { bytes = try record.serialized() } catch { throw .invalidRecord(record.fileID, error) }
      proposedChange.recordBytes.append(bytes)
      change.records.append(.put(Self.stored(record, bytes)))
      if accepted.truncated.contains(record.fileID) {
        change.truncations.append(Self.truncation(to: record.content.part))
      }
      if let blocks = commit.blocks[record.fileID] { self.append(blocks, of: record.fileID, to: &change) }
    }
    for file in commit.removals {
      if let version = accepted.removed[file] { addCondition(file, version.rawValue) }
      change.records.append(.remove(inode: file.inode.rawValue))
    }
    for (file, version) in accepted.requiredVersions.sorted(by: { $0.key < $1.key }) {
      addCondition(file, version.rawValue)
    }
    change.facts += accepted.retired.sorted().map(Self.retiredFact) + accepted.featureFacts
    change.facts += self.formerCredentialFacts(of: accepted)
    for operation in commit.operations {
      guard let session = SessionID(operation.id.session) else { throw .sessionUnknown }
      let result = self.storedResult(of: operation, in: commit)
      change.operations.append(.init(session: session, sequence: operation.id.sequence, result: result))
    }
    let known = [
      (committer.chainDigest, committer.credential.chain), (self.signer, self.member.credential.chain),
    ]
    for (digest, chain) in known + commit.chains.map({ ($0.digest, $0) }) where !self.storedChains.contains(digest) {
      guard !proposedChange.chains.contains(digest), let key = Digest(digest.bytes) else { continue }
      change.certificates.append(.init(digest: key, bytes: chain.bytes))
      proposedChange.chains.append(digest)
    }
    return (change, proposedChange)
  }

  /// A record in the store's format.
  static func stored(_ record: InodeRecord, _ bytes: [UInt8]) -> StoredRecord {
    var flags: RecordFlags = []
    if record.attributes.part.type == .credential { flags.insert(.credential) }
    if record.links.part.pending != nil { flags.insert(.pendingMark) }
    if record.attributes.part.isHeld, record.links.part.count > 0 { flags.insert(.held) }
    let parents = CommitPolicy.parentDirectories(of: record).filter { $0.generation == record.fileID.generation }
    return StoredRecord(
      inode: record.fileID.inode.rawValue, version: record.version.rawValue, bytes: bytes,
      parents: parents.map(\.inode.rawValue), flags: flags)
  }

  private static func truncation(to content: ContentPart) -> Change.Truncation {
    let sectorCount = content.sectorCount
    var kept = [sectorCount]
    if content.treeLevels > 0 {
      for level in 1...content.treeLevels { kept.append(TreeShape.nodeCount(level: level, sectorCount: sectorCount)) }
    }
    return .init(inode: content.fileID.inode.rawValue, keptCounts: kept)
  }

  private func append(_ blocks: Commit.Blocks, of file: FileID, to change: inout Change) {
    let inode = file.inode.rawValue
    for run in blocks.runs {
      change.blocks.append(
        BlockRangeWrite(inode: inode, level: 0, index: run.start, bytes: run.ciphertext, blockSize: self.sectorSize))
    }
    for (key, bytes) in blocks.nodes.sorted(by: { $0.key < $1.key }) {
      change.blocks.append(
        BlockRangeWrite(
          inode: inode, level: UInt8(key.level), index: key.index, bytes: bytes, blockSize: TreeShape.nodeByteCount))
    }
  }
}

extension Change {
  /// Adds a condition. Returns false if it contradicts an existing one.
  fileprivate mutating func addCondition(_ condition: Condition) -> Bool {
    guard let place = self.conditions.firstIndex(where: { $0.inode == condition.inode }) else {
      self.conditions.append(condition)
      return true
    }
    guard self.conditions[place].version == condition.version else { return false }
    self.conditions[place].digest = condition.digest
    return true
  }
}
