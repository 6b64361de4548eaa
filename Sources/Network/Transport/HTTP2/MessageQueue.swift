// SPDX-License-Identifier: Apache-2.0

/// A message as it was received.
struct ReceivedMessage {
  var bytes: [UInt8]
  var isCompressed = false
}

/// Messages in the order in which they came.
struct MessageQueue<Message> {
  /// Most calls have only this message, and need no array.
  private(set) var first: Message?
  private var messages: [Message?] = []
  /// Messages before this index have been taken.
  private var head = 0

  var isEmpty: Bool { self.first == nil }
  var count: Int { self.isEmpty ? 0 : 1 + self.messages.count - self.head }

  mutating func append(_ message: Message) {
    if self.isEmpty { self.first = message } else { self.messages.append(message) }
  }

  mutating func popFirst() -> Message? {
    let second: Message? = self.popSecond()
    return exchange(&self.first, with: second)
  }

  private mutating func popSecond() -> Message? {
    guard self.head < self.messages.count else { return nil }
    var message: Message?
    swap(&message, &self.messages[self.head])
    self.head += 1
    if self.head == self.messages.count {
      self.messages.removeAll(keepingCapacity: self.head <= Self.retainedCapacityMax)
      self.head = 0
    } else if self.head >= Self.retainedCapacityMax, self.head * 2 >= self.messages.count {
      self.messages.removeFirst(self.head)
      self.head = 0
    }
    return message
  }

  private static var retainedCapacityMax: Int { 64 }
}
