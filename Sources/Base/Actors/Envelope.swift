// SPDX-License-Identifier: Apache-2.0

/// A message in a mailbox, with the data that the runtime needs.
///
/// A mailbox is a linked list of these objects, so that an empty one takes no memory.
class Envelope: @unchecked Sendable {
  // Unchecked: `message` and `kind` never change. `next` and `isCancelled` have one owner at a time: first the sender,
  // then the lock of the cell, then the handler.
  let kind: Kind
  fileprivate(set) var next: Envelope?
  /// The sender was cancelled before the mailbox had room.
  var isCancelled = false

  enum Kind: Sendable {
    case tell
    /// A message whose sender waits for room.
    case waiting(SendWaiter)
    case ask(AnyReplyToken)
    case notice(Watch)
  }

  init(_ kind: Kind) { self.kind = kind }

  /// The name of the message's type, for dead letters.
  var typeName: String { "" }
}

final class TypedEnvelope<Message: Sendable>: Envelope, @unchecked Sendable {
  let message: Message

  init(_ message: Message, _ kind: Kind) {
    self.message = message
    super.init(kind)
  }

  override var typeName: String { String(reflecting: Message.self) }
}

/// A queue of messages. Remove them one by one: releasing a long linked list at once would overflow the stack.
struct EnvelopeQueue {
  private var head: Envelope?
  private unowned(unsafe) var tail: Envelope?
  private(set) var count = 0

  var isEmpty: Bool { self.head == nil }

  mutating func append(_ envelope: Envelope) {
    if let tail = self.tail { tail.next = envelope } else { self.head = envelope }
    self.tail = envelope
    self.count += 1
  }

  mutating func popFirst() -> Envelope? {
    guard let first = self.head else { return nil }
    self.head = first.next
    first.next = nil
    if self.head == nil { self.tail = nil }
    self.count -= 1
    return first
  }
}
