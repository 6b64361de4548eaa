// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SectorStore
private import Support

/// The sender's view of its stream: bytes sent, and the receiver's answers.
final class SnapshotFlowControl: Sendable {
  private struct State {
    var progress = SnapshotProgress()
    /// Whether the last request was written.
    var hasSentLastRequest = false
    /// The error that prevented reading the sender's store.
    var failure: StoreError?
    /// The sender's task, while it waits.
    var waiter: CheckedContinuation<Void, Never>?

    mutating func takeWaiter() -> CheckedContinuation<Void, Never>? {
      defer { self.waiter = nil }
      return self.waiter
    }
  }

  private let state = Mutex(State())

  /// Processes a response. Throws if no correct receiver would send it.
  func receive(_ response: Blocktree_V1_InstallResponse) throws(MemberError) -> SnapshotProgress {
    let (progress, waiter) = try self.state.withLock { state throws(MemberError) in
      let received = response.receivedByteCount
      guard !state.progress.isInstalled else { throw .invalid(field: "installed") }
      guard received >= state.progress.receivedByteCount, received <= state.progress.sentByteCount else {
        throw .invalid(field: "received_byte_count")
      }
      if response.installed {
        guard state.hasSentLastRequest, received == state.progress.sentByteCount else {
          throw .invalid(field: "installed")
        }
        state.progress.isInstalled = true
      }
      state.progress.receivedByteCount = received
      state.progress.queryByteCount += UInt64(response.query.count)
      state.progress.presentByteCount = max(state.progress.presentByteCount, response.presentByteCount)
      state.progress.missingByteCount = response.missingByteCount
      return (state.progress, state.takeWaiter())
    }
    waiter?.resume()
    return progress
  }

  /// Waits until the next request may be sent, and counts its bytes as sent. A single request may have any size.
  func waitToSend(_ byteCount: Int) async throws(CancellationError) {
    try await self.wait {
      // Check this before the request is counted, so that a single request may have any size.
      $0.progress.sentByteCount - $0.progress.receivedByteCount < SnapshotLimits.unacknowledgedByteCountMax
    }
    self.state.withLock { $0.progress.sentByteCount += UInt64(byteCount) }
  }

  /// Call this when everything was sent.
  func end() { self.state.withLock { $0.hasSentLastRequest = true } }

  func recordReadFailure(_ error: StoreError) { self.state.withLock { $0.failure = error } }
  var readFailure: StoreError? { self.state.withLock { $0.failure } }
  var isInstalled: Bool { self.state.withLock { $0.progress.isInstalled } }

  private func wait(until condition: @Sendable (State) -> Bool) async throws(CancellationError) {
    while !self.state.withLock({ condition($0) }) {
      if Task.isCancelled { throw CancellationError() }
      await withTaskCancellationHandler {
        await withCheckedContinuation { continuation in
          let mayWait = self.state.withLock { state in
            guard !Task.isCancelled, !condition(state) else { return false }
            state.waiter = continuation
            return true
          }
          if !mayWait { continuation.resume() }
        }
      } onCancel: {
        let waiter = self.state.withLock { $0.takeWaiter() }
        waiter?.resume()
      }
    }
  }
}

/// The progress of a snapshot transfer.
package struct SnapshotProgress: Hashable, Sendable {
  /// Bytes of items sent on this stream.
  package var sentByteCount: UInt64 = 0
  /// Bytes of items that the receiver has imported from this stream.
  package var receivedByteCount: UInt64 = 0
  /// Whether the receiver has created its new store.
  package var isInstalled = false
  /// Bytes of the receiver's queries for differences.
  package var queryByteCount: UInt64 = 0
  /// Bytes of blocks that the receiver has kept or received.
  package var presentByteCount: UInt64 = 0
  /// The receiver lacks at least so much disk space; 0 if unknown.
  package var missingByteCount: UInt64 = 0

  package init() {}
}
