// SPDX-License-Identifier: Apache-2.0

/// A message in a mailbox, with the data that the runtime needs.
///
/// A mailbox is a linked list of these objects, so that an empty one takes no memory.
class Envelope: @unchecked Sendable {
  // Unchecked: only `next` changes, under the lock of the cell, or after the queue has left the cell.
  /// nil unless the message is a question.
  let token: ReplyToken?
  fileprivate(set) var next: Envelope?

  init(token: ReplyToken?) { self.token = token }
}

final class TypedEnvelope<Message: Sendable>: Envelope, @unchecked Sendable {
  let message: Message

  init(_ message: Message, token: ReplyToken?) {
    self.message = message
    super.init(token: token)
  }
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
