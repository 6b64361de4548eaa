// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
private import Support

/// Serves `HoldLock` with the client's own locks.
final class LockCalls: Sendable {
  /// The running calls, by the bytes of their path.
  private let calls: Mutex<[[UInt8]: [LockCall]]> = Mutex([:])
  private let queues: LockQueues = LockQueues()
  private let stopping: Latch = Latch()
  private let hasStopped: Flag = Flag()

  /// Warns the holders, gives them time to cancel, and ends all calls. Returns whether any were running.
  ///
  /// Call this before closing connections: a closed connection looks like a cancellation, which releases a lock.
  func stop() async -> Bool {
    self.stopping.set()
    let running: [LockCall] = self.calls.withLock { Array($0.values.joined()) }
    try? await withTimeout(Client.lockSafetyMargin * 2) { for call in running { await call.ended.wait() } }
    self.hasStopped.set()
    return !running.isEmpty
  }

  func serve(_ request: Blocktree_V1_HoldLockRequest, _ call: ByteCall, _ client: Client) async throws {
    let lock: LockCall = LockCall(request, call)
    let path: [UInt8] = Array(request.path.utf8)
    let holders: [LockCall] = self.calls.withLock { calls in
      defer { calls[path, default: []].append(lock) }
      return request.hasWaitMs ? calls[path, default: []].filter { $0.wasGranted.isSet || $0.callerLeft.isSet } : []
    }
    defer {
      self.calls.withLock { calls in
        calls[path]?.removeAll { $0 === lock }
        if calls[path]?.isEmpty == true { calls[path] = nil }
      }
      lock.ended.set()
    }
    guard !self.stopping.isSet else { throw Self.notServing }
    try await withTaskCancellationHandler {
      try await race {
        try await lock.hold(client, self.queues, after: holders)
      } against: {
        await self.stopping.wait()
      }
    } onCancel: {
      if !self.hasStopped.isSet { lock.callerLeft.set() }
    }
    try Task.checkCancellation()
    throw lock.wasGranted.isSet ? lock.lossError : Self.notServing
  }

  private static var notServing: BlocktreeError {
    BlocktreeError(code: .unavailable, reason: .notServing, message: "The local endpoint is stopping.")
  }
}
