// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore

/// Lets a handler delay a streamed request after its first message, while the rest of the data stays in the client.
package struct RequestFlow: Hashable, Sendable {
  private static let pauseBudget: ReceiveBudget = ReceiveBudget(limit: TransportLimits.pausedByteLimit)

  private let access: ThreadSafeStream

  init(_ access: ThreadSafeStream) { self.access = access }

  /// Whether the whole request has arrived.
  package var isComplete: Bool {
    get async throws { try await self.access.perform { $0.hasReceivedAll } }
  }

  /// The bytes that have arrived so far, including those of an incomplete message.
  package var receivedByteCount: Int {
    get async throws { try await self.access.perform { $0.window.receivedByteCount } }
  }

  /// Waits for ``resume()``, even if that was called earlier. Call this before reading the second message.
  ///
  /// It returns early if the whole request has arrived, or if paused requests hold too much memory.
  ///
  /// - Throws: `RPCError` if the call has ended, and `CancellationError`.
  package func pause() async throws {
    _ = try await self.access.read { (stream: HTTP2Stream) -> ThreadSafeStream.ReadResult<Void> in
      if let refusal = stream.refusal { throw RPCError(refusal.status) }
      guard stream.isOpen else { throw RPCError(code: .unavailable, message: "The client has ended the call.") }
      if stream.hasReceivedAll { stream.resumeReceiving() } else { stream.pauseReceiving(within: Self.pauseBudget) }
      return stream.phase == .paused ? .nothing(changeCount: stream.waiters.changeCount) : .end
    }
  }

  package func resume() { self.access.execute { $0.resumeReceiving() } }

  package static func == (one: RequestFlow, other: RequestFlow) -> Bool { one.access === other.access }

  package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self.access)) }
}
