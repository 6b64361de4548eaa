// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import GRPCCore
internal import Traces
internal import Transport
internal import Trust

private import struct Synchronization.Atomic

/// Sends many concurrent operations of the sector service over one connection. Each message carries all operations that
/// are waiting when the stream takes the next batch.
///
/// It lasts at most as long as its connection, and retries nothing: when it breaks, all waiting callers get an error,
/// and the results are unknown. ``RemoteCluster`` then retries over another stream.
final class SectorStream: Sendable {
  typealias Operation = Blocktree_V1_SectorOperation.OneOf_Operation
  typealias Outcome = Blocktree_V1_SectorResult.OneOf_Result

  /// Larger operations and answers would delay the small ones, so they get a call of their own.
  static let operationByteCountMax = 64 << 10

  private static let deadlineExceededError = BlocktreeError(
    code: .deadlineExceeded, message: "The answer did not come in time.")
  private static let ended = BlocktreeError(
    code: .unavailable, message: "The session has ended.", retry: .elsewhere)

  let connection: NodeConnection
  private let stream = OperationStream<SectorStreamOperation, Outcome> { _ in SectorStream.ended }
  private let hasAnswered = Atomic(false)

  init(_ connection: NodeConnection) { self.connection = connection }

  /// Whether further operations need another stream.
  var isOver: Bool { self.stream.refusesOperations }

  /// Sends an operation and waits for its answer.
  ///
  /// - Parameters:
  ///   - byteCount: its size in a message.
  ///   - deadline: the end of the timeout; accurate to a third of a second.
  /// - Throws: the error that the process answered. `unavailable` without a reason when the stream broke.
  func perform(
    _ operation: Operation, byteCount: Int, deadline: AwakeInstant?
  ) async throws -> Outcome {
    let span = RecordedSpan.current.map { self.span(of: operation, in: $0) }
    defer { span?.end() }
    let sent = SizedOperation(
      SectorStreamOperation(operation: operation, traceparent: span?.traceparent), byteCount: byteCount)
    let outcome = try await self.stream.perform(sent, deadline: deadline)
    if let failure = SectorStreamOperation.failure(outcome) {
      span?.fail(failure.reason?.rawValue ?? "\(failure.code)")
      throw failure
    }
    return outcome
  }

  private func span(of operation: Operation, in request: RecordedSpan) -> RecordedSpan {
    let service = Blocktree_V1_SectorService.descriptor.fullyQualifiedService
    let span = request.beginCallSpan(RecordedSpan.method(of: operation, in: service))
    span.set("blocktree.process", "\(self.connection.peer.path)")
    return span
  }

  /// Refuses new operations, and ends when all have been answered.
  func finish() { self.stream.finish() }

  /// Runs the stream until it breaks or ends. Call it once.
  func run() async {
    await self.stream.run(makeTimeoutError: { Self.deadlineExceededError }) {
      let failure = await self.exchangeUntilEnd()
      self.stream.end { _ in failure }
    }
  }

  /// Returns the reason why the stream has ended.
  private func exchangeUntilEnd() async -> BlocktreeError {
    do {
      try await self.connection.onEventLoop {
        try await SectorStreamOperation.exchange(self.stream, over: self.connection) { id, outcome in
          self.hasAnswered.store(true, ordering: .relaxed)
          return self.stream.completeIfInFlight(id, outcome)
        }
      }
    } catch {
      // When a stream has worked before, its successor may work, too: perhaps this one only lasted longer than the
      // process's confirmation of the caller.
      guard let failure = try? BlocktreeError(thrown: error),
        failure.code == .unavailable || !self.hasAnswered.load(ordering: .relaxed)
      else { return Self.ended }
      return failure
    }
    return Self.ended
  }
}
