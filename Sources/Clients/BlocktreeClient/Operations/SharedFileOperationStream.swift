// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Transport

private import struct Synchronization.Atomic

/// Sends operations on open files to one process, over one stream of a connection. Separate calls would cost both sides
/// several times as much.
///
/// If the stream breaks, all its pending operations fail. The callers decide whether to retry, and over which
/// connection. That opens a new stream.
final class SharedFileOperationStream: Sendable {
  typealias Operation = Blocktree_V1_FilesystemOperation.OneOf_Operation
  typealias Outcome = FileMessage.Outcome

  /// The error of an operation that ended with the stream.
  struct End: Error {
    let error: BlocktreeError
    /// Whether the operation may have been carried out.
    let wasSent: Bool
  }

  /// A stream without operations ends after this time. Programs that keep files open renew their leases more often, so
  /// this matters for programs that open, write and close a file now and then. Streams must end at some time: a
  /// connection with a stream is never idle, and uses one of the process's connection slots.
  private static let idleTime = Duration.seconds(10)
  private static let idleCheckInterval = Duration.seconds(5)

  private let connection: NodeConnection
  private let stream = OperationStream<Operation, Outcome> { End(error: .closed, wasSent: $0) }
  private let wasUsed = Atomic(true)

  init(_ connection: NodeConnection) { self.connection = connection }

  /// Whether the stream accepts no more operations.
  var isOver: Bool { self.stream.refusesOperations }

  /// Whether all operations are answered.
  var isIdle: Bool { self.stream.isIdle }

  /// Sends an operation, and waits for its outcome, which may be a failure.
  ///
  /// - Throws: ``End``; `CancellationError`; ``BlocktreeError/deadlineExceeded``.
  func perform(_ message: some OpenFileMessage, deadline: AwakeInstant?) async throws -> Outcome {
    self.wasUsed.store(true, ordering: .relaxed)
    let operation = SizedOperation(
      message.sessionOperation, byteCount: message.transferByteCount, messageByteCount: message.messageByteCount)
    return try await self.stream.perform(operation, deadline: deadline)
  }

  /// Accepts no more operations. Pending ones are still answered.
  func finish() { self.stream.finish() }

  /// Fails all pending operations, and accepts no more. For a stream that is not running.
  func end() { self.stream.end { End(error: .closed, wasSent: $0) } }

  /// Opens the stream, and serves it until it ends.
  func run() async {
    await self.stream.run(
      makeTimeoutError: { BlocktreeError.deadlineExceeded }, transferProgress: { self.connection.transferProgress }
    ) {
      let error = await self.exchange()
      self.stream.end { End(error: error, wasSent: $0) }
    }
  }

  /// - Returns: the error for operations without an answer.
  private func exchange() async -> BlocktreeError {
    let hasAnswered = Flag()
    // Even if the process ended the stream without an error, some operations may have no answer.
    let ended = BlocktreeError(code: .unavailable, message: "The node ended the session.", retry: .later)
    do {
      try await self.connection.onEventLoop {
        try await withThrowingTaskGroup(of: Void.self) { group in
          group.addTask { await self.finishWhenIdle() }
          defer { group.cancelAll() }
          try await Operation.exchange(self.stream, over: self.connection) { id, outcome in
            hasAnswered.set()
            return self.stream.completeIfInFlight(id, outcome)
          }
        }
      }
    } catch {
      guard let error = try? BlocktreeError(thrown: error) else { return .closed }
      // "Nothing was done" can only be true for the whole stream, so not after the first answer.
      return hasAnswered.isSet && error.hadNoEffect ? ended : error
    }
    return ended
  }

  private func finishWhenIdle() async {
    var lastUse = AwakeInstant.now
    while (try? await Task.sleep(for: Self.idleCheckInterval)) != nil {
      if self.wasUsed.exchange(false, ordering: .relaxed) { lastUse = .now }
      // A connection that is closing waits for its streams, so end this one as soon as it has no operations.
      if self.stream.isIdle, !self.connection.isUsable || .now - lastUse >= Self.idleTime {
        return self.stream.finish()
      }
    }
  }
}
