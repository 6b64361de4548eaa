// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Replication
internal import SectorStore
internal import Traces
package import Trust

extension SectorCluster {
  /// Validates and applies a batch of commits, and answers each once it is durable. Each commit is atomic. Commits that
  /// change the same inodes take effect in this order. If a commit is refused, later ones that build on it are refused,
  /// too.
  ///
  /// Clients with many commits send the next ones when they get their answers. If the whole batch took one step, the
  /// leader, the disks and the other members would work in turn, each waiting for the others. So if nothing else is in
  /// flight, the batch is split: the members write the first half while the leader validates the second.
  ///
  /// - Parameters:
  ///   - committer: the credential proved by the connection. Its owner has signed the new parts.
  ///   - answer: receives the results of consecutive commits, and the index of the first. Gets each commit once.
  package func performCommits(
    _ commits: [Commit], by committer: VerifiedCredential,
    answer: @escaping @Sendable (_ first: Int, [Result<CommitSuccess, SectorError>]) -> Void
  ) async {
    let isDivided =
      Self.pipelinedBatchSizes.contains(commits.count) && self.leaderState.withLock { $0.inFlight.isEmpty }
    let headCount = isDivided ? commits.count / 2 : commits.count
    var refused: [FileID: Version] = [:]
    let head = await self.validateAndPropose(Array(commits.prefix(headCount)), by: committer, &refused)
    guard isDivided else { return answer(0, await self.finishBatch(head)) }
    async let answered: Void = { answer(0, await self.finishBatch(head)) }()
    let rest = await self.validateAndPropose(Array(commits.dropFirst(headCount)), by: committer, &refused)
    answer(headCount, await self.finishBatch(rest))
    await answered
  }

  /// Sizes of batches that are split. In smaller batches, a second step costs more than it saves. With larger ones, all
  /// processors are busy anyway.
  private static let pipelinedBatchSizes = 8..<64
  /// How often one commit makes room. Other commits can take that room first.
  private static let roomRetriesMax: Int = 3

  /// A batch of commits on its way into the log.
  private struct ProposedBatch: Sendable {
    var proposals: Result<[ProposedCommit], SectorError>
    let commits: [Commit]
    let committer: VerifiedCredential
    var departed: [TreePath] = []
    var announcement: ChangeAnnouncement?
    let span: RecordedSpan?
    var log: RecordedSpan?
  }

  /// Validates commits, and writes the accepted ones to the log with a shared signature.
  ///
  /// - Parameter refused: the versions that refused commits would have created. Later commits with higher versions
  ///   build on those commits, even if another caller has stored the same version number since.
  private func validateAndPropose(
    _ commits: [Commit], by committer: VerifiedCredential, _ refused: inout [FileID: Version]
  ) async -> ProposedBatch {
    var begun = ProposedBatch(
      proposals: .success([]), commits: commits, committer: committer, span: RecordedSpan.begin("commit"))
    if committer.keyID != self.member.credential.keyID, commits.contains(where: \.isSmall) {
      self.smallWrites.note(by: committer.path.description, at: .now)
    }
    await self.hooks.admit(commits, by: committer.path)
    let term: UInt64
    do throws(SectorError) {
      term = try await self.requireLeadingTerm()
      guard ReadConfirmation.permitsCommit(to: self.log, in: term) else { throw .busy }
    } catch {
      begun.proposals = .failure(error)
      return begun
    }
    // Look up the committer's roles only now: a new leader may just have applied the removal of its credential.
    let committer = Committer(
      credential: committer, chainDigest: committer.chainDigest,
      directory: self.roles.filesystemServiceDirectory(of: committer),
      hostDirectory: self.roles.sectorHostDirectory(of: committer))
    self.chains.add(committer.credential, chain: committer.credential.chain, digest: committer.chainDigest)
    var view = ValidationContext(term: term)
    var staged: [Result<AcceptedOrRepeated, SectorError>] = []
    staged.reserveCapacity(commits.count)
    for (number, commit) in commits.enumerated() {
      do throws(SectorError) {
        let validated = try await self.validate(commit, by: committer, view, departed: &begun.departed)
        if case .accepted(let accepted) = validated {
          try await self.hooks.validate(accepted.commit, in: self)
          guard !commit.isBuilt(on: refused) else { throw Self.conflicting(commit) }
          view.add(accepted, number: number)
        }
        staged.append(.success(validated))
      } catch {
        // The commit builds on a refused one, and another caller has stored that version since. So the blocks do not
        // match, but the caller must learn of a conflict.
        if case .integrity = error, commit.isBuilt(on: refused) {
          staged.append(.failure(Self.conflicting(commit)))
        } else {
          staged.append(.failure(error))
        }
        commit.noteRefusal(in: &refused)
      }
    }
    begun.announcement = await self.announceChanges(for: &staged, in: term)
    let proposals = self.signAndPropose(staged, of: commits, by: committer)
    for (commit, item) in zip(commits, proposals) {
      switch item {
      case .failed, .conflicting: commit.noteRefusal(in: &refused)
      case .waiting, .repeated, .same, .inFlight: break
      }
    }
    begun.proposals = .success(proposals)
    begun.log = begun.span.map { self.beginLogSpan($0, commits.count) }
    self.replica.flush()
    if case .waiting? = proposals.last { ProposalSignal.receiver?.yield() }
    return begun
  }

  /// Returns the results of commits once they are durable. Proposes those again for which room was made.
  private func finishBatch(_ begun: ProposedBatch) async -> [Result<CommitSuccess, SectorError>] {
    var outcomes: [Result<CommitSuccess, SectorError>] = await self.outcomes(of: begun)
    for _ in 0..<Self.roomRetriesMax {
      let retried: [Int] = await self.hooks.makeRoom(for: begun.commits, outcomes, in: self)
      if retried.isEmpty { break }
      var refused: [FileID: Version] = [:]
      let again: ProposedBatch = await self.validateAndPropose(
        retried.map { begun.commits[$0] }, by: begun.committer, &refused)
      for (index, outcome) in zip(retried, await self.outcomes(of: again)) { outcomes[index] = outcome }
    }
    return outcomes
  }

  private func outcomes(of begun: ProposedBatch) async -> [Result<CommitSuccess, SectorError>] {
    defer { begun.span?.end() }
    let proposals: [ProposedCommit]
    switch begun.proposals {
    case .success(let all): proposals = all
    case .failure(let error): return Array(repeating: .failure(error), count: begun.commits.count)
    }
    let finished = await self.finish(proposals)
    if let announcement = begun.announcement { self.hooks.end(announcement) }
    begun.log?.end()
    await self.hooks.note(finished, of: begun.commits, by: begun.committer, in: self)
    let outcomes = await self.confirmRefusals(finished)
    self.updateReadConfirmation(outcomes)
    self.members.endDeparture(of: begun.departed)
    return zip(begun.commits, outcomes).map { commit, outcome in
      guard case .success(.repeated(let stored)) = outcome else { return outcome }
      return Result { () throws(SectorError) in try commit.requireRetry(of: stored) }.flatMap { outcome }
    }
  }

  /// Traces the time until the commits are in the log of a majority and applied here, and until they are on this
  /// member's disk.
  private func beginLogSpan(_ span: RecordedSpan, _ count: Int) -> RecordedSpan {
    span.set("blocktree.generation", Int(clamping: self.generation.rawValue))
    span.set("blocktree.commits", count)
    let log = span.beginChild("log")
    let disk = log.beginChild("disk write")
    self.replica.whenPersisted { disk.end() }
    return log
  }

  private func updateReadConfirmation(_ outcomes: [Result<CommitSuccess, SectorError>]) {
    for outcome in outcomes {
      switch outcome {
      case .success(.applied): return ReadConfirmation.noteCommit(to: self.log, confirmsReads: true)
      case .success(.repeated), .failure(.leadershipLost), .failure(.notServing):
        ReadConfirmation.noteCommit(to: self.log, confirmsReads: false)
      case .failure: break
      }
    }
  }

  /// A refusal reveals the newest state, so it must be confirmed like a read: another member may have become leader.
  private func confirmRefusals(
    _ outcomes: [Result<CommitSuccess, SectorError>]
  ) async -> [Result<CommitSuccess, SectorError>] {
    let isAnyRefused = outcomes.contains { outcome in
      switch outcome {
      case .success, .failure(.notLeader): false
      case .failure: true
      }
    }
    guard isAnyRefused else { return outcomes }
    do throws(SectorError) {
      try await self.waitUntilCurrent()
      return outcomes
    } catch {
      return outcomes.map { outcome in
        switch outcome {
        // Successes stay valid. After `leadershipLost` or `notServing`, the commit may have been applied, so the caller
        // must still learn of that.
        case .success, .failure(.leadershipLost), .failure(.notServing): outcome
        case .failure: .failure(error)
        }
      }
    }
  }

  /// Validates and applies a single commit.
  package func perform(_ commit: Commit, by committer: VerifiedCredential) async throws(SectorError) -> CommitSuccess {
    var refused: [FileID: Version] = [:]
    guard let result = await self.finishBatch(self.validateAndPropose([commit], by: committer, &refused)).first else {
      throw .internalFault("no outcome")
    }
    return try result.get()
  }

  // MARK: Context of validation

  /// The principal that commits.
  struct Committer {
    let credential: VerifiedCredential
    let chainDigest: Digest32
    /// The directory at or below which the committer is a filesystem service.
    let directory: FileID?
    /// The committer's directory, if it is a process with the service `sector`.
    let hostDirectory: FileID?

    var path: TreePath { self.credential.actingPath }
  }

  /// State that is neither in the store nor in flight yet: earlier commits of the batch, and the new inodes of the
  /// commit being validated.
  struct ValidationContext {
    /// The term in which the commit is validated.
    let term: UInt64
    private(set) var batch = InFlightInodes()
    /// For each operation, the number of the commit in the batch that completes it.
    private(set) var operations: [OperationID: Int] = [:]
    var created: [FileID: InodeRecord] = [:]
    /// The changes in flight that the validation relies on.
    var pendingDependencies = PendingDependencies()

    init(term: UInt64) { self.term = term }

    mutating func add(_ accepted: AcceptedCommit, number: Int) {
      for record in accepted.commit.records {
        let nodes = accepted.commit.blocks[record.fileID]?.nodes ?? [:]
        self.batch.add(
          .init(commit: UInt64(number), record: record, nodes: nodes, digest: nil, pending: nil),
          to: record.fileID.inode)
      }
      for file in accepted.commit.removals {
        self.batch.add(
          .init(commit: UInt64(number), record: nil, nodes: [:], digest: nil, pending: nil), to: file.inode)
      }
      for operation in accepted.commit.operations { self.operations[operation.id] = number }
    }
  }

  /// The changes that the validation of a commit relies on, and that are not durable yet. If one of them fails, the
  /// commit must fail, too. Checking version numbers is not enough, because the numbers of failed changes are reused.
  final class PendingDependencies {
    /// For each inode, the newest change in flight that the validation has used.
    private(set) var entries: [InodeNumber: InFlightInodes.Entry] = [:]

    func add(_ entry: InFlightInodes.Entry, of inode: InodeNumber) { self.entries[inode] = entry }

    /// The changes that are in the log but not durable yet.
    var pending: [PendingChange] { self.entries.values.compactMap(\.pending) }
  }

  /// An inode as the next commit will find it.
  struct NewestInode {
    let record: InodeRecord?
    /// The inode's entries that are not durable yet, in the order of the log.
    let unfinished: [InFlightInodes.Entry]
  }

  /// The newest state of an inode, including commits in flight.
  func newestInode(_ file: FileID, _ view: ValidationContext) async throws(SectorError) -> NewestInode {
    let unfinished = self.leaderState.withLock { $0.inFlight[file.inode] } + view.batch[file.inode]
    if let last = unfinished.last {
      view.pendingDependencies.add(last, of: file.inode)
      return NewestInode(record: last.record, unfinished: unfinished)
    }
    return NewestInode(record: try await self.log.possiblyStaleRecord(file) ?? view.created[file], unfinished: [])
  }

  /// Waits until no client answers from cached data that the accepted commits change. Refuses them if this member stops
  /// leading first.
  ///
  /// - Returns: an announcement, which the caller must end when the commits have finished.
  func announceChanges(
    for staged: inout [Result<AcceptedOrRepeated, SectorError>], in term: UInt64
  ) async -> ChangeAnnouncement? {
    let (announcement, isSettled) = await self.hooks.announce(in: term) {
      staged.flatMap { result -> [CachedDataChange] in
        if case .success(.accepted(let accepted)) = result { accepted.cachedDataChanges } else { [] }
      }
    }
    if isSettled { return announcement }
    for index in staged.indices {
      if case .success(.accepted) = staged[index] { staged[index] = .failure(.leadershipLost) }
    }
    return announcement
  }

  /// Removes files without a name. Files that have another version by now, or that a client has open, stay.
  ///
  /// - Parameter files: at most ``namelessFilesPerBatchMax``.
  /// - Returns: the number of removed files.
  func removeNamelessFiles(_ files: [(FileID, Version)], in term: UInt64) async -> Int {
    if files.isEmpty { return 0 }
    var (staged, commits): ([Result<AcceptedOrRepeated, SectorError>], [Commit]) = ([], [])
    for (file, version) in files {
      var commit = Commit()
      commit.removals = [file]
      // A client may be opening the file right now.
      commit.failsOnOpenRemovals = true
      var accepted = AcceptedCommit(commit: commit, term: term, pendingDependencies: PendingDependencies())
      accepted.removed[file] = version
      accepted.removedFiles = [file]
      accepted.inodeCountChange = -1
      staged.append(.success(.accepted(accepted)))
      commits.append(commit)
    }
    let own = Committer(
      credential: self.member.credential, chainDigest: self.signer, directory: nil, hostDirectory: nil)
    let proposals = self.signAndPropose(staged, of: commits, by: own)
    self.replica.flush()
    return await self.finish(proposals).count { if case .success = $0 { true } else { false } }
  }

  static let namelessFilesPerBatchMax = 64
}
