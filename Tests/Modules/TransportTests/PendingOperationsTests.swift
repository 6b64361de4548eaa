// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Transport

@Suite("The ledger of a stream's operations")
struct PendingOperationsTests {
  typealias Ledger = PendingOperations<String, Int>

  let now = AwakeInstant.now
  let limits = SessionLimits()

  private func add(
    _ name: String, to ledger: inout Ledger, byteCount: Int = 100, deadline: AwakeInstant? = nil
  ) -> UInt64 {
    let id = ledger.nextID()
    let operation = SizedOperation(name, byteCount: byteCount)
    let isTaken = ledger.add(operation, id: id, deadline: deadline, waiter: Int(id))
    #expect(isTaken)
    return id
  }

  /// The operations of the next message; nil when the stream should end.
  private func batch(_ ledger: inout Ledger) -> [String]? {
    switch ledger.nextStep() {
    case .send(let batch): batch.map(\.operation)
    case .wait: []
    case .end: nil
    }
  }

  @Test("Waiting operations share a message, in order")
  func batching() {
    var ledger = Ledger()
    #expect(!ledger.hasNextStep)
    for name in ["a", "b", "c"] { _ = self.add(name, to: &ledger) }
    #expect(ledger.hasNextStep)
    #expect(self.batch(&ledger) == ["a", "b", "c"])
    #expect(!ledger.hasNextStep)
    #expect(self.batch(&ledger) == [])
    _ = self.add("d", to: &ledger)
    #expect(self.batch(&ledger) == ["d"])
  }

  @Test("A message has a preferred size, and a larger operation is sent alone")
  func messageSize() {
    var ledger = Ledger()
    _ = self.add("small", to: &ledger)
    _ = self.add("huge", to: &ledger, byteCount: self.limits.messageByteCountTarget * 4)
    _ = self.add("small again", to: &ledger)
    #expect(self.batch(&ledger) == ["small"])
    #expect(self.batch(&ledger) == ["huge"])
    #expect(self.batch(&ledger) == ["small again"])
  }

  @Test("Operations are limited by the size of their requests and expected answers")
  func answerSize() {
    var ledger = Ledger()
    for number in 0..<3 {
      let read = SizedOperation(
        "\(number)", byteCount: self.limits.inFlightByteCountMax / 2, messageByteCount: 100)
      let id = ledger.nextID()
      let isTaken = ledger.add(read, id: id, deadline: nil, waiter: number)
      #expect(isTaken)
    }
    #expect(self.batch(&ledger) == ["0", "1"])
    #expect(self.batch(&ledger) == [])
  }

  @Test("The number of pending operations is limited to what the process accepts")
  func inFlight() {
    var ledger = Ledger()
    var ids: [UInt64] = []
    for number in 0..<(self.limits.operationCountMax + 5) { ids.append(self.add("\(number)", to: &ledger)) }
    #expect(self.batch(&ledger)?.count == self.limits.operationCountMax)
    #expect(!ledger.hasNextStep)
    #expect(ledger.answered(ids[3]).waiter == Int(ids[3]))
    #expect(ledger.hasNextStep)
    #expect(self.batch(&ledger) == ["\(self.limits.operationCountMax)"])

    var wide = Ledger()
    let half = self.limits.inFlightByteCountMax / 2 + 1
    let first = self.add("first", to: &wide, byteCount: half)
    _ = self.add("second", to: &wide, byteCount: half)
    #expect(self.batch(&wide) == ["first"])
    #expect(self.batch(&wide) == [])
    _ = wide.answered(first)
    #expect(self.batch(&wide) == ["second"])
  }

  @Test("Operations do not time out while data moves")
  func transferProgress() {
    var ledger = Ledger()
    let id = self.add("slow", to: &ledger, deadline: self.now + .seconds(10))
    var transferProgress = ConnectionProgress()
    #expect(ledger.removeTimedOutWaiters(self.now, transferProgress) == [])
    transferProgress.update(1 << 20, at: self.now + .seconds(9))
    #expect(ledger.removeTimedOutWaiters(self.now + .seconds(10), transferProgress) == [])
    #expect(ledger.removeTimedOutWaiters(self.now + .seconds(19), transferProgress) == [Int(id)])
  }

  @Test("An operation ends at its deadline, but counts as pending until its answer arrives")
  func deadlines() {
    var ledger = Ledger()
    let sent = self.add("sent", to: &ledger, deadline: self.now + .seconds(1))
    #expect(self.batch(&ledger) == ["sent"])
    let waiting = self.add("waiting", to: &ledger, deadline: self.now + .seconds(1))
    _ = self.add("patient", to: &ledger)
    #expect(ledger.removeTimedOutWaiters(self.now) == [])
    #expect(ledger.removeTimedOutWaiters(self.now + .seconds(1)) == [Int(sent), Int(waiting)])
    #expect(ledger.removeTimedOutWaiters(self.now + .seconds(2)) == [])
    #expect(self.batch(&ledger) == ["patient"])
    let answer = ledger.answered(sent)
    #expect(answer.isKnown && answer.waiter == nil)
    #expect(!ledger.answered(sent).isKnown)
  }

  @Test("A stream that accepts no more operations ends after all answers")
  func finishing() {
    var ledger = Ledger()
    let first = self.add("first", to: &ledger)
    #expect(self.batch(&ledger) == ["first"])
    let second = self.add("second", to: &ledger)
    ledger.finish()
    #expect(ledger.refusesOperations)
    let late = SizedOperation("late", byteCount: 1)
    let isTaken = ledger.add(late, id: ledger.nextID(), deadline: nil, waiter: 3)
    #expect(!isTaken)
    #expect(self.batch(&ledger) == ["second"])
    _ = ledger.answered(first)
    #expect(!ledger.hasNextStep)
    #expect(self.batch(&ledger) == [])
    _ = ledger.answered(second)
    #expect(ledger.hasNextStep && ledger.isIdle)
    #expect(self.batch(&ledger) == nil)
  }

  @Test("Closing the stream ends all operations")
  func closing() {
    var ledger = Ledger()
    _ = self.add("a", to: &ledger)
    _ = self.batch(&ledger)
    _ = self.add("b", to: &ledger)
    let waiters = ledger.close()
    #expect(waiters.map(\.waiter) == [1, 2])
    #expect(waiters.map(\.wasSent) == [true, false])
    #expect(ledger.isIdle && ledger.refusesOperations)
    #expect(self.batch(&ledger) == nil)
    let late = SizedOperation("c", byteCount: 1)
    let isTaken = ledger.add(late, id: ledger.nextID(), deadline: nil, waiter: 3)
    #expect(!isTaken)
  }

  @Test("Each operation ends exactly once and is sent at most once")
  func exactlyOnce() {
    var random = SeededRandom()
    let seed = random.seed
    var ledger = Ledger()
    var open: Set<Int> = []
    var inFlight: [UInt64: Int] = [:]
    var sizes: [UInt64: Int] = [:]
    var sent: Set<UInt64> = []
    func end(_ waiters: [Int]) {
      for waiter in waiters { #expect(open.remove(waiter) != nil, "seed \(seed)") }
    }
    func pick() -> UInt64? { inFlight.keys.sorted().randomElement(using: &random) }
    for _ in 0..<20_000 {
      switch random.number(0...99) {
      case 0..<45:
        let byteCount = random.number(1...100_000)
        let id = self.add(
          "x", to: &ledger, byteCount: byteCount,
          deadline: random.bool() ? self.now + .seconds(random.number(0...100)) : nil)
        open.insert(Int(id))
        sizes[id] = byteCount
      case 45..<60:
        let hasNext = ledger.hasNextStep
        switch ledger.nextStep() {
        case .send(let batch):
          #expect(hasNext && !batch.isEmpty, "seed \(seed)")
          for (id, _) in batch {
            #expect(sent.insert(id).inserted, "seed \(seed)")
            inFlight[id] = sizes[id] ?? 0
          }
          let byteCount = batch.reduce(0) { $0 + (sizes[$1.id] ?? 0) }
          #expect(batch.count == 1 || byteCount <= self.limits.messageByteCountTarget, "seed \(seed)")
          #expect(inFlight.count <= self.limits.operationCountMax, "seed \(seed)")
          #expect(inFlight.values.reduce(0, +) <= self.limits.inFlightByteCountMax, "seed \(seed)")
        case .wait: #expect(!hasNext, "seed \(seed)")
        case .end: #expect(hasNext, "seed \(seed)")
        }
      case 60..<90:
        guard let id = pick() else { continue }
        inFlight[id] = nil
        let answer = ledger.answered(id)
        #expect(answer.isKnown, "seed \(seed)")
        end(answer.waiter.map { [$0] } ?? [])
      case 90..<97:
        let id = UInt64(random.number(0...sizes.count))
        end(ledger.removeWaiter(id).map { [$0] } ?? [])
      default: end(ledger.removeTimedOutWaiters(self.now + .seconds(random.number(0...50))))
      }
    }
    end(ledger.close().map(\.waiter))
    #expect(open.isEmpty, "seed \(seed)")
  }
}
