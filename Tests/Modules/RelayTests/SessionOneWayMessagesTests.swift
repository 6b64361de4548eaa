// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Relay

@Suite("Messages without an answer in a session")
struct SessionOneWayMessagesTests {
  /// Messages with the ids 10, 20 and so on.
  private static func sends(_ count: Int, takesResults: Bool) -> SessionOneWayMessages {
    var sends = SessionOneWayMessages()
    sends.callerAcceptsDeliveryReceipts = takesResults
    for number in 0..<count {
      #expect(sends.nextNumber == number)
      sends.add(UInt64(number + 1) * 10)
    }
    return sends
  }

  @Test("Outcomes are counted in the order of sending", arguments: [true, false])
  func counted(takesResults: Bool) {
    var sends = Self.sends(5, takesResults: takesResults)
    #expect(sends.recordOutcomeReturningIDsToAnswer(0..<2, isReceived: true) == [])
    #expect(sends.takeReceivedCount() == 2)
    #expect(sends.recordOutcomeReturningIDsToAnswer(2..<3, isReceived: false) == [30])
    #expect(sends.recordOutcomeReturningIDsToAnswer(3..<5, isReceived: true) == [])
    #expect(sends.takeReceivedCount() == 2)
    #expect(sends.takeReceivedCount() == 0)
    #expect(sends.chargedOperationCount == 0 && sends.nextNumber == 5)
  }

  @Test("A message received before earlier ones gets a result of its own")
  func results() {
    var sends = Self.sends(4, takesResults: true)
    #expect(sends.recordOutcomeReturningIDsToAnswer(2..<4, isReceived: true) == [30, 40])
    #expect(sends.takeReceivedCount() == 0)
    #expect(sends.recordOutcomeReturningIDsToAnswer(0..<1, isReceived: true) == [])
    #expect(sends.takeReceivedCount() == 1)
    #expect(sends.recordOutcomeReturningIDsToAnswer(1..<2, isReceived: false) == [20])
    #expect(sends.takeReceivedCount() == 0)
    #expect(sends.chargedOperationCount == 0)
  }

  @Test("Outcomes wait for earlier messages if the caller accepts no single results")
  func order() {
    var sends = Self.sends(4, takesResults: false)
    #expect(sends.recordOutcomeReturningIDsToAnswer(1..<3, isReceived: true) == [])
    #expect(sends.takeReceivedCount() == 0)
    #expect(sends.recordOutcomeReturningIDsToAnswer(0..<1, isReceived: false) == [10])
    #expect(sends.takeReceivedCount() == 2)
    #expect(sends.chargedOperationCount == 1)
  }

  @Test("Each message has exactly one outcome")
  func once() {
    var sends = Self.sends(2, takesResults: true)
    #expect(sends.recordOutcomeReturningIDsToAnswer(1..<2, isReceived: true) == [20])
    #expect(sends.recordOutcomeReturningIDsToAnswer(1..<7, isReceived: false) == [])
    #expect(sends.recordOutcomeReturningIDsToAnswer(0..<1, isReceived: true) == [])
    #expect(sends.recordOutcomeReturningIDsToAnswer(0..<2, isReceived: false) == [])
    #expect(sends.takeReceivedCount() == 1)
  }

  @Test("Many messages count as several operations, a few as one")
  func operations() {
    var sends = Self.sends(MessageLimits.sessionUnconfirmedMessagesMax, takesResults: true)
    #expect(sends.chargedOperationCount == 1)
    for id in 1...3 { sends.add(UInt64(id)) }
    #expect(sends.chargedOperationCount == 4)
    #expect(sends.recordOutcomeReturningIDsToAnswer(0..<2, isReceived: true) == [])
    #expect(sends.chargedOperationCount == 2)
  }
}
