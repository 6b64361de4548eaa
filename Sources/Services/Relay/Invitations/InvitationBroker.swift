// SPDX-License-Identifier: Apache-2.0

internal import Support
package import Trust

/// The open invitations of this process. It passes messages between the inviter and the person or process that joins.
/// Joining callers have no credential, so everything here is limited.
package final class InvitationBroker: Sendable {
  /// Limits for inviters, and for callers without a credential. The schema documents them.
  package struct Limits: Hashable, Sendable {
    /// The maximum number of open invitations. Principals share this limit, see `FairShare`.
    package var openMax = 64
    /// Open invitations of one principal.
    package var openInvitationsPerPrincipalMax = 16
    /// Calls that one invitation accepts in total.
    package var callsMax = 32
    /// Calls of one invitation that may wait for an answer at the same time.
    package var concurrentCallsPerInvitationMax = 4
    /// The timeout of an answer. The inviter issues a credential in this time.
    package var answerTimeout = Duration.seconds(60)
    package static let lifetimeMax = Duration.seconds(86_400)
    /// The maximum size of a message from the joining side.
    package static let questionByteCountMax = 24 << 10
    /// The maximum size of a message from the inviter.
    package static let answerByteCountMax = 1 << 20

    package init() {}
  }

  /// A message from the joining side to the inviter.
  package struct JoinerMessage: Sendable {
    package let call: UInt64
    package let message: InvitationMessage
  }

  /// An open invitation. Closed when it is released.
  package final class Invitation: Sendable {
    /// The messages from the joining side. The stream ends when the invitation is closed.
    package let questions: AsyncStream<JoinerMessage>
    private let invitationBroker: InvitationBroker
    private let id: [UInt8]
    private let place: SharedLimit.Reservation

    fileprivate init(
      _ invitationBroker: InvitationBroker, _ id: [UInt8], _ questions: AsyncStream<JoinerMessage>,
      _ place: SharedLimit.Reservation
    ) {
      self.invitationBroker = invitationBroker
      self.id = id
      self.questions = questions
      self.place = place
    }

    deinit { self.close() }

    /// Answers a message from the joining side. Does nothing if its sender has given up.
    package func answer(_ call: UInt64, _ message: InvitationMessage) {
      self.invitationBroker.end(call, of: self.id, .success(message))
    }

    /// Closes the invitation. From now on, callers cannot tell that it existed.
    package func close() { self.invitationBroker.close(self.id) }
  }

  private typealias Waiter = CheckedContinuation<InvitationMessage, any Error>

  private struct InvitationState {
    let questions: AsyncStream<JoinerMessage>.Continuation
    var waiters: [UInt64: Waiter] = [:]
    /// Number of calls so far.
    var callCount: UInt64 = 0
  }

  private let limits: Limits
  private let invitationLimit: SharedLimit
  private let state = Mutex<[[UInt8]: InvitationState]>([:])

  package init(_ limits: Limits = Limits()) {
    self.limits = limits
    self.invitationLimit = SharedLimit(limits.openMax, ownMax: limits.openInvitationsPerPrincipalMax)
  }

  /// Opens an invitation.
  ///
  /// - Parameter mayUseReserve: see `FairShare`.
  package func open(
    _ id: [UInt8], for principal: TreePath, mayUseReserve: Bool = false
  ) throws(MessageError) -> Invitation {
    guard let place = self.invitationLimit.reserve(for: principal, mayUseReserve: mayUseReserve) else {
      throw .limitReached("invitations", limit: self.limits.openMax)
    }
    let (questions, continuation) = AsyncStream.makeStream(of: JoinerMessage.self)
    let isNew = self.state.withLock { state in
      guard state[id] == nil else { return false }
      state[id] = InvitationState(questions: continuation)
      return true
    }
    guard isNew else { throw .invalid(field: "id") }
    return Invitation(self, id, questions, place)
  }

  /// Sends a message to the inviter, and waits for the answer.
  ///
  /// - Throws: `MessageError`: `permissionDenied` when the invitation does not exist or is closed.
  package func ask(_ id: [UInt8], _ message: InvitationMessage) async throws -> InvitationMessage {
    let call = try self.beginCall(id)
    return try await withTimeout(self.limits.answerTimeout, throwing: MessageError.expired) {
      try await self.waitForAnswer(to: call, id, message)
    }
  }

  private func beginCall(_ invitationID: [UInt8]) throws(MessageError) -> UInt64 {
    let number = self.state.withLock { state -> Result<UInt64, MessageError> in
      guard let open = state[invitationID] else { return .failure(.permissionDenied) }
      guard open.callCount < self.limits.callsMax else {
        return .failure(.limitReached("calls", limit: self.limits.callsMax))
      }
      state[invitationID]?.callCount += 1
      return .success(open.callCount + 1)
    }
    return try number.get()
  }

  private func waitForAnswer(to call: UInt64, _ invitationID: [UInt8], _ message: InvitationMessage) async throws
    -> InvitationMessage
  {
    try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { (waiter: Waiter) in
        let refusal = self.state.withLock { state -> (any Error)? in
          guard !Task.isCancelled else { return CancellationError() }
          guard let open = state[invitationID] else { return MessageError.permissionDenied }
          guard open.waiters.count < self.limits.concurrentCallsPerInvitationMax else {
            return MessageError.mailboxFull
          }
          state[invitationID]?.waiters[call] = waiter
          open.questions.yield(JoinerMessage(call: call, message: message))
          return nil
        }
        if let refusal { waiter.resume(throwing: refusal) }
      }
    } onCancel: {
      self.end(call, of: invitationID, .failure(CancellationError()))
    }
  }

  private func end(_ call: UInt64, of id: [UInt8], _ answer: Result<InvitationMessage, any Error>) {
    self.state.withLock { $0[id]?.waiters.removeValue(forKey: call) }?.resume(with: answer)
  }

  private func close(_ id: [UInt8]) {
    guard let open = self.state.withLock({ $0.removeValue(forKey: id) }) else { return }
    open.questions.finish()
    for waiter in open.waiters.values { waiter.resume(throwing: MessageError.permissionDenied) }
  }
}
