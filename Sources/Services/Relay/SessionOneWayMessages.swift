// SPDX-License-Identifier: Apache-2.0

internal import DequeModule

/// The messages of a session that were sent and need no answer, in order, until the caller knows their outcome.
///
/// The caller gets the number of received messages, and applies it to the oldest ones that it has sent. So a message
/// that is received before an earlier one needs a result of its own. Callers that do not accept such results learn of
/// it later, with the earlier message.
struct SessionOneWayMessages {
  private enum Stage {
    case waiting
    /// Received, and reported when all earlier messages have an outcome. Clients that accept results for such messages
    /// get one at once instead: see `resultSent`.
    case received
    /// The caller got a result for this message.
    case resultSent
  }

  /// Whether the caller accepts results for messages that were received.
  var callerAcceptsDeliveryReceipts = false
  private var messages = Deque<(id: UInt64, stage: Stage)>()
  /// The number of the first message. Each added message gets the next number.
  private var firstNumber = 0
  /// Received messages that the caller has not been told about.
  private var unreportedReceivedCount = 0

  /// The number that the next message gets.
  var nextNumber: Int { self.firstNumber + self.messages.count }

  /// The number of operations that these messages count as: one, so that the session lasts until all have an outcome,
  /// and one more for each message beyond a limit.
  var chargedOperationCount: Int {
    self.messages.isEmpty ? 0 : 1 + max(0, self.messages.count - MessageLimits.sessionUnconfirmedMessagesMax)
  }

  mutating func add(_ id: UInt64) { self.messages.append((id, .waiting)) }

  /// Records the outcome of messages.
  ///
  /// - Returns: the ids of the messages that need a result of their own.
  mutating func recordOutcomeReturningIDsToAnswer(_ numbers: Range<Int>, isReceived: Bool) -> [UInt64] {
    var ids: [UInt64] = []
    for number in numbers {
      let index = number - self.firstNumber
      guard self.messages.indices.contains(index), self.messages[index].stage == .waiting else { continue }
      let isCounted = isReceived && (index == 0 || !self.callerAcceptsDeliveryReceipts)
      if !isCounted { ids.append(self.messages[index].id) }
      self.messages[index].stage = isCounted ? .received : .resultSent
      self.removeCompleted()
    }
    return ids
  }

  private mutating func removeCompleted() {
    while let first = self.messages.first, first.stage != .waiting {
      if first.stage == .received { self.unreportedReceivedCount += 1 }
      self.messages.removeFirst()
      self.firstNumber += 1
    }
  }

  /// Returns and resets the number of received messages to report.
  mutating func takeReceivedCount() -> Int {
    defer { self.unreportedReceivedCount = 0 }
    return self.unreportedReceivedCount
  }
}
