// SPDX-License-Identifier: Apache-2.0

import Linearizability
import TestSupport
import Testing

/// Expects that the history is violated, and that the report names the operation that cannot be placed. Compares the
/// verdict with brute force as well.
private func expectViolated<M: Model>(
  _ history: History<M>, _ model: M, at culprit: OperationID, sourceLocation: SourceLocation = #_sourceLocation
) {
  let verdict = check(history, against: model)
  #expect(!isLinearizableByBruteForce(history, model), sourceLocation: sourceLocation)
  guard case .violated(let explanation) = verdict else {
    Issue.record("The verdict is: \(verdict)", sourceLocation: sourceLocation)
    return
  }
  #expect(explanation.unplaced.first == culprit, "\(verdict)", sourceLocation: sourceLocation)
  #expect(explanation.text.contains("\n  \(culprit) client "), "\(verdict)", sourceLocation: sourceLocation)
}

@Suite("Register histories that are not linearizable", .needsMake)
struct BadRegisterTests {
  private let model = RegisterModel<Int>()
  private var history = History<RegisterModel<Int>>()

  @Test("A stale read is rejected")
  func staleRead() {
    var history = self.history
    history.add(.write(1), .written, by: 1, from: 1, to: 2)
    history.add(.write(2), .written, by: 1, from: 3, to: 4)
    let stale = history.add(.read, .value(1), by: 2, from: 5, to: 6)
    expectViolated(history, self.model, at: stale)
  }

  @Test("A lost write is rejected")
  func lostWrite() {
    var history = self.history
    history.add(.write(1), .written, by: 1, from: 1, to: 2)
    let empty = history.add(.read, .value(nil), by: 2, from: 3, to: 4)
    expectViolated(history, self.model, at: empty)
  }

  @Test("A write that is lost after it was read is rejected")
  func lostAfterRead() {
    var history = self.history
    history.add(.write(1), .written, by: 1, from: 1, to: 2)
    history.add(.write(2), .written, by: 1, from: 3, to: 20)
    history.add(.read, .value(2), by: 2, from: 4, to: 5)
    history.add(.read, .value(2), by: 3, from: 6, to: 7)
    let old = history.add(.read, .value(1), by: 2, from: 8, to: 9)
    expectViolated(history, self.model, at: old)
  }

  @Test("A write that was applied twice is rejected")
  func writeTwice() {
    var history = self.history
    history.add(.write(1), .written, by: 1, from: 1, to: 10)
    history.add(.read, .value(1), by: 3, from: 2, to: 3)
    history.add(.write(2), .written, by: 2, from: 4, to: 5)
    history.add(.read, .value(2), by: 3, from: 6, to: 7)
    let again = history.add(.read, .value(1), by: 3, from: 8, to: 9)
    expectViolated(history, self.model, at: again)
  }

  @Test("A read from the future is rejected")
  func future() {
    var history = self.history
    let early = history.add(.read, .value(1), by: 2, from: 1, to: 2)
    history.add(.write(1), .written, by: 1, from: 3, to: 4)
    expectViolated(history, self.model, at: early)
  }

  @Test("A read of a value that no client wrote is rejected")
  func invented() {
    var history = self.history
    history.add(.write(1), .written, by: 1, from: 1, to: 9)
    let invented = history.add(.read, .value(3), by: 2, from: 2, to: 8)
    expectViolated(history, self.model, at: invented)
  }

  @Test("A read of a refused write is rejected")
  func refused() {
    var history = self.history
    let write = history.invoke(.write(1), by: 1, at: 1)
    history.discard(write)
    let read = history.add(.read, .value(1), by: 2, from: 2, to: 3)
    expectViolated(history, self.model, at: read)
  }

  @Test("Reads of the new value, then of the old one, by different clients are rejected")
  func reorderedReads() {
    var history = self.history
    history.add(.write(1), .written, by: 1, from: 1, to: 20)
    history.add(.read, .value(1), by: 2, from: 2, to: 3)
    let old = history.add(.read, .value(nil), by: 3, from: 4, to: 5)
    expectViolated(history, self.model, at: old)
  }

  @Test("Two clients that see the same writes in different orders are rejected")
  func twoOrders() {
    var history = self.history
    history.add(.write(1), .written, by: 1, from: 1, to: 30)
    history.add(.write(2), .written, by: 2, from: 1, to: 30)
    history.add(.read, .value(1), by: 3, from: 2, to: 5)
    history.add(.read, .value(2), by: 4, from: 2, to: 5)
    history.add(.read, .value(2), by: 3, from: 6, to: 8)
    let other = history.add(.read, .value(1), by: 4, from: 6, to: 9)
    expectViolated(history, self.model, at: other)
  }

  @Test("A compare-and-set that succeeded twice is rejected")
  func swapTwice() {
    var history = self.history
    history.add(.write(1), .written, by: 1, from: 1, to: 2)
    history.add(.compareAndSet(expected: 1, new: 2), .swapped(true), by: 1, from: 3, to: 9)
    let second = history.add(.compareAndSet(expected: 1, new: 3), .swapped(true), by: 2, from: 3, to: 10)
    expectViolated(history, self.model, at: second)
  }

  @Test("A compare-and-set that failed without a competing write is rejected")
  func swapFailed() {
    var history = self.history
    history.add(.write(1), .written, by: 1, from: 1, to: 2)
    let failed = history.add(.compareAndSet(expected: 1, new: 2), .swapped(false), by: 2, from: 3, to: 4)
    expectViolated(history, self.model, at: failed)
  }

  @Test("A compare-and-set that failed but was applied is rejected")
  func failedButApplied() {
    var history = self.history
    history.add(.write(1), .written, by: 1, from: 1, to: 2)
    history.add(.compareAndSet(expected: 5, new: 2), .swapped(false), by: 2, from: 3, to: 4)
    let read = history.add(.read, .value(2), by: 1, from: 5, to: 6)
    expectViolated(history, self.model, at: read)
  }

  @Test("A write of unknown outcome that takes effect, vanishes and returns is rejected")
  func flickering() {
    var history = self.history
    history.add(.write(1), .written, by: 1, from: 1, to: 2)
    history.addUnknown(.write(2), by: 2, from: 3)
    history.add(.read, .value(2), by: 3, from: 4, to: 5)
    let vanished = history.add(.read, .value(1), by: 3, from: 6, to: 7)
    history.add(.read, .value(2), by: 3, from: 8, to: 9)
    expectViolated(history, self.model, at: vanished)
  }

  @Test("A write of unknown outcome that returns after being overwritten is rejected")
  func unknownTwice() {
    var history = self.history
    history.addUnknown(.write(2), by: 2, from: 1)
    history.add(.read, .value(2), by: 3, from: 2, to: 3)
    history.add(.write(1), .written, by: 1, from: 4, to: 5)
    history.add(.read, .value(1), by: 3, from: 6, to: 7)
    let back = history.add(.read, .value(2), by: 3, from: 8, to: 9)
    expectViolated(history, self.model, at: back)
  }

  @Test("A write of unknown outcome that is read before its invocation is rejected")
  func unknownTooEarly() {
    var history = self.history
    let early = history.add(.read, .value(2), by: 3, from: 1, to: 2)
    history.addUnknown(.write(2), by: 2, from: 3)
    expectViolated(history, self.model, at: early)
  }

  @Test("One violated key among correct ones is rejected")
  func oneKey() {
    var history = self.history
    for key in ["a", "b", "c"] { history.add(.write(1), .written, on: key, by: 1, from: 1, to: 2) }
    let stale = history.add(.read, .value(nil), on: "b", by: 2, from: 3, to: 4)
    for key in ["a", "c"] { history.add(.read, .value(1), on: key, by: 2, from: 3, to: 4) }
    expectViolated(history, self.model, at: stale)
  }
}

@Suite("Versioned file histories that are not linearizable", .needsMake)
struct BadFileTests {
  private let model = VersionedModel<String>()
  /// A single write, which created version 1.
  private let history: History<VersionedModel<String>> = {
    var history = History<VersionedModel<String>>()
    history.add(.write("a", ifVersion: 0), .written(version: 1), by: 1, from: 1, to: 2)
    return history
  }()

  @Test("A version that decreases is rejected")
  func backwards() {
    var history = self.history
    history.add(.write("b", ifVersion: 1), .written(version: 2), by: 1, from: 3, to: 20)
    history.add(.read, .value("b", version: 2), by: 2, from: 4, to: 5)
    let older = history.add(.read, .value("a", version: 1), by: 3, from: 6, to: 7)
    expectViolated(history, self.model, at: older)
  }

  @Test("A version given to two writes is rejected")
  func sameVersion() {
    var history = self.history
    history.add(.write("b", ifVersion: nil), .written(version: 2), by: 1, from: 3, to: 8)
    let second = history.add(.write("c", ifVersion: nil), .written(version: 2), by: 2, from: 3, to: 9)
    expectViolated(history, self.model, at: second)
  }

  @Test("A version with two contents is rejected")
  func twoContents() {
    var history = self.history
    history.addUnknown(.write("b", ifVersion: 1), by: 1, from: 3)
    history.addUnknown(.write("c", ifVersion: 1), by: 2, from: 3)
    history.add(.read, .value("b", version: 2), by: 3, from: 4, to: 8)
    let other = history.add(.read, .value("c", version: 2), by: 4, from: 4, to: 9)
    expectViolated(history, self.model, at: other)
  }

  @Test("A skipped version is rejected")
  func leftOut() {
    var history = self.history
    let third = history.add(.write("b", ifVersion: nil), .written(version: 3), by: 1, from: 3, to: 4)
    expectViolated(history, self.model, at: third)
  }

  @Test("A write conditional on an outdated version is rejected")
  func oldCondition() {
    var history = self.history
    history.add(.write("b", ifVersion: 1), .written(version: 2), by: 1, from: 3, to: 4)
    let late = history.add(.write("c", ifVersion: 1), .written(version: 3), by: 2, from: 5, to: 6)
    expectViolated(history, self.model, at: late)
  }

  @Test("A conflict without a competing write is rejected")
  func noConflict() {
    var history = self.history
    let conflict = history.add(.write("b", ifVersion: 1), .conflict(current: nil), by: 2, from: 3, to: 4)
    expectViolated(history, self.model, at: conflict)
  }

  @Test("A conflict with a version that was created only later is rejected")
  func laterConflict() {
    var history = self.history
    let conflict = history.add(.write("c", ifVersion: 0), .conflict(current: 2), by: 2, from: 3, to: 4)
    history.add(.write("b", ifVersion: 1), .written(version: 2), by: 1, from: 5, to: 6)
    expectViolated(history, self.model, at: conflict)
  }

  @Test("A write that was refused as a conflict but applied is rejected")
  func conflictApplied() {
    var history = self.history
    history.add(.write("b", ifVersion: 0), .conflict(current: 1), by: 2, from: 3, to: 4)
    let read = history.add(.read, .value("b", version: 2), by: 1, from: 5, to: 6)
    expectViolated(history, self.model, at: read)
  }

  @Test("A write of unknown outcome that was applied twice is rejected")
  func unknownTwice() {
    var history = self.history
    history.addUnknown(.write("b", ifVersion: nil), by: 2, from: 3)
    history.add(.read, .value("b", version: 2), by: 1, from: 4, to: 5)
    let again = history.add(.read, .value("b", version: 3), by: 1, from: 6, to: 7)
    expectViolated(history, self.model, at: again)
  }

  @Test("A write whose version disappears while the old contents return is rejected")
  func rolledBack() {
    var history = self.history
    history.add(.write("b", ifVersion: 1), .written(version: 2), by: 1, from: 3, to: 4)
    let repeated = history.add(.write("c", ifVersion: 1), .written(version: 2), by: 2, from: 5, to: 6)
    history.add(.read, .value("c", version: 2), by: 2, from: 7, to: 8)
    expectViolated(history, self.model, at: repeated)
  }

  @Test("Old contents under a new version are rejected")
  func oldContent() {
    var history = self.history
    history.add(.write("b", ifVersion: 1), .written(version: 2), by: 1, from: 3, to: 4)
    let torn = history.add(.read, .value("a", version: 2), by: 2, from: 5, to: 6)
    expectViolated(history, self.model, at: torn)
  }

  @Test("An output that belongs to another kind of input is rejected")
  func otherAnswer() {
    var history = self.history
    let strange = history.add(.read, .written(version: 2), by: 1, from: 3, to: 4)
    expectViolated(history, self.model, at: strange)
  }
}

@Suite("List and set histories that are not linearizable", .needsMake)
struct BadCollectionTests {
  private let list = ListModel<Int>()
  private let set = SetModel<String>()
  private let lists = History<ListModel<Int>>()
  private let sets = History<SetModel<String>>()

  @Test("A lost append is rejected")
  func lostAppend() {
    var history = self.lists
    history.add(.append(1), .appended, by: 1, from: 1, to: 2)
    history.add(.append(2), .appended, by: 2, from: 1, to: 2)
    let read = history.add(.read, .values([2]), by: 1, from: 3, to: 4)
    expectViolated(history, self.list, at: read)
  }

  @Test("An append that was applied twice is rejected")
  func appendTwice() {
    var history = self.lists
    history.addUnknown(.append(1), by: 1, from: 1)
    let read = history.add(.read, .values([1, 1]), by: 2, from: 3, to: 4)
    expectViolated(history, self.list, at: read)
  }

  @Test("An order that changes between reads is rejected")
  func changedOrder() {
    var history = self.lists
    history.add(.append(1), .appended, by: 1, from: 1, to: 9)
    history.add(.append(2), .appended, by: 2, from: 1, to: 9)
    history.add(.read, .values([1, 2]), by: 3, from: 2, to: 3)
    let read = history.add(.read, .values([2, 1]), by: 3, from: 4, to: 5)
    expectViolated(history, self.list, at: read)
  }

  @Test("An append of unknown outcome that is read, then missing, is rejected")
  func vanishedAppend() {
    var history = self.lists
    history.addUnknown(.append(1), by: 1, from: 1)
    history.add(.read, .values([1]), by: 2, from: 2, to: 3)
    let read = history.add(.read, .values([]), by: 3, from: 4, to: 5)
    expectViolated(history, self.list, at: read)
  }

  @Test("Appends in an order that contradicts their times are rejected")
  func wrongOrder() {
    var history = self.lists
    history.add(.append(1), .appended, by: 1, from: 1, to: 2)
    history.add(.append(2), .appended, by: 2, from: 3, to: 4)
    let read = history.add(.read, .values([2, 1]), by: 1, from: 5, to: 6)
    expectViolated(history, self.list, at: read)
  }

  @Test("A name that two clients created is rejected")
  func madeTwice() {
    var history = self.sets
    history.add(.add("x"), .answer(true), by: 1, from: 1, to: 8)
    let second = history.add(.add("x"), .answer(true), by: 2, from: 1, to: 9)
    expectViolated(history, self.set, at: second)
  }

  @Test("A removed name that returns is rejected")
  func comesBack() {
    var history = self.sets
    history.add(.add("x"), .answer(true), by: 1, from: 1, to: 2)
    history.add(.remove("x"), .answer(true), by: 2, from: 3, to: 4)
    let listed = history.add(.list, .elements(["x"]), by: 1, from: 5, to: 6)
    expectViolated(history, self.set, at: listed)
  }

  @Test("A listing that was never the state of the set is rejected")
  func tornList() {
    var history = self.sets
    history.add(.add("x"), .answer(true), by: 1, from: 1, to: 2)
    history.add(.add("y"), .answer(true), by: 1, from: 3, to: 20)
    let listed = history.add(.list, .elements(["y"]), by: 2, from: 4, to: 5)
    expectViolated(history, self.set, at: listed)
  }
}

@Suite("Explanations of violated histories", .needsMake)
struct ExplanationTests {
  @Test("An explanation is readable text")
  func text() {
    var history = History<VersionedModel<String>>()
    history.add(.write("a", ifVersion: 0), .written(version: 1), on: "/f", by: 1, from: 1, to: 2)
    history.add(.write("b", ifVersion: 1), .written(version: 2), on: "/f", by: 1, from: 3, to: 4)
    history.addUnknown(.write("c", ifVersion: 2), on: "/f", by: 2, from: 5)
    history.add(.read, .value("a", version: 1), on: "/f", by: 3, from: 6, to: 9)
    history.add(.write("d", ifVersion: 0), .conflict(current: 1), on: "/f", by: 4, from: 7, to: 11)
    let verdict = check(history, against: VersionedModel())
    #expect(
      verdict.description == """
        Not linearizable for key "/f".
        2 of 4 operations with a known outcome can be put in order:
          #0 client 1 [1, 2] write(a) if at version 0 → written as version 1  then: a at version 1
          #1 client 1 [3, 4] write(b) if at version 1 → written as version 2  then: b at version 2
        The state is then b at version 2, and this operation fits neither here nor anywhere earlier:
          #3 client 3 [6, 9] read → a at version 1
        Nor can one of these come before it, which overlap with it:
          #4 client 4 [7, 11] write(d) if at version 0 → conflict with version 1
        Of unknown outcome, and of no help if they take effect here:
          #2 client 2 [5, ?) write(c) if at version 2 → ?
        """)
  }
}
