// SPDX-License-Identifier: Apache-2.0

internal import Actors
internal import Support

/// An attached program: its current calls and its unconfirmed messages. Its actor passes messages to it one at a time.
/// Replies and confirmations come from its stream.
final class Program: Sendable {
  /// Passes one message to the program's stream. The number identifies a call; 0 for other messages.
  typealias DeliverMessage = @Sendable (IncomingMessage, UInt64) async throws -> Void

  /// Passes several messages that need no answer, or none of them.
  typealias DeliverBatch = @Sendable ([IncomingMessage]) -> Bool

  struct Ended: Error {}

  private struct CallsInProgress {
    /// By call number. Releasing an entry without an answer tells the caller that none will come.
    var calls: [UInt64: Ask<IncomingMessage, ProgramReply>] = [:]
    var lastCallNumber: UInt64 = 0
    var hasEnded = false
    /// The program's actor, while it waits for a call to finish. At most one.
    var waiter: CheckedContinuation<Void, Never>?
  }

  private let concurrency: Int
  private let deliverMessage: DeliverMessage
  private let deliverBatch: DeliverBatch
  private let confirmations: MessageConfirmationTracker?
  private let callsInProgress = Mutex(CallsInProgress())

  /// How often to check for abandoned calls while the program is fully occupied.
  private static let abandonedCallCheckInterval = Duration.milliseconds(250)

  /// - Parameter confirms: whether the program confirms messages that need no answer.
  init(concurrency: Int, confirms: Bool, hand: @escaping DeliverMessage, handNow: @escaping DeliverBatch) {
    self.concurrency = concurrency
    self.confirmations = confirms ? MessageConfirmationTracker() : nil
    self.deliverMessage = hand
    self.deliverBatch = handNow
  }

  var confirmsMessages: Bool { self.confirmations != nil }

  /// Passes several messages that need no answer, or none of them. Call it only with exclusive access to the program's
  /// actor, see `ActorRef.runIfIdle`.
  ///
  /// - Parameter settle: called with the outcome. Not called if no message was passed.
  func deliverNow(_ messages: [IncomingMessage], then settle: @escaping SendOutcomeHandler) -> Bool {
    if let confirmations { return confirmations.add(messages.count, settle) { self.deliverBatch(messages) } == nil }
    guard self.deliverBatch(messages) else { return false }
    settle(0..<messages.count, nil)
    return true
  }

  /// Settles the oldest unconfirmed messages: the program has received the first ones, and dropped the next ones.
  ///
  /// - Throws: `invalid` if fewer messages are unconfirmed, or the program does not confirm messages.
  func confirm(received: Int, refused: Int) throws(MessageError) {
    guard let confirmations else { throw .invalid(field: "received") }
    try confirmations.confirm(received: received, refused: refused)
  }

  /// Passes a message to the program. Before a call, waits while the program handles as many calls as it accepts at a
  /// time.
  ///
  /// - Throws: `Ended`, and the errors of `deliverMessage`. Then the program gets no more messages.
  func deliver(_ message: MailboxMessage) async throws {
    switch message {
    case .tell(let message, _):
      // Drop a message after the deadline that its sender has set.
      if !message.isExpired { try await self.deliverMessage(message, 0) }
    case .confirmedTell(let ask, _):
      // If the sender has given up, the message must not be delivered.
      guard !ask.isAnsweredOrAbandoned else { return }
      let refusal = self.confirmations?.add(1, { _, error in ask.reply(error) })
      if let refusal { ask.reply(refusal) } else { try await self.deliverMessage(ask.request, 0) }
    case .call(let ask, _):
      while !ask.isAnsweredOrAbandoned {
        guard let number = try self.registerCallUnlessBusy(ask) else {
          await self.waitForNextReply()
          continue
        }
        return try await self.deliverMessage(ask.request, number)
      }
    }
  }

  /// Registers a call; nil if the program is fully occupied. Abandoned calls do not count.
  private func registerCallUnlessBusy(_ ask: Ask<IncomingMessage, ProgramReply>) throws -> UInt64? {
    let (number, gone) = try self.callsInProgress.withLock {
      state throws -> (UInt64?, [Ask<IncomingMessage, ProgramReply>]) in
      guard !state.hasEnded else { throw Ended() }
      var gone: [Ask<IncomingMessage, ProgramReply>] = []
      if state.calls.count >= self.concurrency {
        for (number, call) in state.calls where call.isAnsweredOrAbandoned {
          state.calls[number] = nil
          gone.append(call)
        }
      }
      guard state.calls.count < self.concurrency else { return (nil, gone) }
      state.lastCallNumber += 1
      state.calls[state.lastCallNumber] = ask
      return (state.lastCallNumber, gone)
    }
    // Release the calls outside the lock, because this notifies their callers.
    withExtendedLifetime(gone) {}
    return number
  }

  private func waitForNextReply() async {
    try? await withTimeout(Self.abandonedCallCheckInterval) {
      await withTaskCancellationHandler {
        await withCheckedContinuation { continuation in
          let former = self.callsInProgress.withLock { state -> CheckedContinuation<Void, Never>? in
            // A reply may have come since the caller looked.
            let mayContinue = state.hasEnded || state.calls.count < self.concurrency
            if mayContinue || Task.isCancelled { return continuation }
            defer { state.waiter = continuation }
            return state.waiter
          }
          former?.resume()
        }
      } onCancel: {
        self.resumeReplyWaiter()
      }
    }
  }

  private func resumeReplyWaiter() {
    let waiter = self.callsInProgress.withLock { $0.waiter.take() }
    waiter?.resume()
  }

  /// Accepts a reply. Ignored if the caller has given up.
  func reply(_ reply: ProgramReply, to callNumber: UInt64) {
    let call = self.callsInProgress.withLock { $0.calls.removeValue(forKey: callNumber) }
    call?.reply(reply)
    self.resumeReplyWaiter()
  }

  /// Rejects messages and replies from now on, and releases all calls. Unconfirmed messages count as lost.
  func end() {
    let calls = self.callsInProgress.withLock { state in
      state.hasEnded = true
      defer { state.calls = [:] }
      return state.calls
    }
    // Release the calls outside the lock, because this notifies their callers.
    withExtendedLifetime(calls) {}
    self.confirmations?.end()
    self.resumeReplyWaiter()
  }
}

/// The actor of a program. Messages for the program wait in its mailbox.
struct ProgramActor: ActorBehaviour {
  let attachedProgram: Program

  mutating func receive(_ message: MailboxMessage, in _: ActorContext<MailboxMessage>) async throws {
    try await self.attachedProgram.deliver(message)
  }

  mutating func end() { self.attachedProgram.end() }
}
