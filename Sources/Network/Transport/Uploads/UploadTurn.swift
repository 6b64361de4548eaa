// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import Trust

/// Reads the messages of one upload, and makes the upload wait for its turn before it gets its full window.
///
/// An upload waits only once it needs more credit. So a small upload never waits, and a slow stream stays out of the
/// queue for a long time. The handler must call ``end()``, on any copy.
package struct UploadTurn: Sendable {
  private enum Stage { case beforeFirstMessage, beforeTurn, started, exempt }

  private let starts: UploadStarts
  private let flow: RequestFlow?
  private let principal: TreePath?
  private var stage: Stage = .beforeFirstMessage

  /// - Parameter principal: takes turns with other principals; nil for an upload that never waits.
  package init(_ context: ServerContext, of principal: TreePath?, in starts: UploadStarts) {
    (self.starts, self.flow, self.principal) = (starts, context.requestFlow, principal)
  }

  /// Returns the next message; nil at the end.
  ///
  /// - Parameters:
  ///   - mayWait: decides by the first message whether the upload takes a turn.
  ///   - read: reads the next message from the call's stream.
  package mutating func next<Message: Sendable>(
    isolation: isolated (any Actor)? = #isolation, mayWait: (Message) -> Bool, read: () async throws -> Message?
  ) async throws -> Message? {
    guard let flow, let principal, self.stage != .exempt else { return try await read() }
    if self.stage == .beforeFirstMessage {
      self.stage = .exempt
      guard let first = try await read() else { return nil }
      if try await flow.isComplete { return first }
      if mayWait(first) { try await self.begin(flow, of: principal) } else { flow.resume() }
      return first
    }
    if self.stage == .beforeTurn {
      guard try await flow.waitUntilReadableOrNeedsCredit() else { return try await read() }
      try await self.starts.waitForTurn(flow, of: principal)
      self.stage = .started
    }
    self.starts.note(flow, isIdle: true)
    defer { self.starts.note(flow, isIdle: false) }
    return try await read()
  }

  private mutating func begin(_ flow: RequestFlow, of principal: TreePath) async throws {
    self.stage = .started
    if self.starts.startEarly(flow, of: principal) { return }
    if try await flow.pause() {
      try await self.starts.waitForTurn(flow, of: principal)
    } else {
      self.stage = .beforeTurn
    }
  }

  package func end() { if let flow, self.principal != nil { self.starts.end(flow) } }
}
