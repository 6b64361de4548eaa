// SPDX-License-Identifier: Apache-2.0

private import DequeModule
private import Support

/// Decides what to report to the client of a resumable upload. A position is confirmed once it is durable.
final class UploadProgress: Sendable {
  struct Report: Sendable {
    /// The last confirmed position.
    let token: ResumeToken
    let receivedByteCount: UInt64
  }

  private struct State {
    var confirmed: ResumeToken
    /// Positions at the ends of messages, in order.
    var unconfirmed: Deque<ResumeToken> = []
    var dataSinceLastPosition: Int = 0
    var storedByteCount: UInt64 = 0
    var receivedByteCount: UInt64
    var failure: FilesystemError?
    var lastReceiptTime: ContinuousClock.Instant?
  }

  /// The least data between two positions, which limits their memory.
  private static let positionDistanceMin: Int = 32 << 10
  private static let receiptInterval: Duration = .seconds(1)

  /// Skips reports while the client does not read them. Throws when a piece cannot be stored.
  let reports: AsyncThrowingStream<Report, any Error>
  private let continuation: AsyncThrowingStream<Report, any Error>.Continuation
  private let state: Mutex<State>

  init(from start: ResumeToken) {
    (self.reports, self.continuation) = AsyncThrowingStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    self.state = Mutex(State(confirmed: start, receivedByteCount: start.byteCount))
  }

  /// The error of a piece that could not be stored.
  var failure: FilesystemError? { self.state.withLock { $0.failure } }
  var confirmedByteCount: UInt64 { self.state.withLock { $0.confirmed.byteCount } }

  /// - Parameter position: the state after a message with `dataByteCount` bytes of data.
  func noteReceived(dataByteCount: Int, upTo position: ResumeToken, at now: ContinuousClock.Instant) {
    self.state.withLock { state in
      state.receivedByteCount = position.byteCount
      state.dataSinceLastPosition += dataByteCount
      if state.dataSinceLastPosition >= Self.positionDistanceMin {
        state.unconfirmed.append(position)
        state.dataSinceLastPosition = 0
      }
      let isDue: Bool = state.lastReceiptTime.map { now - $0 >= Self.receiptInterval } ?? true
      if isDue { state.lastReceiptTime = now }
      self.report(&state, always: isDue)
    }
  }

  func noteStored(byteCount: UInt64) {
    self.state.withLock { state in
      state.storedByteCount = byteCount
      self.report(&state, always: true)
    }
  }

  func end(throwing error: FilesystemError? = nil) {
    self.state.withLock { $0.failure = error }
    self.continuation.finish(throwing: error)
  }

  private func report(_ state: inout State, always: Bool) {
    let former: UInt64 = state.confirmed.byteCount
    while let next = state.unconfirmed.first, next.byteCount <= state.storedByteCount {
      state.confirmed = state.unconfirmed.removeFirst()
    }
    guard always || state.confirmed.byteCount > former else { return }
    self.continuation.yield(Report(token: state.confirmed, receivedByteCount: state.receivedByteCount))
  }
}
