// SPDX-License-Identifier: Apache-2.0

import Foundation
import Linearizability
import TestSupport
import Testing

private func expectLinearizable<M: Model>(
  _ history: History<M>, _ model: M, sourceLocation: SourceLocation = #_sourceLocation
) {
  let verdict = check(history, against: model)
  #expect(verdict.isLinearizable, "\(verdict)", sourceLocation: sourceLocation)
}

@Suite("Linearizable histories", .needsMake)
struct GoodHistoryTests {
  typealias Registers = History<RegisterModel<Int>>
  typealias Files = History<VersionedModel<String>>

  @Test("An empty history is accepted")
  func nothing() { expectLinearizable(Registers(), RegisterModel()) }

  @Test("A read may see either value of an overlapping write")
  func overlappingRead() {
    for seen in [1, 2] {
      var history = Registers()
      history.add(.write(1), .written, by: 1, from: 1, to: 2)
      history.add(.write(2), .written, by: 1, from: 3, to: 9)
      history.add(.read, .value(seen), by: 2, from: 4, to: 5)
      expectLinearizable(history, RegisterModel())
    }
  }

  @Test("A read may see the later of two overlapping writes first")
  func concurrentWrites() {
    var history = Registers()
    history.add(.write(1), .written, by: 1, from: 1, to: 20)
    history.add(.write(2), .written, by: 2, from: 2, to: 21)
    history.add(.read, .value(2), by: 3, from: 3, to: 4)
    history.add(.read, .value(1), by: 3, from: 5, to: 6)
    expectLinearizable(history, RegisterModel())
  }

  @Test("Operations that touch in the same tick may have any order")
  func sameTick() {
    var history = Registers()
    history.add(.write(1), .written, by: 1, from: 1, to: 5)
    history.add(.read, .value(nil), by: 2, from: 5, to: 6)
    expectLinearizable(history, RegisterModel())
  }

  @Test("A write of unknown outcome may never take effect")
  func unknownNever() {
    var history = Registers()
    history.add(.write(1), .written, by: 1, from: 1, to: 2)
    history.addUnknown(.write(2), by: 2, from: 3)
    history.add(.read, .value(1), by: 1, from: 100, to: 101)
    expectLinearizable(history, RegisterModel())
  }

  @Test("A write of unknown outcome may take effect much later")
  func unknownLate() {
    var history = Registers()
    history.addUnknown(.write(2), by: 2, from: 1)
    history.add(.write(1), .written, by: 1, from: 10, to: 11)
    history.add(.read, .value(1), by: 1, from: 12, to: 13)
    history.add(.read, .value(2), by: 3, from: 100, to: 101)
    expectLinearizable(history, RegisterModel())
  }

  @Test("A write of unknown outcome may explain a failed compare-and-set")
  func unknownUnseen() {
    var history = Registers()
    history.addUnknown(.write(7), by: 1, from: 1)
    history.add(.compareAndSet(expected: nil, new: 1), .swapped(false), by: 2, from: 2, to: 3)
    expectLinearizable(history, RegisterModel())
  }

  @Test("A chain of operations of unknown outcome may show only its last value")
  func unknownChain() {
    var history = Registers()
    history.addUnknown(.compareAndSet(expected: 8, new: 9), by: 3, from: 1)
    history.addUnknown(.compareAndSet(expected: 7, new: 8), by: 2, from: 2)
    history.addUnknown(.write(7), by: 1, from: 3)
    history.add(.read, .value(9), by: 4, from: 4, to: 5)
    expectLinearizable(history, RegisterModel())
  }

  @Test("A write of unknown outcome may explain a skipped version")
  func unknownVersion() {
    var history = Files()
    history.add(.write("a", ifVersion: 0), .written(version: 1), by: 1, from: 1, to: 2)
    history.addUnknown(.write("b", ifVersion: 1), by: 2, from: 3)
    history.addUnknown(.write("c", ifVersion: nil), by: 3, from: 3)
    history.add(.write("d", ifVersion: 1), .conflict(current: 3), by: 1, from: 4, to: 5)
    history.add(.write("d", ifVersion: 3), .written(version: 4), by: 1, from: 6, to: 7)
    expectLinearizable(history, VersionedModel())
  }

  @Test("A write of unknown outcome may explain a conflict that names no version")
  func untoldConflict() {
    var history = Files()
    history.addUnknown(.write("a", ifVersion: 0), by: 1, from: 1)
    history.add(.write("b", ifVersion: 0), .conflict(current: nil), by: 2, from: 2, to: 3)
    expectLinearizable(history, VersionedModel())
  }

  @Test("Two keys may each have their own order")
  func keys() {
    var history = Registers()
    history.add(.write(1), .written, on: "a", by: 1, from: 1, to: 2)
    history.add(.write(2), .written, on: "b", by: 1, from: 3, to: 4)
    history.add(.read, .value(1), on: "a", by: 2, from: 5, to: 6)
    history.add(.read, .value(2), on: "b", by: 2, from: 7, to: 8)
    expectLinearizable(history, RegisterModel())
  }

  @Test("A history combined from two recorders is accepted")
  func appended() {
    var writer = Registers()
    writer.add(.write(1), .written, by: 1, from: 1, to: 4)
    writer.addUnknown(.write(2), by: 1, from: 5)
    var reader = Registers()
    reader.add(.read, .value(2), by: 2, from: 6, to: 7)
    reader.append(writer)
    #expect(reader.operations.map(\.id.index) == [0, 1, 2])
    #expect(reader.operations.map(\.returned) == [7, 4, nil])
    expectLinearizable(reader, RegisterModel())
  }

  @Test("A history is unchanged after encoding and decoding")
  func coded() throws {
    var history = Files()
    history.add(.write("a", ifVersion: nil), .written(version: 1), on: "f", by: 1, from: 1, to: 4)
    history.discard(history.invoke(.read, by: 2, at: 2))
    history.addUnknown(.write("b", ifVersion: 1), on: "f", by: 1, from: 5)
    history.add(.read, .value("b", version: 2), on: "f", by: 2, from: 6, to: 7)
    let decoded = try JSONDecoder().decode(Files.self, from: try JSONEncoder().encode(history))
    #expect(decoded.operations.map(\.id) == history.operations.map(\.id))
    #expect(decoded.operations.map(\.input) == history.operations.map(\.input))
    #expect(decoded.operations.map(\.output) == history.operations.map(\.output))
    expectLinearizable(decoded, VersionedModel())
  }

  @Test("Discarded operations do not count")
  func discarded() {
    var history = Registers()
    let refused = history.invoke(.write(1), by: 1, at: 1)
    history.discard(refused)
    history.add(.read, .value(nil), by: 1, from: 2, to: 3)
    #expect(history.operations.count == 1)
    expectLinearizable(history, RegisterModel())
  }
}

@Suite("The budget of a check", .needsMake)
struct SearchBudgetTests {
  private static func history() -> History<RegisterModel<Int>> {
    var history = History<RegisterModel<Int>>()
    for value in 0..<10 { history.add(.write(value), .written, on: "a", by: value, from: 1, to: 99) }
    history.add(.read, .value(10), on: "a", by: 10, from: 100, to: 101)
    return history
  }

  @Test("A check that runs out of budget is undecided, and says how far it got")
  func undecided() throws {
    let verdict = check(Self.history(), against: RegisterModel(), stepsMax: 100)
    guard case .undecided(let explanation) = verdict else {
      Issue.record("\(verdict)")
      return
    }
    #expect(!verdict.isLinearizable && !verdict.isViolated)
    #expect(explanation.text.hasPrefix("Undecided for key \"a\": no answer after 100 steps."), "\(explanation.text)")
    #expect(check(Self.history(), against: RegisterModel()).isViolated)
  }

  @Test("Each key has its own budget, and a violated key outweighs an undecided one")
  func violatedDecides() {
    var history = Self.history()
    history.add(.read, .value(1), on: "b", by: 1, from: 1, to: 2)
    guard case .violated(let explanation) = check(history, against: RegisterModel(), stepsMax: 100) else {
      Issue.record("The violated key was not found.")
      return
    }
    #expect(explanation.key == "b")
  }
}
