// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore

/// Lets a handler withhold credit from a streamed request, so that the rest of the data stays in the client.
struct RequestFlow: QueuedUpload {
  private static let pauseBudget: ReceiveBudget = ReceiveBudget(limit: TransportLimits.pausedByteLimit)

  private let access: ThreadSafeStream
  let connection: ObjectIdentifier

  init(_ access: ThreadSafeStream, over connection: HTTP2Connection) {
    (self.access, self.connection) = (access, ObjectIdentifier(connection))
  }

  /// Whether the whole request has arrived.
  var isComplete: Bool {
    get async throws { try await self.access.perform { $0.hasReceivedAll } }
  }

  var arrivals: UploadArrivals {
    get async throws { try await self.access.perform { $0.uploadArrivals } }
  }

  /// Gives the client no more credit until ``resume()``. Returns whether the request needs more already.
  func pause() async throws -> Bool {
    try await self.access.perform { stream in
      stream.pauseReceiving(within: Self.pauseBudget)
      return stream.needsCredit
    }
  }

  /// Waits until a paused request needs more credit, or has a message or an end to read. Returns true for the first.
  func waitUntilReadableOrNeedsCredit() async throws -> Bool {
    try await self.access.read { (stream: HTTP2Stream) -> ThreadSafeStream.ReadResult<Void> in
      if stream.needsCredit { return .part(()) }
      let isReadable: Bool = !stream.messages.isEmpty || stream.hasReceivedAll || stream.refusal != nil
      return isReadable || !stream.isOpen ? .end : .nothing(changeCount: stream.waiters.changeCount)
    } != nil
  }

  /// Waits for ``resume()``, even if that was called earlier. It returns early if the whole request has arrived.
  ///
  /// - Throws: `RPCError` if the call has ended, and `CancellationError`.
  func waitUntilResumed() async throws {
    _ = try await self.access.read { (stream: HTTP2Stream) -> ThreadSafeStream.ReadResult<Void> in
      if let refusal = stream.refusal { throw RPCError(refusal.status) }
      guard stream.isOpen else { throw RPCError(code: .unavailable, message: "The client has ended the call.") }
      return stream.phase == .paused && !stream.hasReceivedAll
        ? .nothing(changeCount: stream.waiters.changeCount) : .end
    }
  }

  /// Gives the client the full window.
  func resume() { self.access.execute { $0.openFullWindow() } }

  static func == (one: RequestFlow, other: RequestFlow) -> Bool { one.access === other.access }

  func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self.access)) }
}

extension HTTP2Stream {
  /// Whether an incomplete request has used a quarter of its initial window.
  fileprivate var needsCredit: Bool {
    !self.hasReceivedAll && self.window.receivedByteCount >= self.connection.limits.initialWindowByteCount / 4
  }

  var uploadArrivals: UploadArrivals {
    UploadArrivals(
      byteCount: self.window.receivedByteCount,
      bulkCount: self.bulkArrivalCount + self.connection.earlyBulkArrivalCount)
  }
}
