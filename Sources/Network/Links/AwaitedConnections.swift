// SPDX-License-Identifier: Apache-2.0

package import NIOCore
private import Support
package import Transport

/// The connections that other processes will dial at this process's request, by their tokens.
package final class AwaitedConnections: Sendable {
  private enum Slot {
    case empty
    case waiting(CheckedContinuation<any Channel, any Error>)
    case arrived(any Channel)
  }

  private let slots = Mutex<[LinkToken: Slot]>([:])

  package init() {}

  /// Accepts a connection with the token while `body` runs. A connection that was not collected by then is closed.
  package func withAwaitedConnection<Result>(
    _ token: LinkToken, _ body: () async throws -> Result
  ) async throws -> Result {
    self.slots.withLock { $0[token] = .empty }
    defer { self.remove(token) }
    return try await body()
  }

  /// Waits for the connection. Call it within ``withAwaitedConnection(_:_:)``.
  package func waitForConnection(_ token: LinkToken) async throws -> any Channel {
    try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        let result = self.slots.withLock { slots -> Result<any Channel, any Error>? in
          switch slots[token] {
          case .arrived(let channel):
            slots[token] = nil
            return .success(channel)
          case .empty where !Task.isCancelled:
            slots[token] = .waiting(continuation)
            return nil
          case .empty, .waiting, nil: return .failure(CancellationError())
          }
        }
        if let result { continuation.resume(with: result) }
      }
    } onCancel: {
      self.remove(token)
    }
  }

  /// Takes over a connection if it is awaited, and returns whether it was.
  package func deliver(_ channel: any Channel, _ token: LinkToken) -> Bool {
    let (isAwaited, waiter) = self.slots.withLock {
      slots -> (Bool, CheckedContinuation<any Channel, any Error>?) in
      switch slots[token] {
      case .empty:
        slots[token] = .arrived(channel)
        return (true, nil)
      case .waiting(let continuation):
        slots[token] = nil
        return (true, continuation)
      case .arrived, nil: return (false, nil)
      }
    }
    waiter?.resume(returning: channel)
    return isAwaited
  }

  private func remove(_ token: LinkToken) {
    switch self.slots.withLock({ $0.removeValue(forKey: token) }) {
    case .arrived(let channel): channel.close(promise: nil)
    case .waiting(let continuation): continuation.resume(throwing: CancellationError())
    case .empty, nil: break
    }
  }
}
