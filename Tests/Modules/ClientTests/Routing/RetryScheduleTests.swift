// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import SwiftProtobuf
import TestSupport
import Testing
import Transport

@Suite("Retries of a call")
struct RetryScheduleTests {
  let now = RetrySchedule.Instant.now
  let broken = BlocktreeError(code: .unavailable, message: "", retry: .elsewhere)
  let busy = BlocktreeError(
    code: .resourceExhausted, reason: .busy, message: "", retry: .later, retryDelay: .milliseconds(700))

  @Test("Delays grow up to a limit")
  func backoff() {
    var random = SeededRandom()
    var schedule = RetrySchedule(timeout: .seconds(60), patience: .zero, now: self.now)
    var last: Duration = .zero
    for attempt in 0..<12 {
      guard
        let delay = schedule.delay(
          after: self.broken, wasSent: true, isRepeatable: true, now: self.now, using: &random)
      else {
        Issue.record("seed \(random.seed)")
        return
      }
      let step = min(RetrySchedule.initialDelay * (1 << attempt), RetrySchedule.maxDelay)
      #expect(delay >= step * 0.5 && delay <= step, "seed \(random.seed)")
      last = delay
    }
    #expect(last >= RetrySchedule.maxDelay * 0.5)
    let end = self.now + .milliseconds(59_999)
    #expect(schedule.delay(after: self.broken, wasSent: true, isRepeatable: true, now: end, using: &random) == nil)
    #expect(schedule.remaining(end) == .milliseconds(1))
  }

  @Test("A process can ask for a delay of at most an hour")
  func longestDelay() {
    let failure = Blocktree_V1_Failure.with {
      $0.code = 8
      $0.reason = "BUSY"
      $0.metadata = ["retry_delay_ms": "\(Int.max)"]
    }
    #expect(BlocktreeError(failure).retryDelay == .seconds(3_600))
  }

  @Test("A call is not retried if it might be applied twice")
  func unsafe() {
    var random = SeededRandom()
    var schedule = RetrySchedule(timeout: nil, patience: .seconds(1), now: self.now)
    #expect(
      schedule.delay(after: self.broken, wasSent: true, isRepeatable: false, now: self.now, using: &random) == nil)
    #expect(
      schedule.delay(after: self.broken, wasSent: false, isRepeatable: false, now: self.now, using: &random) != nil)
    // A busy process has done nothing.
    #expect(
      schedule.delay(after: self.busy, wasSent: true, isRepeatable: false, now: self.now, using: &random) != nil)
  }

  @Test("A call is not retried if that cannot help")
  func final() {
    var random = SeededRandom()
    var schedule = RetrySchedule(timeout: .seconds(60), patience: .seconds(60), now: self.now)
    for error in [
      BlocktreeError(code: .notFound, reason: .notFound, message: ""),
      BlocktreeError(code: .deadlineExceeded, message: ""),
      BlocktreeError(code: .resourceExhausted, reason: .noSpace, message: "", retry: .later),
    ] {
      #expect(schedule.delay(after: error, wasSent: true, isRepeatable: true, now: self.now, using: &random) == nil)
    }
  }

  @Test("A node without the service ends a call only if no other node may come back", arguments: [false, true])
  func unknownCall(isOtherDown: Bool) {
    var random = SeededRandom()
    var schedule = RetrySchedule(timeout: .seconds(60), patience: .seconds(10), now: self.now)
    let unknown = BlocktreeError(code: .unimplemented, message: "")
    for seconds in [0, 11] {
      let now = self.now + .seconds(seconds)
      let first = isOtherDown ? self.broken : unknown
      #expect(
        schedule.delay(after: first, wasSent: !isOtherDown, isRepeatable: true, pause: .none, now: now, using: &random)
          == .zero)
      let delay = schedule.delay(after: unknown, wasSent: true, isRepeatable: true, now: now, using: &random)
      #expect((delay != nil) == (isOtherDown && seconds == 0))
    }
  }

  @Test("A retry waits as long as the process asks")
  func asked() {
    var random = SeededRandom()
    var schedule = RetrySchedule(timeout: .seconds(60), patience: .zero, now: self.now)
    #expect(
      schedule.delay(after: self.busy, wasSent: true, isRepeatable: true, now: self.now, using: &random)
        == .milliseconds(700))
  }

  @Test("A process that has answered before gets more time than one that never did")
  func patience() {
    var random = SeededRandom()
    var schedule = RetrySchedule(timeout: .seconds(60), patience: .zero, now: self.now)
    #expect(
      schedule.delay(after: self.broken, wasSent: false, isRepeatable: true, now: self.now, using: &random) == nil)
    schedule.extendUnreachableRetries(self.now, patience: .seconds(10))
    let later = self.now + .seconds(9)
    #expect(schedule.delay(after: self.broken, wasSent: false, isRepeatable: true, now: later, using: &random) != nil)
  }

  @Test("A transfer waits for the network for any number of rounds, but not after a round of refusals")
  func outage() {
    var random = SeededRandom()
    var schedule = RetrySchedule(timeout: nil, patience: .zero, now: self.now)
    func retries(at second: Int, isSilent: Bool) -> Bool {
      if isSilent { schedule.waitForNetwork(until: self.now + .seconds(120)) }
      let now = self.now + .seconds(second)
      return schedule.delay(after: self.broken, wasSent: false, isRepeatable: true, now: now, using: &random) != nil
    }
    #expect((0..<100).count { retries(at: $0, isSilent: true) } == 100)
    #expect(!retries(at: 100, isSilent: false))
    #expect(!retries(at: 120, isSilent: true))
  }

  @Test("Without a deadline the number of attempts is limited")
  func bounded() {
    var random = SeededRandom()
    var schedule = RetrySchedule(timeout: nil, patience: .zero, now: self.now)
    var count = 1
    while schedule.delay(after: self.broken, wasSent: true, isRepeatable: true, now: self.now, using: &random) != nil {
      count += 1
    }
    #expect(count == RetrySchedule.attemptsWithoutDeadlineMax)
  }
}
