// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Transport

/// Bytes moved for the operation being awaited, so that a timeout can pause while data flows.
///
/// The caller that sets a timeout assigns this to ``current``. The client's operations then register the connections
/// that they use. A task that waits for work started by another task calls ``beginWaiting(_:)``.
package final class AwaitedTransferProgress: Sendable {
  @TaskLocal package static var current: AwaitedTransferProgress?

  /// Something that a task waits for, until ``end()`` is called.
  package struct WaitToken: Sendable {
    fileprivate let progress: AwaitedTransferProgress
    fileprivate let number: Int

    package func end() { self.progress.end(self.number) }
  }

  private enum Source {
    case connection(NodeConnection)
    case other(AwaitedTransferProgress)

    var byteCount: UInt64 {
      switch self {
      case .connection(let connection): connection.transferProgress.byteCount
      case .other(let progress): progress.connectionByteCount
      }
    }
  }

  private struct AwaitedSource {
    let number: Int
    let source: Source
    let start: UInt64
    let byteCountMax: UInt64

    var byteCount: UInt64 {
      let count = self.source.byteCount
      return min(count - min(count, self.start), self.byteCountMax)
    }
  }

  private struct State {
    var finishedByteCount: UInt64 = 0
    var awaited: [AwaitedSource] = []
    var lastNumber = 0
  }

  private let state = Mutex(State())

  package init() {}

  /// Increases while data moves for the awaited operations, or data queued before them.
  package var connectionByteCount: UInt64 {
    let (passed, awaited) = self.state.withLock { ($0.finishedByteCount, $0.awaited) }
    return awaited.reduce(passed) { $0 + $1.byteCount }
  }

  /// Notes that the current task waits for work that another task does. From now on, the bytes of that work count here,
  /// too.
  ///
  /// - Parameter other: counts the bytes of that work.
  /// - Returns: nil if the current task counts no bytes, or if it does that work itself.
  package static func beginWaitingIfMeasured(_ other: AwaitedTransferProgress) -> WaitToken? {
    guard let current = self.current, current !== other else { return nil }
    // Do not limit the byte count here, because the other work limits it itself.
    return current.beginWaiting(.other(other), byteCountMax: .max)
  }

  /// Notes that the current task waits for an answer on a connection. All data that moves on the connection counts, up
  /// to the amount that can be queued before this operation.
  static func beginWaitingIfMeasured(_ connection: @autoclosure () -> NodeConnection?) -> WaitToken? {
    guard let current = self.current, let connection = connection() else { return nil }
    return current.beginWaiting(.connection(connection), byteCountMax: StallTimeout.queuedAheadByteCountMax)
  }

  /// Notes that the current task waits until earlier operations have finished with a connection.
  static func beginWaitingIfMeasured(behindOthersOf connection: NodeConnection) -> WaitToken? {
    self.current?.beginWaiting(.connection(connection), byteCountMax: .max)
  }

  private func beginWaiting(_ source: Source, byteCountMax: UInt64) -> WaitToken {
    let start = source.byteCount
    let number = self.state.withLock { state in
      state.lastNumber += 1
      state.awaited.append(
        AwaitedSource(number: state.lastNumber, source: source, start: start, byteCountMax: byteCountMax))
      return state.lastNumber
    }
    return WaitToken(progress: self, number: number)
  }

  private func end(_ number: Int) {
    guard let awaited = self.state.withLock({ $0.awaited.first { $0.number == number } }) else { return }
    let byteCount = awaited.byteCount
    // In one step: readers take each change of the sum for progress, even if it drops.
    self.state.withLock { state in
      guard let index = state.awaited.firstIndex(where: { $0.number == number }) else { return }
      state.awaited.remove(at: index)
      state.finishedByteCount += byteCount
    }
  }
}
