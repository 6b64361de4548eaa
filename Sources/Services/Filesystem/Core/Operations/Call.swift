// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import Traces

private import struct Synchronization.Atomic

/// The call that the present task works for. This is the module's only task-local value.
///
/// `OperationRunner` begins a client's call. A batch works for several calls, and a worker for none or on its own
/// terms. All other code only reads ``current``.
struct Call: Sendable {
  /// The handling of a commit while another member leads.
  enum Forwarding: Comparable {
    /// The commit fails with `notLeader`.
    case never
    /// This node sends the commit to the leader: see `WriteForwardingVolume`.
    case commits
    /// Reads also wait up to three seconds for the end of an election, because the client knows no other node to ask.
    case commitsAndWaitsForLeader
  }

  /// Whether a call has committed something.
  private final class Commits: Sendable {
    let hasAny: Atomic<Bool> = Atomic(false)
  }

  @TaskLocal private static var ofTask: Call = Call()

  static var current: Call { Self.ofTask }

  private(set) var forwarding: Forwarding = .never
  /// The address of the client's connection, by which bulk commits yield to other clients. Nil for background work.
  private(set) var client: String?
  private var sharedBudget: RetryBudget?
  private var commits: Commits?

  var forwardsCommits: Bool { self.forwarding != .never }
  var waitsForLeader: Bool { self.forwarding == .commitsAndWaitsForLeader }
  /// Nil outside of an operation. Work that outlives its operation does not use the operation's budget.
  var retryBudget: RetryBudget? { self.sharedBudget.flatMap { $0.hasEnded ? nil : $0 } }

  func noteCommit() { self.commits?.hasAny.store(true, ordering: .relaxed) }

  private func run<Value, Failure: Error>(_ body: () async throws(Failure) -> Value) async throws(Failure) -> Value {
    try await Self.$ofTask.withValue(self) { () async -> Result<Value, Failure> in
      do throws(Failure) { return .success(try await body()) } catch { return .failure(error) }
    }.get()
  }

  // MARK: The pipeline

  /// Runs a client's operation.
  ///
  /// `NOT_LEADER` promises that nothing was done, so callers repeat the call without an operation id. But some
  /// operations read again after their commit, and can lose the leader then. That error becomes `notServing`.
  ///
  /// - Parameter sharesBudget: false for an operation of any length, whose steps have budgets of their own.
  static func operation<Value>(
    forwarding: Forwarding, client: String?, sharesBudget: Bool = true,
    _ body: () async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    let (budget, commits): (RetryBudget?, Commits) = (sharesBudget ? RetryBudget() : nil, Commits())
    defer { budget?.end() }
    do throws(FilesystemError) {
      return try await Call(forwarding: forwarding, client: client, sharedBudget: budget, commits: commits).run(body)
    } catch {
      if case .sector(.notLeader) = error, commits.hasAny.load(ordering: .relaxed) { throw .sector(.notServing) }
      throw error
    }
  }

  /// Runs a client's stream, which can be of any length.
  static func stream<Value, Failure: Error>(
    forwarding: Forwarding, client: String?, _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    try await Call(forwarding: forwarding, client: client).run(body)
  }

  /// Runs one step of a stream or of a worker, with a new budget of retries.
  ///
  /// - Parameter forwarding: nil to keep the present choice.
  static func step<Value, Failure: Error>(
    _ budget: RetryBudget = RetryBudget(), forwarding: Forwarding? = nil, _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    defer { budget.end() }
    var call: Call = Self.current
    (call.sharedBudget, call.forwarding) = (budget, forwarding ?? call.forwarding)
    return try await call.run(body)
  }

  // MARK: Workers

  /// Runs work that cannot be sent to another node, such as an open file's, a watch's, or cleanup.
  ///
  /// - Parameters:
  ///   - forwarding: unless this is `never`, the work keeps waiting for a leader if the present call does.
  ///   - client: nil to keep the present one.
  static func worker<Value, Failure: Error>(
    forwarding: Forwarding = .commits, client: String? = nil, _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    var call: Call = Self.current
    call.forwarding = forwarding == .never ? .never : max(forwarding, call.forwarding)
    call.client = client ?? call.client
    return try await call.run(body)
  }

  // MARK: Batches

  /// Runs work that several requests share.
  static func batch<Value>(for requests: [BatchedCall], as role: Role, _ work: () async -> Value) async -> Value {
    var call: Call = Self.current
    // One batch can mix requests that must finish here with requests that could be redirected.
    call.forwarding = requests.contains(where: \.call.forwardsCommits) ? max(.commits, call.forwarding) : .never
    return await call.run {
      await RecordedSpan.runInSharedSpan(for: requests.compactMap(\.span)) {
        await role.confirmingReads(for: requests.map(\.confirmation), work)
      }
    }
  }

  /// Runs a part of a batch, and takes its retries from the budget of one request.
  static func batch<Value, Failure: Error>(charging request: BatchedCall?, _ work: () async throws(Failure) -> Value)
    async throws(Failure) -> Value
  {
    var call: Call = Self.current
    call.sharedBudget = request?.call.retryBudget
    return try await call.run(work)
  }
}

/// The present call, its unconfirmed reads and its span, so that the task of a batch can work for it.
struct BatchedCall: Sendable {
  let call: Call = Call.current
  /// The operation that this request belongs to, if its reads must still be confirmed.
  let confirmation: ReadConfirmation? = ReadConfirmation.currentDeferred
  fileprivate let span: RecordedSpan? = RecordedSpan.current

  /// Whether the operation may have read stale data. It will be retried then.
  var mayBeStale: Bool { self.confirmation?.hasPossiblyStaleReads ?? false }
}
