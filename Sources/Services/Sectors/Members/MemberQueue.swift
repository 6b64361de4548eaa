// SPDX-License-Identifier: Apache-2.0

/// The stream that carries a message. Each member has two streams to every other member, so that urgent messages need
/// not wait for log entries.
package enum MessagePriority: Hashable, Sendable, CaseIterable {
  /// For all messages except log entries and the answers to them.
  case urgent
  case bulk
}

/// The messages queued for one stream. The queue is limited: when it is full, it drops the oldest urgent message, or
/// the new bulk message.
package struct MemberQueue: Sendable {
  private let priority: MessagePriority
  private var messages: [MemberMessage] = []
  private var byteCount = 0
  /// The number of messages dropped since the queue was created, also while the stream was closed.
  package private(set) var totalDroppedCount: UInt64 = 0

  package init(_ lane: MessagePriority) { self.priority = lane }

  package var isEmpty: Bool { self.messages.isEmpty }

  package mutating func add(_ message: MemberMessage) {
    switch self.priority {
    case .urgent:
      if self.messages.count >= MemberLimits.urgentCountMax {
        let oldest = self.messages.removeFirst()
        self.byteCount -= oldest.byteCount
        self.totalDroppedCount += 1
      }
    case .bulk:
      // An empty queue accepts a message of any size.
      let isFull =
        self.messages.count >= MemberLimits.bulkCountMax
        || !self.messages.isEmpty && self.byteCount + message.byteCount > MemberLimits.bulkByteCountMax
      if isFull {
        self.totalDroppedCount += 1
        return
      }
    }
    self.byteCount += message.byteCount
    self.messages.append(message)
  }

  /// Counts messages that the ``MemberLink`` dropped: before it queued them, or because they cannot be sent.
  package mutating func countDroppedByLink(_ count: Int = 1) { self.totalDroppedCount += UInt64(count) }

  /// Removes the messages to send next: all urgent ones, or bulk ones up to the size of a request.
  package mutating func dequeueBatch() -> [MemberMessage] {
    var count = 0
    var byteCount = 0
    while count < self.messages.count, self.priority == .urgent || byteCount < MemberLimits.requestByteCount {
      byteCount += self.messages[count].byteCount
      count += 1
    }
    self.byteCount -= byteCount
    if count == self.messages.count {
      defer { self.messages = [] }
      return self.messages
    }
    defer { self.messages.removeFirst(count) }
    return Array(self.messages[..<count])
  }

  package mutating func clear() {
    self.totalDroppedCount += UInt64(self.messages.count)
    self.messages = []
    self.byteCount = 0
  }
}
