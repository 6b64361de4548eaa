// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import Support
internal import SwiftProtobuf
internal import Transport

// The lease that keeps the file open, and its end.
extension OpenFile {
  /// Whether the file was lost or closed.
  package var isOver: Bool { self.state.withLock { $0.isOver } }

  /// Whether the lease has ended, so that this program can no longer rely on the file.
  func isLeaseExpired(_ now: ContinuousClock.Instant) -> Bool { self.state.withLock { $0.leaseEnd <= now } }

  var isLeaseHalfOver: Bool { self.state.withLock { $0.leaseEnd - ContinuousClock.now < $0.lease / 2 } }

  /// The time of the next renewal, or the end of the lease if that is earlier.
  var nextLeaseCheck: ContinuousClock.Instant {
    self.state.withLock { state in
      guard let ask = state.nextRenewal, !state.isOver else { return state.leaseEnd }
      return min(ask, state.leaseEnd)
    }
  }

  /// Whether the lease must be renewed now.
  func isRenewalDue(_ now: ContinuousClock.Instant) -> Bool {
    self.state.withLock { state in !state.isOver && state.nextRenewal.map { $0 <= now } ?? false }
  }

  /// Whether to include this file in a renewal that is sent now. If so, call ``endRenewal(_:askedAt:)`` afterwards.
  func beginRenewal(_ now: ContinuousClock.Instant) -> Bool {
    self.state.withLock { state in
      guard !state.isOver, let ask = state.nextRenewal, ask <= now || state.leaseEnd - now < state.lease * 0.8 else {
        return false
      }
      state.nextRenewal = nil
      return true
    }
  }

  /// Renews the leases of files that are open at the same process. Returns nothing if there is no answer in time.
  func requestRenewalResults(_ addresses: [String]) async -> [Blocktree_V1_KeptFile] {
    let request = Blocktree_V1_KeepFilesRequest.with { $0.openFiles = addresses }
    guard case .kept(let response)? = try? await self.ask(request, timeout: Self.maintenanceTimeout) else { return [] }
    return response.files
  }

  /// Handles the answer to a renewal; nil if there was none.
  func endRenewal(_ receivedAnswer: Blocktree_V1_KeptFile?, askedAt moment: ContinuousClock.Instant) {
    self.state.withLock { state in
      if let receivedAnswer, receivedAnswer.leaseMs > 0 {
        state.leaseEnd = max(state.leaseEnd, moment + Self.safeLease(receivedAnswer.leaseMs))
      }
      if receivedAnswer?.hasLostLocks_p == true { state.hasLostLocks = true }
      if let receivedAnswer, !receivedAnswer.proof.isEmpty { state.accessProof = receivedAnswer.proof }
      // Renew after a third of the remaining lease. After a failure less remains, so the next attempt comes sooner.
      let now = ContinuousClock.now
      state.nextRenewal = now + max((state.leaseEnd - now) / 3, .milliseconds(100))
    }
    guard let receivedAnswer else { return }
    if receivedAnswer.leaseMs == 0 {
      self.markLost(all: true)
    } else if receivedAnswer.hasLostLocks_p {
      self.markLost(all: false)
    }
  }

  /// Renews the lease now, to learn whether the process still has the file.
  ///
  /// - Returns: whether the file has all its locks.
  /// - Throws: with the reason ``BlocktreeError/Reason/noSuchActor`` if the file is no longer open.
  func confirmLocks(within timeout: Duration) async throws -> Bool {
    let asked = ContinuousClock.now
    let request = Blocktree_V1_KeepFilesRequest.with { $0.openFiles = [self.address] }
    guard case .kept(let response) = try await self.ask(request, timeout: timeout), let kept = response.files.first
    else { throw BlocktreeError.malformedAnswer("result") }
    self.endRenewal(kept, askedAt: asked)
    guard kept.leaseMs > 0 else {
      throw BlocktreeError(code: .notFound, reason: .noSuchActor, message: "the file is not open any more")
    }
    return !kept.hasLostLocks_p
  }

  /// Proves to another process the rights that the file was opened with; empty if the process gave none.
  var accessProof: Data { self.state.withLock { $0.accessProof } }

  /// When the lease ends. Until then this program can rely on the file and its locks.
  var leaseEnd: ContinuousClock.Instant { self.state.withLock { $0.leaseEnd } }

  /// When the lease of the locks ends; nil if they are lost.
  var lockLeaseEnd: ContinuousClock.Instant? { self.state.withLock { $0.hasLostLocks ? nil : $0.leaseEnd } }

  /// Marks the locks, or the whole file, as lost, and wakes the tasks that wait for that.
  func markLost(all: Bool) {
    let waiters = self.state.withLock { state in
      state.hasLostLocks = true
      if all { state.isOver = true }
      defer { state.waiters = [:] }
      return Array(state.waiters.values)
    }
    for waiter in waiters { waiter.resume() }
  }

  /// Closes the file. If the process cannot be reached, it closes the file itself when the lease ends.
  package func close() async {
    self.client.core.shared.leaseRenewer.remove(self)
    let request = Blocktree_V1_CloseFilesRequest.with { $0.openFiles = [self.address] }
    if await !self.closeOverOpenConnection(request) {
      await Self.withMaintenanceTimeout { _ = try? await self.ask(request, timeout: Self.maintenanceTimeout) }
    }
    self.markLost(all: true)
  }

  /// Tries to close the file over the existing connection. This nearly always works, and needs no timer.
  ///
  /// - Returns: false if another attempt could succeed.
  private func closeOverOpenConnection(_ request: Blocktree_V1_CloseFilesRequest) async -> Bool {
    let connection = self.state.withLock { $0.connection }
    guard connection.isUsable else { return false }
    var options = CallOptions.defaults
    options.timeout = Self.maintenanceTimeout
    do {
      _ = try await self.cluster.pendingCalls.counting {
        try await self.streams.perform(request, over: connection, options)
      }
      return true
    } catch {
      return (try? BlocktreeError(thrown: error))?.isTransient != true
    }
  }

  /// Waits for `body`, but at most for ``maintenanceTimeout``.
  static func withMaintenanceTimeout(_ body: @escaping @Sendable () async -> Void) async {
    try? await withTimeout(self.maintenanceTimeout) { await body() }
  }
}
