// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import Traces

/// The task-local values of a request, captured so that another task can work for it.
struct CallContext: Sendable {
  /// Whether this process finishes the request even if another member leads: see `WriteForwardingVolume`.
  private let forwardsCommitToLeader: Bool = WriteForwardingVolume.forwardsToLeader
  /// The operation that this request belongs to, if its reads must still be confirmed.
  let confirmation: ReadConfirmation? = ReadConfirmation.currentDeferred
  /// The trace span of the request, if it is sampled.
  private let span: RecordedSpan? = RecordedSpan.current
  /// The budget for retries of the operation that this request belongs to.
  let retryBudget: RetryBudget? = RetryBudget.current
  /// Whether the operation may have read stale data. It will be retried then.
  var mayBeStale: Bool { self.confirmation?.hasPossiblyStaleReads ?? false }

  /// Runs work that several requests share.
  static func run<Value>(for calls: [CallContext], as role: Role, _ work: () async -> Value) async -> Value {
    func runConfirmed() async -> Value {
      await role.confirmingReads(for: calls.map(\.confirmation)) { await work() }
    }
    // One batch can mix requests that must finish here with requests that could be redirected.
    return await WriteForwardingVolume.$forwardsToLeader.withValue(calls.contains { $0.forwardsCommitToLeader }) {
      let spans = calls.compactMap(\.span)
      if spans.isEmpty { return await runConfirmed() }
      return await RecordedSpan.runInSharedSpan(for: spans) { await runConfirmed() }
    }
  }
}
