// SPDX-License-Identifier: Apache-2.0

internal import DequeModule
private import Support

/// Gets the outcome of messages that were sent together and need no answer.
///
/// Each message is reported once, alone or together with others. The handler is called on any thread, and must not
/// block. The range has the indices of the reported messages. The error is nil when the program has received them, or
/// does not confirm messages.
typealias SendOutcomeHandler = @Sendable (Range<Int>, MessageError?) -> Void

/// The messages that a program has been sent and has not confirmed, in order.
struct PendingMessageOutcomes {
  /// Messages that were sent together.
  private struct Batch {
    var indices: Range<Int>
    let settle: SendOutcomeHandler
  }

  struct Outcome: Sendable {
    let indices: Range<Int>
    let error: MessageError?
    fileprivate let handler: SendOutcomeHandler

    func settle() { self.handler(self.indices, self.error) }
  }

  private var batches = Deque<Batch>()
  private(set) var count = 0

  mutating func add(_ count: Int, _ settle: @escaping SendOutcomeHandler) {
    self.batches.append(Batch(indices: 0..<count, settle: settle))
    self.count += count
  }

  /// Removes the oldest messages: first those that the program has received, then those that it has refused.
  ///
  /// - Returns: nil if fewer messages are unconfirmed.
  mutating func confirm(received: Int, refused: Int) -> [Outcome]? {
    guard received >= 0, refused >= 0, received <= self.count, refused <= self.count - received else { return nil }
    return self.remove(received, nil) + self.remove(refused, .mailboxFull)
  }

  /// Removes all messages, and returns them as `stopped`, because the program will not confirm them any more.
  mutating func end() -> [Outcome] { self.remove(self.count, .stopped) }

  private mutating func remove(_ count: Int, _ error: MessageError?) -> [Outcome] {
    var outcomes: [Outcome] = []
    var rest = count
    while rest > 0, let batch = self.batches.popFirst() {
      let end = batch.indices.lowerBound + min(rest, batch.indices.count)
      outcomes.append(Outcome(indices: batch.indices.lowerBound..<end, error: error, handler: batch.settle))
      rest -= end - batch.indices.lowerBound
      if end < batch.indices.upperBound {
        self.batches.prepend(Batch(indices: end..<batch.indices.upperBound, settle: batch.settle))
      }
    }
    self.count -= count
    return outcomes
  }
}

/// The unconfirmed messages of an attached program, guarded by a lock.
final class MessageConfirmationTracker: Sendable {
  private struct State {
    var messages = PendingMessageOutcomes()
    var hasEnded = false
  }

  private let state = Mutex(State())

  /// Passes messages to the program, and records them as unconfirmed.
  ///
  /// - Parameter hand: passes all messages, or none and returns false. It is called under the lock, so that messages
  ///   are recorded in order, and before the program can confirm them.
  /// - Returns: why no message was passed; nil on success.
  func add(_ count: Int, _ settle: @escaping SendOutcomeHandler, hand: () -> Bool = { true }) -> MessageError? {
    self.state.withLock { state in
      if state.hasEnded { return .stopped }
      guard state.messages.count + count <= MessageLimits.unconfirmedMessagesMax, hand() else { return .mailboxFull }
      state.messages.add(count, settle)
      return nil
    }
  }

  /// - Throws: `invalid` if fewer messages are unconfirmed.
  func confirm(received: Int, refused: Int) throws(MessageError) {
    guard let outcomes = self.state.withLock({ $0.messages.confirm(received: received, refused: refused) }) else {
      throw .invalid(field: "received")
    }
    for outcome in outcomes { outcome.settle() }
  }

  /// Rejects messages from now on. The senders of unconfirmed messages get `stopped`.
  func end() {
    let outcomes = self.state.withLock { state in
      state.hasEnded = true
      return state.messages.end()
    }
    for outcome in outcomes { outcome.settle() }
  }
}
