// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
private import Support
internal import Transport

/// The streams for operations on open files: one for each connection, opened when it is first needed.
final class SharedFileOperationStreams: Sendable {
  private struct ConnectionStream {
    let connection: NodeConnection
    /// The latest stream, which may have ended.
    let stream: SharedFileOperationStream
  }

  private struct State {
    var connectionStreams: [ObjectIdentifier: ConnectionStream] = [:]
    var isClosed = false
  }

  /// Streams are fast with messages of up to 128 KiB, the size that the filesystem service uses for reads. Larger
  /// messages would delay all that follow. This limit includes the metadata of a message.
  private static let messageByteCountMax = SessionLimits().messageByteCountTarget + 512
  /// How many streams to try for an operation that was not sent.
  private static let triedStreamsMax = 3

  private let state = Mutex(State())
  private let newStreams: AsyncStream<SharedFileOperationStream>
  private let newStreamsContinuation: AsyncStream<SharedFileOperationStream>.Continuation

  init() {
    // Needs no limit of its own, because the number of connections is limited.
    (self.newStreams, self.newStreamsContinuation) = AsyncStream.makeStream(of: SharedFileOperationStream.self)
  }

  /// Runs the streams until ``refuseNewOperations()`` was called and all operations are answered.
  func run() async {
    await withDiscardingTaskGroup { group in
      var unfinished: [SharedFileOperationStream] = []
      for await stream in self.newStreams {
        unfinished = unfinished.filter { !$0.isOver || !$0.isIdle } + [stream]
        group.addTask { await stream.run() }
      }
      // Also close after cancellation, because new streams would not be served.
      self.refuseNewOperations()
      // The regular end of a stream would take a round trip.
      if unfinished.allSatisfy(\.isIdle) { group.cancelAll() }
    }
  }

  /// Accepts no more operations. Pending ones are still answered.
  func refuseNewOperations() {
    let places = self.state.withLock { state in
      state.isClosed = true
      defer { state.connectionStreams = [:] }
      return state.connectionStreams.values
    }
    for place in places { place.stream.finish() }
    self.newStreamsContinuation.finish()
  }

  /// Whether a message, including the data that it requests, is too large for a shared stream.
  static func isLarge(_ byteCount: Int) -> Bool { byteCount > self.messageByteCountMax }

  /// Sends a message to the process at the other end of a connection: over the shared stream, or as a separate call if
  /// it is large or may take long.
  ///
  /// - Parameter usesSeparateCall: whether to use a separate call, because the operation may take long.
  func perform(
    _ message: some OpenFileMessage, over connection: NodeConnection, _ options: CallOptions,
    usesSeparateCall: Bool = false
  ) async throws -> FileMessage.Outcome {
    if !usesSeparateCall, !Self.isLarge(message.transferByteCount) {
      let deadline = options.timeout.map { AwakeInstant.now + $0 }
      return try await self.performInStream(message, over: connection, deadline)
    }
    return try await connection.onEventLoop { try await message.send(over: connection, options) }
  }

  private func performInStream(
    _ message: some OpenFileMessage, over connection: NodeConnection, _ deadline: AwakeInstant?
  ) async throws -> FileMessage.Outcome {
    var streamsLeft = Self.triedStreamsMax
    while true {
      let stream = try self.stream(over: connection)
      do {
        let outcome = try await stream.perform(message, deadline: deadline)
        if let failure = SharedFileOperationStream.Operation.failure(outcome) { throw failure }
        return outcome
      } catch let end as SharedFileOperationStream.End {
        streamsLeft -= 1
        // Try a new stream if this one was just ending when the operation arrived.
        guard !end.wasSent, streamsLeft > 0, connection.isUsable else { throw end.error }
      }
    }
  }

  private func stream(over connection: NodeConnection) throws(BlocktreeError) -> SharedFileOperationStream {
    let id = ObjectIdentifier(connection)
    let (stream, isNew) = self.state.withLock { state -> (SharedFileOperationStream?, Bool) in
      if state.isClosed { return (nil, false) }
      if let place = state.connectionStreams[id] {
        if !place.stream.isOver { return (place.stream, false) }
      } else {
        state.connectionStreams = state.connectionStreams.filter {
          $0.value.connection.isUsable || !$0.value.stream.isOver
        }
      }
      let stream = SharedFileOperationStream(connection)
      state.connectionStreams[id] = ConnectionStream(connection: connection, stream: stream)
      return (stream, true)
    }
    guard let stream else { throw .closed }
    if isNew, case .terminated = self.newStreamsContinuation.yield(stream) {
      // The client was just closing. Other callers may have added operations to the stream, so make them fail.
      stream.end()
      throw .closed
    }
    return stream
  }
}
