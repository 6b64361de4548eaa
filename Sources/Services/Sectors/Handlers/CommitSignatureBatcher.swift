// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Traces
internal import Transport
internal import Trust

/// Batches the commits of single calls.
///
/// Commits that a caller sends during one turn of the event loop are validated together and share their signatures,
/// like the commits in one session message. Each commit is still an entry of the log, and can fail alone.
final class CommitSignatureBatcher: Sendable {
  /// The outcome of a commit, and the signature of its receipt, if any.
  typealias Outcome = (outcome: CommitSuccess, signature: BatchSignature?)

  private struct WaitingCommit {
    let commit: Commit
    let caller: CheckedContinuation<Result<Outcome, SectorError>, Never>
  }

  /// The most commits in one batch. Validating more at once would block the event loop too long.
  private static let commitsPerSignatureMax = 64

  private let cluster: SectorCluster
  /// Waiting commits, by the digest of the caller's certificate chain.
  private let waiting = Mutex<[Digest32: [WaitingCommit]]>([:])

  init(_ cluster: SectorCluster) { self.cluster = cluster }

  /// Applies a commit, and returns when it is durable.
  ///
  /// - Parameter executor: runs the tasks of the caller's connection.
  func performInBatch(
    _ commit: Commit, by caller: VerifiedCredential, on executor: EventLoopExecutor?
  ) async throws(SectorError) -> Outcome {
    // A traced call runs alone, because a span belongs to one call.
    guard RecordedSpan.current == nil else {
      let outcome = try await self.cluster.perform(commit, by: caller)
      return try self.signed([.success(outcome)])[0].get()
    }
    let digest = caller.chainDigest
    let result = await withCheckedContinuation { continuation in
      let isFirst = self.waiting.withLock { waiting in
        waiting[digest, default: []].append(WaitingCommit(commit: commit, caller: continuation))
        return waiting[digest]?.count == 1
      }
      // Perform the batch in a separate task, so that the other calls do not fail if the first call is cancelled.
      if isFirst { Task(executorPreference: executor) { await self.performAll(by: caller, digest, on: executor) } }
    }
    return try result.get()
  }

  private func performAll(by caller: VerifiedCredential, _ digest: Digest32, on executor: EventLoopExecutor?) async {
    // Wait while more commits arrive: those that the caller sent together may take several turns of the event loop.
    var count = 0
    while case let present = self.waiting.withLock({ $0[digest]?.count ?? 0 }), present > count,
      present < Self.commitsPerSignatureMax
    {
      count = present
      await Task.yield()
    }
    let (taken, hasMore) = self.waiting.withLock { waiting in
      let all = waiting.removeValue(forKey: digest) ?? []
      if all.count > Self.commitsPerSignatureMax { waiting[digest] = Array(all.dropFirst(Self.commitsPerSignatureMax)) }
      return (all.prefix(Self.commitsPerSignatureMax), all.count > Self.commitsPerSignatureMax)
    }
    if hasMore { Task(executorPreference: executor) { await self.performAll(by: caller, digest, on: executor) } }
    await self.cluster.performCommits(taken.map(\.commit), by: caller) { first, outcomes in
      for (item, result) in zip(taken.dropFirst(first), self.signed(outcomes)) { item.caller.resume(returning: result) }
    }
  }

  /// Signs all receipts with one signature.
  private func signed(_ outcomes: [Result<CommitSuccess, SectorError>]) -> [Result<Outcome, SectorError>] {
    var receipts: [CommitReceipt] = []
    for case .success(.applied(let receipt)) in outcomes where !receipt.records.isEmpty { receipts.append(receipt) }
    var signatures: ArraySlice<BatchSignature>
    do throws(SectorError) { signatures = try self.cluster.sign(receipts)[...] } catch {
      return outcomes.map { _ in .failure(error) }
    }
    return outcomes.map { outcome in
      outcome.map { outcome in
        guard case .applied(let receipt) = outcome, !receipt.records.isEmpty else { return (outcome, nil) }
        return (outcome, signatures.popFirst())
      }
    }
  }
}
