// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
internal import NIOCore

/// Ends the calls that this side makes over a connection when they time out. Each call has a ``StallTimeout``, which
/// does not count time in which the connection transfers data.
///
/// Belongs to the event loop of the connection.
final class CallDeadlines {
  /// The timeout of the task's next call; see ``NodeConnection/withStallTimeout(_:_:)``.
  @TaskLocal static var timeout: Duration?

  /// How often deadlines are checked.
  private static let checkInterval = TimeAmount.milliseconds(100)

  private let eventLoop: any EventLoop
  private let transferProgress: () -> ConnectionProgress
  private var calls: [ObjectIdentifier: (stream: HTTP2Stream, limit: StallTimeout)] = [:]
  private var isCheckScheduled = false

  /// - Parameter transferProgress: returns the progress of the connection.
  init(on eventLoop: any EventLoop, _ transferProgress: @escaping () -> ConnectionProgress) {
    self.eventLoop = eventLoop
    self.transferProgress = transferProgress
  }

  func add(_ stream: HTTP2Stream, _ timeout: Duration) {
    let now = AwakeInstant.now
    self.calls[ObjectIdentifier(stream)] = (
      stream, StallTimeout(until: now + timeout, from: now, self.transferProgress())
    )
    self.scheduleCheck()
  }

  func remove(_ stream: HTTP2Stream) { self.calls[ObjectIdentifier(stream)] = nil }

  private func scheduleCheck() {
    guard !self.isCheckScheduled, !self.calls.isEmpty else { return }
    self.isCheckScheduled = true
    self.eventLoop.assumeIsolated().scheduleTask(in: Self.checkInterval) {
      self.isCheckScheduled = false
      self.endTimedOutCalls()
      self.scheduleCheck()
    }
  }

  private func endTimedOutCalls() {
    let (now, transferProgress) = (AwakeInstant.now, self.transferProgress())
    for (id, var call) in self.calls {
      if call.limit.hasExpired(now, transferProgress) {
        self.calls[id] = nil
        call.stream.cancelWithStatus(Status(code: .deadlineExceeded, message: "The answer did not come in time."))
      } else {
        self.calls[id]?.limit = call.limit
      }
    }
  }
}

extension NodeConnection {
  /// Makes a call whose timeout runs only while the connection transfers nothing. A slow connection may need long for a
  /// large message, or for the data queued before the call.
  ///
  /// - Parameters:
  ///   - options: their timeout is used this way.
  ///   - call: makes exactly one call, over this connection.
  package func withStallTimeout<Answer>(
    _ options: CallOptions, _ call: (CallOptions) async throws -> Answer
  ) async throws -> Answer {
    guard let timeout = options.timeout else { return try await call(options) }
    var options = options
    options.timeout = nil
    return try await CallDeadlines.$timeout.withValue(timeout) { try await call(options) }
  }
}
