// SPDX-License-Identifier: Apache-2.0

internal import Actors

/// Messages that need no answer. The sender learns whether the program has received the message. If the program does
/// not confirm messages, the sender learns only that the message is waiting for it.
extension MessageHub {
  /// Sends a message to a program, chosen by service or by address.
  ///
  /// - Parameters:
  ///   - lifetime: how long the message stays valid. If it is nil, there is no limit, but the wait for a confirmation
  ///     ends after `MessageLimits.timeoutMax`.
  ///   - settle: called once with the outcome, on any thread, possibly before this method returns. The outcome is nil
  ///     when the program has received the message, or when the message waits for a program that does not confirm
  ///     messages. It must not block.
  /// - Throws: `MessageError` if no program can accept the message. Then `settle` is not called.
  package func send(
    _ destination: MessageDestination, from sender: MessageSenderIdentity, _ payload: MessagePayload,
    lifetime: Duration?,
    then settle: @escaping @Sendable (MessageError?) -> Void = { _ in }
  ) throws(MessageError) {
    let receiver = try self.reserveReceiver(destination, from: sender)
    let message = try self.makeMessage(destination, from: sender, payload, until: lifetime.map { .now + $0 })
    guard receiver.confirms else {
      try self.putInMailbox(message, to: receiver, of: destination)
      return settle(nil)
    }
    receiver.actor.ask(
      message, within: lifetime ?? MessageLimits.timeoutMax, as: { .confirmedTell($0, receiver.place) }
    ) { result in
      switch result {
      case .success(let error): settle(error)
      case .failure(let error): settle(MessageError(error, of: destination))
      }
    }
  }

  /// Sends a message that needs no answer, and waits until the program has received it. If the program does not confirm
  /// messages, returns as soon as the message waits in its mailbox.
  ///
  /// - Throws: `MessageError`; `CancellationError`. After `expired`, `stopped` and `CancellationError`, the program may
  ///   have received the message.
  func sendAndAwaitReceipt(
    _ destination: MessageDestination, from sender: MessageSenderIdentity, _ payload: MessagePayload,
    lifetime: Duration?
  ) async throws {
    let receiver = try self.reserveReceiver(destination, from: sender)
    let message = try self.makeMessage(destination, from: sender, payload, until: lifetime.map { .now + $0 })
    guard receiver.confirms else { return try self.putInMailbox(message, to: receiver, of: destination) }
    let refusal: MessageError?
    do throws(AskError) {
      refusal = try await receiver.actor.ask(message, within: lifetime ?? MessageLimits.timeoutMax) {
        MailboxMessage.confirmedTell($0, receiver.place)
      }
    } catch .cancelled {
      throw CancellationError()
    } catch {
      refusal = MessageError(error, of: destination)
    }
    if let refusal { throw refusal }
  }

  private func putInMailbox(
    _ message: IncomingMessage, to receiver: Receiver, of destination: MessageDestination
  ) throws(MessageError) {
    switch receiver.actor.offer(.tell(message, receiver.place)) {
    case .accepted: return
    case .full: throw .mailboxFull
    case .stopped: throw destination.notFoundError
    }
  }

  /// Sends several messages if the programs can take them immediately and no earlier message is waiting. This needs no
  /// room in a mailbox and wakes no task.
  ///
  /// - Parameter settle: called with the outcome of the messages that were sent.
  /// - Returns: the number of messages sent, counted from the first.
  func sendIfIdle(
    _ destination: MessageDestination, _ messages: [IncomingMessage],
    then settle: @escaping SendOutcomeHandler = { _, _ in }
  ) -> Int {
    guard let receivers = try? self.receivers(destination), let first = receivers.first else { return 0 }
    if receivers.count == 1 { return self.deliverIfIdle(messages, to: first, settle) ? messages.count : 0 }
    // With several programs, choose one for each message.
    var count = 0
    while count < messages.count, let next = try? self.receivers(destination).first {
      let index = count
      guard self.deliverIfIdle([messages[index]], to: next, { settle(index..<index + 1, $1) }) else { break }
      count += 1
    }
    return count
  }

  private func deliverIfIdle(
    _ messages: [IncomingMessage], to actor: ActorRef<MailboxMessage>, _ settle: @escaping SendOutcomeHandler
  ) -> Bool {
    guard let program = self.program(of: actor) else { return false }
    return actor.runIfIdle { program.deliverNow(messages, then: settle) }
  }
}

extension MessageError {
  /// Converts the reason why a program did not answer, or did not confirm a message.
  init(_ error: AskError, of destination: MessageDestination) {
    switch error {
    // The program ended before it handled the message.
    case .stopped where destination.service == nil: self = .noSuchActor
    case .stopped, .failed, .unanswered, .cancelled: self = .stopped
    case .expired: self = .expired
    case .mailboxFull: self = .mailboxFull
    }
  }
}
