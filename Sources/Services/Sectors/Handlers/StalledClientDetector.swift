// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
private import Support

/// Detects that the other side of a stream has stopped. Counts only the time in which this side waits for it, because
/// our own steps can take any time in a large store.
final class StalledClientDetector: Sendable {
  /// The time counts while `waitCount` is positive.
  private let state: Mutex<(waitCount: Int, since: ContinuousClock.Instant)> = Mutex((0, .now))

  func noteActivity() { self.changeWaitCount(by: 0) }

  /// Counts the time of `body`.
  func waiting<Value, Failure>(
    isolation: isolated (any Actor)? = #isolation, _ body: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    self.changeWaitCount(by: 1)
    defer { self.changeWaitCount(by: -1) }
    return try await body()
  }

  /// A writer whose writes count as waiting.
  func watching<Element>(_ writer: RPCWriter<Element>) -> RPCWriter<Element> {
    RPCWriter(wrapping: WatchedWriter(writer: writer, detector: self))
  }

  private func changeWaitCount(by change: Int) { self.state.withLock { $0 = ($0.waitCount + change, .now) } }

  /// Returns once this side has waited for this long without a sign of the other.
  func waitUntilIdle(_ time: Duration) async throws {
    while true {
      let deadline: ContinuousClock.Instant = self.state.withLock { $0.waitCount > 0 ? $0.since : .now } + time
      if deadline <= .now { return }
      try await Task.sleep(until: deadline, clock: .continuous)
    }
  }
}

private struct WatchedWriter<Element: Sendable>: RPCWriterProtocol {
  let writer: RPCWriter<Element>
  let detector: StalledClientDetector

  func write(_ element: Element) async throws {
    try await self.detector.waiting { try await self.writer.write(element) }
  }

  func write(contentsOf elements: some Sequence<Element>) async throws {
    for element in elements { try await self.write(element) }
  }
}
