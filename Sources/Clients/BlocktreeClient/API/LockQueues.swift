// SPDX-License-Identifier: Apache-2.0

private import Support

/// Lets only a few calls for each path wait at a node, in the order of their arrival.
///
/// A node asks its leader several times a second for each waiter. A thousand of them would delay the renewals.
final class LockQueues: Sendable {
  private typealias Waiter = (id: ObjectIdentifier, turn: AsyncStream<Never>.Continuation)

  private static let contendersMax: Int = 8

  private let queues: Mutex<[[UInt8]: [Waiter]]> = Mutex([:])

  /// Returns a stream that ends when the call may ask a node.
  func enter(_ call: ObjectIdentifier, for path: String) -> AsyncStream<Never> {
    let (stream, turn) = AsyncStream.makeStream(of: Never.self)
    self.change(path) { $0.append((call, turn)) }
    return stream
  }

  /// Removes a call that has its lock, or has ended.
  func leave(_ call: ObjectIdentifier, for path: String) { self.change(path) { $0.removeAll { $0.id == call } } }

  private func change(_ path: String, _ body: (inout [Waiter]) -> Void) {
    let key: [UInt8] = Array(path.utf8)
    let first: [Waiter] = self.queues.withLock { queues in
      var queue: [Waiter] = queues.removeValue(forKey: key) ?? []
      body(&queue)
      if !queue.isEmpty { queues[key] = queue }
      return Array(queue.prefix(Self.contendersMax))
    }
    for waiter in first { waiter.turn.finish() }
  }
}
