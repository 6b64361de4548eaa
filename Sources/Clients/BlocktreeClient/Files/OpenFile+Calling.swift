// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Support
internal import Transport

// Calls to the process that holds the file open, and their retries.
extension OpenFile {
  /// How many operation ids a change may use one after the other, as long as it was certainly not made.
  private static let idsPerChangeMax = 4
  /// How long a call is retried. Shorter if the client can open the file at another process.
  private var retryTimeout: Duration { self.client.reopensFiles ? .seconds(1) : .seconds(5) }
  /// How long a call is retried if the process is busy and the call has no time limit.
  private static let busyRetryTimeout = Duration.seconds(30)
  /// Pause between retries.
  private static let retryPause = Duration.milliseconds(50)

  /// Calls the process that holds the file open, and retries for a while: no other process can answer.
  ///
  /// - Parameters:
  ///   - isRepeatable: whether to retry even if the call may have been carried out.
  ///   - isChange: whether the error must tell that an earlier attempt may have been carried out.
  func call<Answer>(
    isRepeatable: Bool = true, isChange: Bool = false, timeout: Duration? = nil,
    _ body: (NodeConnection, CallOptions) async throws -> Answer
  ) async throws -> Answer {
    /// The error of an earlier attempt that may have been carried out.
    var doubt: BlocktreeError?
    var options = CallOptions.defaults
    options.timeout = timeout ?? self.client.timeout
    // A busy process still has the file, so do not give up early to open the file elsewhere.
    let busyDeadline = ContinuousClock.now + (options.timeout ?? Self.busyRetryTimeout)
    var deadline = min(ContinuousClock.now + self.retryTimeout, self.state.withLock { $0.leaseEnd })
    var wasExtended = false
    while true {
      var wasSent = false
      let attempt = AwakeTimeout()
      do {
        var connection = self.state.withLock { $0.connection }
        if !connection.isUsable {
          connection = try await self.reconnect()
          self.state.withLock { $0.connection = connection }
        }
        wasSent = true
        let wait = AwaitedTransferProgress.beginWaitingIfMeasured(connection)
        defer { wait?.end() }
        // Count the call, so that the client notices when the process stops answering: another one can open the file.
        return try await self.cluster.pendingCalls.counting { try await body(connection, options) }
      } catch {
        try Task.checkCancellation()
        let failure = attempt.adjustedForSuspension(try BlocktreeError(thrown: error))
        // Sessions and large calls have their own connections. If only that connection broke, the process still has the
        // file: retry, however long the failed call took.
        let (isThere, end) = self.state.withLock { ($0.connection.isUsable, $0.leaseEnd) }
        if wasSent, isThere, !wasExtended, failure.code == .unavailable, failure.reason == nil {
          (deadline, wasExtended) = (min(.now + self.retryTimeout, end), true)
        }
        guard failure.isTransient, isRepeatable || !wasSent || failure.hadNoEffect,
          .now + Self.retryPause < (failure.reason == .busy ? busyDeadline : deadline)
        else {
          guard let doubt else { throw failure }
          throw (failure.concernsOnlyLastAttempt ? doubt : failure).afterLostAnswer
        }
        if isChange, wasSent, !failure.hadNoEffect { doubt = failure }
        try await Task.sleep(for: failure.retryDelay ?? Self.retryPause)
      }
    }
  }

  /// Connects to the process again. Gives up soon if the client can open the file at another process, because the
  /// machine of this one may be off. Then none of its addresses answers.
  private func reconnect() async throws -> NodeConnection {
    guard self.client.reopensFiles else { return try await self.client.processConnection(to: self.process) }
    let late = BlocktreeError(
      code: .unavailable, reason: .peerUnreachable, message: "cannot reach \(self.process): no answer in time",
      metadata: ["path": self.process], retry: .elsewhere)
    return try await withTimeout(self.retryTimeout, throwing: late) {
      try await self.client.processConnection(to: self.process)
    }
  }

  /// Makes a call that changes the file. The change is made once, even if the call is retried.
  ///
  /// - Parameters:
  ///   - isLarge: whether the call carries much data.
  ///   - body: is given the operation id of the change.
  private func callWithOperationID<Answer>(
    for change: OpenFileChange, isLarge: Bool,
    _ body: (Blocktree_V1_OperationId?, NodeConnection, CallOptions) async throws -> Answer
  ) async throws -> Answer {
    // A change with an id was sent before. Only the same id can tell whether it was made.
    if let id = change.id { return try await self.call(isChange: true) { try await body(id, $0, $1) } }
    for numbersLeft in (0..<Self.idsPerChangeMax).reversed() {
      var clusterCallState = ClusterCallState(isMutation: true)
      var callCount = 0
      do {
        return try await self.cluster.withOperationID(
          timeout: self.client.timeout, &clusterCallState, for: isLarge ? .largeChange : .openFile
        ) { id, clusterCallState, wasRepeated in
          change.id = id
          defer { (wasRepeated, clusterCallState.mayHaveTakenEffect) = (callCount > 1, callCount > 1) }
          return try await self.call(isRepeatable: id != nil, isChange: true) { connection, options in
            callCount += 1
            return try await body(id, connection, options)
          }
        }
      } catch let error as BlocktreeError {
        // Nothing was done if the process only refused the id.
        let isUndone = clusterCallState.canRetryWithNewID
        // Nothing was done here, either. The caller retries after the previous write. That may take long: use a new id.
        if error.reason == .outOfOrder, callCount == 1 { change.id = nil }
        guard isUndone, numbersLeft > 0 else { throw error }
        change.id = nil
      }
    }
    throw BlocktreeError.closed
  }

  /// Makes a call that changes nothing, or that can safely be repeated.
  ///
  /// - Parameter mayWait: such a call is sent separately, because it would block a place in the shared stream.
  func ask(
    _ message: some OpenFileMessage, timeout: Duration? = nil, mayWait: Bool = false
  ) async throws -> FileMessage.Outcome {
    try await self.call(timeout: timeout) { connection, options in
      guard mayWait else { return try await self.streams.perform(message, over: connection, options) }
      return try await self.cluster.shared.waiting(at: connection) {
        try await self.streams.perform(message, over: $0, options, usesSeparateCall: true)
      }
    }
  }

  /// Makes a call that changes the file.
  ///
  /// - Parameter numbered: creates the message with the operation id of the change.
  func ask(
    for change: OpenFileChange, _ numbered: (Blocktree_V1_OperationId?) -> some OpenFileMessage
  ) async throws -> FileInfo {
    let isLarge = SharedFileOperationStreams.isLarge(numbered(nil).transferByteCount)
    let outcome = try await self.callWithOperationID(for: change, isLarge: isLarge) { id, connection, options in
      let message = numbered(id)
      guard isLarge else {
        return try await self.streams.perform(message, over: connection, options)
      }
      return try await self.performLargeCall(.sending, over: connection, options) {
        try await message.send(over: $0, $1)
      }
    }
    return try Self.info(outcome)
  }

  /// Makes a call with much data. Mounts make many of these at once, and small calls must not wait for them.
  func performLargeCall<Answer: Sendable>(
    _ direction: LargeCallScheduler.Direction, over connection: NodeConnection, _ options: CallOptions,
    _ call: @escaping @Sendable (NodeConnection, CallOptions) async throws -> Answer
  ) async throws -> Answer {
    try await self.client.core.shared.largeCalls.perform(
      direction, over: connection, usesCompanion: self.client.reopensFiles, options, call)
  }

  var streams: SharedFileOperationStreams { self.client.core.shared.fileOperationStreams }

  static func info(_ outcome: FileMessage.Outcome) throws(BlocktreeError) -> FileInfo {
    guard case .info(let info) = outcome else { throw .malformedAnswer("result") }
    return try FileInfo(info)
  }
}

extension BlocktreeError {
  /// Whether this error tells only that the last attempt did not change the open file. The process has not checked the
  /// operation id, so an earlier attempt may have succeeded.
  fileprivate var concernsOnlyLastAttempt: Bool {
    self.hadNoEffect || self.reason == .noSuchActor || self.reason == .fenced
  }
}
