// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Support
internal import SwiftProtobuf

/// Takes the lock for one `HoldLock` call, and tells the caller for how long it is valid.
final class LockCall: Sendable {
  /// The time for a node's answer after the wait has ended.
  private static let answerAllowance: Duration = .seconds(5)
  /// How far a program's new call can overtake the cancellation of its previous one.
  private static let cancellationAllowance: Duration = .milliseconds(100)
  /// The part of a call's timeout that can be promised. gRPC's C library announces a timeout that is up to 4 % too
  /// long, and cancels the call at the true one.
  private static let promisedPartOfTimeout: Double = 0.95

  let wasGranted: Flag = Flag()
  let callerLeft: Latch = Latch()
  /// Set when the lock has been released or abandoned.
  let ended: Latch = Latch()
  private let wasReplaced: Flag = Flag()
  private let request: Blocktree_V1_HoldLockRequest
  private let call: ByteCall
  private let start: ContinuousClock.Instant = .now

  init(_ request: Blocktree_V1_HoldLockRequest, _ call: ByteCall) { (self.request, self.call) = (request, call) }

  var lossError: BlocktreeError {
    guard self.wasReplaced.isSet else { return OpenFile.lockLost }
    if self.request.hasContent { return .heldFileGone }
    return BlocktreeError(
      code: .failedPrecondition, reason: .fenced, message: "the lock was lost, because its file was replaced")
  }

  /// No promise may go beyond this time, because the call's deadline releases the lock.
  private var promiseLimit: ContinuousClock.Instant? {
    self.call.deadline.map { self.start + ($0 - self.start) * Self.promisedPartOfTimeout }
  }

  private var isPastPromiseLimit: Bool { self.promiseLimit.map { $0 <= .now } ?? false }

  /// Returns when the caller has had the lock, and has lost it.
  ///
  /// - Parameter holders: the endpoint's calls that may still have the lock.
  func hold(_ client: Client, _ queues: LockQueues, after holders: [LockCall]) async throws {
    let request: Blocktree_V1_HoldLockRequest = self.request
    guard !request.hasContent || !request.shared else {
      throw BlocktreeError.invalid("A held file has an exclusive lock; omit shared or content.", field: "shared")
    }
    let deadline: ContinuousClock.Instant? = request.hasWaitMs ? self.start + .milliseconds(request.waitMs) : nil
    let turn: AsyncStream<Never> = queues.enter(ObjectIdentifier(self), for: request.path)
    defer { queues.leave(ObjectIdentifier(self), for: request.path) }
    var client: Client = client
    var holders: [LockCall] = holders
    if let deadline {
      // After the wait, one attempt gets the node's own refusal.
      try? await withTimeout(max(.zero, deadline - .now)) { for await _ in turn {} }
      let limit: Duration = max(.zero, deadline - .now) + Self.answerAllowance
      client.timeout = min(client.timeout ?? limit, limit)
    } else {
      for await _ in turn {}
    }
    // A lock that is lost before the caller knows of it is simply taken again.
    while !self.wasGranted.isSet {
      try Task.checkCancellation()
      if self.isPastPromiseLimit {
        throw BlocktreeError(code: .deadlineExceeded, message: "The call's deadline leaves no time to hold the lock.")
      }
      let body: @Sendable (RenewedLock) async throws -> Void = { [client] lock in
        queues.leave(ObjectIdentifier(self), for: request.path)
        try await self.report(lock, client)
      }
      do {
        if request.hasContent {
          try await client.withRenewedHeldFile(request.path, content: Array(request.content), until: deadline, body)
        } else {
          try await client.withRenewedLock(
            request.path, request.shared ? .shared : .exclusive, creating: request.shared ? nil : 0o644,
            until: deadline, body)
        }
      } catch let error as BlocktreeError where error.reason == .locked {
        guard await Self.awaitReleases(by: exchange(&holders, with: [])) else { throw error }
      } catch let error as BlocktreeError where error.reason == .fenced && deadline.map({ $0 > .now }) != false {
        continue
      } catch let error as BlocktreeError where deadline == nil && error.mayMeanProcessLoss && error.reason != .busy {
        try await Task.sleep(for: .seconds(1))
      }
    }
  }

  /// Waits until the cancelled calls among `holders` have released their locks. Returns whether any was cancelled.
  private static func awaitReleases(by holders: [LockCall]) async -> Bool {
    try? await withTimeout(Self.cancellationAllowance) { for holder in holders { await holder.callerLeft.wait() } }
    let leaving: [LockCall] = holders.filter(\.callerLeft.isSet)
    try? await withTimeout(OpenFile.maintenanceTimeout) { for holder in leaving { await holder.ended.wait() } }
    return !leaving.isEmpty
  }

  private func report(_ lock: RenewedLock, _ client: Client) async throws {
    do {
      try await race {
        try await self.sendPromises(for: lock)
      } against: {
        try await client.waitForReplacement(of: lock.file, at: self.request.path, orRemoval: self.request.hasContent)
        self.wasReplaced.set()
      }
    } catch  where Task.isCancelled {}
    guard self.wasGranted.isSet else { return }
    // This task may be cancelled, but the caller needs the warning, and time to stop.
    await Task {
      try? await withTimeout(Client.lockSafetyMargin) {
        try? await self.sendStop(for: lock)
        await self.callerLeft.wait()
      }
    }.value
    // A caller that has not cancelled may have missed the warning, and still rely on the last promise.
    if !self.callerLeft.isSet { lock.isAbandoned.set() }
  }

  private func sendPromises(for lock: RenewedLock) async throws {
    for await leaseEnd in lock.leaseEnds where !Task.isCancelled {
      if self.isPastPromiseLimit, !self.wasGranted.isSet { return }
      let end: ContinuousClock.Instant = min(leaseEnd - Client.lockSafetyMargin, self.promiseLimit ?? leaseEnd)
      let response: Blocktree_V1_HoldLockResponse = .with {
        $0.token = lock.token
        $0.validMs = UInt32(clamping: (end - .now).wholeMilliseconds)
        $0.validUntilMs = UInt64(clamping: (end - self.start).wholeMilliseconds)
      }
      guard response.validMs > 0 else {
        if self.request.hasContent, self.wasGranted.isSet { try await self.sendStop(for: lock) }
        continue
      }
      self.wasGranted.set()
      try await self.call.answered(response.serializedBytes())
    }
  }

  private func sendStop(for lock: RenewedLock) async throws {
    try await self.call.answered(Blocktree_V1_HoldLockResponse.with { $0.token = lock.token }.serializedBytes())
  }
}
