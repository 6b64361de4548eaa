// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Replication
internal import SectorStore
internal import Trust

extension SectorCluster {
  /// Waits until the changes are durable, and returns their results.
  func finish(_ proposals: [ProposedCommit]) async -> [Result<CommitSuccess, SectorError>] {
    var outcomes: [Result<CommitSuccess, SectorError>] = []
    outcomes.reserveCapacity(proposals.count)
    for item in proposals {
      switch item {
      case .failed(let error): outcomes.append(.failure(await self.waitForConflictingChange(error)))
      case .conflicting(let commit, let error):
        if let answer = await self.storedAnswer(to: commit.operations.map(\.id)) {
          outcomes.append(answer)
        } else {
          outcomes.append(.failure(await self.waitForConflictingChange(error)))
        }
      case .repeated(let answer): outcomes.append(.success(.repeated(answer)))
      case .same(let number, let operation):
        // The commit with the same operation is earlier in the batch, so its outcome is known.
        if case .success = outcomes[number] {
          outcomes.append(await self.storedAnswer(to: [operation]) ?? .failure(.operationTooOld))
        } else {
          outcomes.append(outcomes[number])
        }
      case .inFlight(let pending, let operation): outcomes.append(await self.waitForSameOperation(pending, operation))
      case .waiting(let waiting): outcomes.append(await self.finish(waiting))
      }
    }
    return outcomes
  }

  private func finish(_ waiting: CommitAwaitingResult) async -> Result<CommitSuccess, SectorError> {
    let records = waiting.commit.records
    let result: Result<StoreLogIndex, StoreError>
    do throws(StoreError) { result = .success(try await waiting.pending.waitUntilApplied()) } catch {
      result = .failure(error)
    }
    if case .success = result {
      self.storedChains.add(waiting.change.chains)
    }
    self.leaderState.withLock { self.removeCommitInFlight(waiting, result, &$0) }
    switch result {
    case .success(let index):
      var acceptances = RunningDigest()
      for digest in waiting.change.acceptanceDigests { acceptances.update(digest) }
      return .success(
        .applied(
          CommitReceipt(
            records: records, logIndex: index.rawValue, members: self.holders(of: index),
            acceptancesDigest: acceptances.digest)))
    case .failure(let error):
      // Another commit with the same operation may have been applied first. Then its result is the answer.
      if Self.mayBeRepeatedOperation(error),
        let answer = await self.storedAnswer(to: waiting.commit.operations.map(\.id))
      {
        return answer
      }
      if case .conditionFailed(let inode, _) = error, !waiting.commit.concerns(InodeNumber(inode)) {
        // The validation relied on a change of another inode, and that change has failed. So this is a conflict.
        return .failure(await self.waitForConflictingChange(Self.conflicting(waiting.commit)))
      }
      return .failure(await self.waitForConflictingChange(self.log.error(error)))
    }
  }

  /// The processes known to have an entry on disk.
  private func holders(of index: StoreLogIndex) -> [TreePath] {
    let members = self.replica.holders(of: index)
    // If only this member has the entry on disk, as in a cluster of one, no path must be looked up.
    if members == [self.replica.member] { return [self.memberPath] }
    return members.compactMap { $0 == self.replica.member ? self.memberPath : self.members.path(of: $0) }
  }

  /// Removes a commit that is no longer in flight.
  private func removeCommitInFlight(
    _ waiting: CommitAwaitingResult, _ durable: Result<StoreLogIndex, StoreError>, _ state: inout LeaderState.Contents
  ) {
    let commit = waiting.commit
    // Commits of earlier terms were removed when this term began.
    guard state.term == waiting.term else { return }
    let inodes = commit.records.map(\.fileID.inode) + commit.removals.map(\.inode)
    for operation in commit.operations where state.operations[operation.id] === waiting.pending {
      state.operations[operation.id] = nil
    }
    for (file, path) in waiting.change.credentialPaths where state.credentialPaths[path] == file {
      state.credentialPaths[path] = nil
    }
    if case .success = durable {
      state.inFlight.removeDurable(waiting.number, inodes)
      for (record, bytes) in zip(commit.records, waiting.change.recordBytes) {
        state.records.insert(record, bytes: bytes)
      }
      for file in commit.removals { state.records.remove(file.inode) }
    } else {
      state.inFlight.removeFailed(waiting.number, inodes)
      state.inodeCount = UInt64(clamping: Int64(clamping: state.inodeCount) - Int64(waiting.change.inodeCountChange))
    }
  }

  /// Whether the store may have refused a commit because its operation was already applied.
  private static func mayBeRepeatedOperation(_ error: StoreError) -> Bool {
    switch error {
    case .conditionFailed, .alreadyApplied, .invalidChange: true
    default: false
    }
  }

  /// The stored result of a commit's operations; nil if they were not applied.
  private func storedAnswer(to operations: [OperationID]) async -> Result<CommitSuccess, SectorError>? {
    for operation in operations {
      guard let session = SessionID(operation.session) else { continue }
      do throws(SectorError) {
        if let result = try await self.operationResult(of: operation, in: session, ownedBy: nil) {
          return .success(.repeated(result))
        }
      } catch {
        return .failure(error)
      }
    }
    return nil
  }

  /// Waits for a commit in flight with the same operation, and returns its result for both.
  private func waitForSameOperation(
    _ pending: PendingChange, _ operation: OperationID
  ) async -> Result<CommitSuccess, SectorError> {
    guard SessionID(operation.session) != nil else { return .failure(.sessionUnknown) }
    let refusal: StoreError?
    do throws(StoreError) {
      _ = try await pending.waitUntilApplied()
      refusal = nil
    } catch {
      refusal = error
    }
    if let refusal, !Self.mayBeRepeatedOperation(refusal) { return .failure(self.log.error(refusal)) }
    if let answer = await self.storedAnswer(to: [operation]) { return answer }
    guard let refusal else { return .failure(.operationTooOld) }
    return .failure(await self.waitForConflictingChange(self.log.error(refusal)))
  }

  /// After a conflict, the caller reads again. So wait until the conflicting change is durable and readable.
  private func waitForConflictingChange(_ error: SectorError) async -> SectorError {
    guard case .conflict(let file, let current) = error else { return error }
    if let pending = self.leaderState.withLock({ $0.inFlight[file.inode].last?.pending }) {
      _ = try? await pending.waitUntilApplied()
    }
    guard let record = try? await self.log.possiblyStaleRecord(file) else { return .conflict(file, current: current) }
    return .conflict(file, current: record.version)
  }
}

extension Commit {
  /// Whether the commit changes an inode, or has a condition on it.
  fileprivate func concerns(_ inode: InodeNumber) -> Bool {
    self.records.contains { $0.fileID.inode == inode } || self.removals.contains { $0.inode == inode }
      || self.conditions.contains { $0.fileID.inode == inode }
  }
}
