// SPDX-License-Identifier: Apache-2.0

import Pacing
import Synchronization
import TestSupport
import Testing

@testable import BlocktreeClient
@testable import Mount

@Suite("Writes of one opening", .timeLimit(.minutes(5)))
struct WriteQueueTests {
  /// A process that has the file open. It applies one write at a time, and a numbered write only directly after its
  /// predecessor.
  private final class Process: Sendable {
    struct State {
      var random: SeededRandom
      /// All applied writes, in order.
      var done: [(change: OpenFileChange, text: String)] = []
      var last: OpenFileChange?
      var underWayCount = 0
      var underWayCountMax = 0
    }

    let state: Mutex<State>
    /// Whether the process is of a release that does not know the order of writes.
    private let isOld: Bool
    /// Percentage of writes that fail, and of those whose answer is lost.
    private let failureRate: Int

    init(seed: UInt64, isOld: Bool = false, failureRate: Int = 0) {
      self.state = Mutex(State(random: SeededRandom(seed: seed)))
      (self.isOld, self.failureRate) = (isOld, failureRate)
    }

    var content: String { self.state.withLock { $0.done.map(\.text).joined() } }

    func write(_ bytes: PendingWrite, _ change: OpenFileChange, _ former: OpenFileChange?) async throws {
      let outOfOrder = BlocktreeError(code: .failedPrecondition, reason: .outOfOrder, message: "for a test")
      if self.isOld, former != nil { throw outOfOrder }
      let pauseCount = self.state.withLock { state in
        state.underWayCount += 1
        state.underWayCountMax = max(state.underWayCountMax, state.underWayCount)
        return state.random.number(0...20)
      }
      defer { self.state.withLock { $0.underWayCount -= 1 } }
      for _ in 0..<pauseCount { await Task.yield() }
      try self.state.withLock { state in
        if let former, state.last !== former { throw outOfOrder }
        state.last = nil
        if state.random.chance(self.failureRate) { throw TestError("not done") }
        if !state.done.contains(where: { $0.change === change }) {
          state.done.append((change, String(decoding: bytes.bytes, as: UTF8.self)))
        }
        state.last = change
        if state.random.chance(self.failureRate) { throw TestError("done, and the answer is lost") }
      }
    }
  }

  private func run(_ process: Process, _ body: (WriteQueue) async throws -> Void) async throws {
    let backgroundWork = BackgroundWork()
    let held = MemoryUsage(max: .max)
    let queue = WriteQueue(backgroundWork, held, WriteBatch.Budget(), .local()) { try await process.write($0, $1, $2) }
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await backgroundWork.run() }
      let result: Result<Void, any Error>
      do { result = .success(try await body(queue)) } catch { result = .failure(error) }
      backgroundWork.endRunWhenIdle()
      try await group.waitForAll()
      try result.get()
    }
    #expect(held.remainingByteCount == .max)
  }

  /// Offsets far apart, so that each write is a separate step.
  private static func offset(_ number: Int) -> UInt64 { UInt64(number) * 1_000 }

  @Test("Writes are sent while others are pending, and applied in order", arguments: Seeds.first(4), [false, true])
  func order(seed: UInt64, isOld: Bool) async throws {
    let process = Process(seed: seed, isOld: isOld)
    try await self.run(process) { queue in
      for number in 0..<200 { try await queue.write(Array("\(number) ".utf8), at: Self.offset(number)) }
      try await queue.flushReportingFailure()
      #expect(!queue.hasWritesOrFailure)
    }
    #expect(process.content == (0..<200).map { "\($0) " }.joined())
    #expect((process.state.withLock { $0.underWayCountMax } > 1) == !isOld)
  }

  @Test("Scattered writes are sent 64 at a time, within a budget for the whole mount that every batch returns")
  func batches() async throws {
    let (work, budget) = (BackgroundWork(), WriteBatch.Budget())
    let begun = Mutex(0)
    let queues = (0..<5).map { _ in
      WriteQueue(work, MemoryUsage(max: .max), budget, .local()) { _, _, _ in begun.withLock { $0 += 1 } }
    }
    async let running: Void = work.run()
    for round in 0..<2 {
      begun.withLock { $0 = 0 }
      for queue in queues.prefix(3) {
        for number in 0..<64 { try await queue.write([1], at: Self.offset(number)) }
      }
      // The budget has three steps left.
      for number in 0..<4 { try await queues[3 + round].write([1], at: Self.offset(number)) }
      #expect(begun.withLock { $0 } == 0)
      try await queues[3 + round].write([1], at: Self.offset(4))
      try await eventually { begun.withLock { $0 } == 4 }
      try await queues[0].write([1], at: Self.offset(64))
      try await eventually { begun.withLock { $0 } == 68 }
      for queue in queues { try await queue.flushReportingFailure() }
    }
    work.endRunWhenIdle()
    await running
  }

  @Test("Steps that came out of order are sent again together")
  func resending() async throws {
    let work = BackgroundWork()
    let attempts = Mutex([UInt64?: Int]())
    let queue = WriteQueue(work, MemoryUsage(max: .max), WriteBatch.Budget(), .local()) { bytes, _, former in
      if bytes.offset == 0 { return try await eventually { attempts.withLock { $0.count } == 10 } }
      let count = attempts.withLock { attempts in
        attempts[bytes.offset, default: 0] += 1
        return attempts[bytes.offset]
      }
      if count == 1 { throw BlocktreeError(code: .failedPrecondition, reason: .outOfOrder, message: "for a test") }
      #expect((former == nil) == (bytes.offset == Self.offset(1)))
      try await eventually { attempts.withLock { $0.values.allSatisfy { $0 == 2 } } }
    }
    async let running: Void = work.run()
    for number in 0...10 { try await queue.write([1], at: Self.offset(number)) }
    try await queue.flushReportingFailure()
    work.endRunWhenIdle()
    await running
  }

  @Test("Two full steps overlap in a window of one and a half")
  func fullSteps() async throws {
    let (pacer, work) = (Pacer { 0 }, BackgroundWork())
    let begun = Mutex(0)
    pacer.end(pacer.begin(384 << 10), wasDelivered: true)
    #expect(pacer.windowByteCount == 3 << 20)
    let queue = WriteQueue(work, MemoryUsage(max: .max), WriteBatch.Budget(), pacer) { _, _, _ in
      begun.withLock { $0 += 1 }
      try await eventually { begun.withLock { $0 } == 2 }
    }
    async let running: Void = work.run()
    for number in UInt64(0)..<4 { try await queue.write(Array(repeating: 0, count: 1 << 20), at: number << 20) }
    try await queue.flushReportingFailure()
    work.endRunWhenIdle()
    await running
  }

  @Test("After a failed write, later ones are not applied until the program got the error", arguments: Seeds.first(8))
  func failures(seed: UInt64) async throws {
    let process = Process(seed: seed, failureRate: 5)
    /// The writes accepted between two errors that the program got.
    var taken: [[Int]] = [[]]
    try await self.run(process) { queue in
      for number in 0..<800 {
        do {
          try await queue.write(Array("!\(number)".utf8), at: Self.offset(number))
          taken[taken.count - 1].append(number)
        } catch { taken.append([]) }
      }
      do { try await queue.flushReportingFailure() } catch { taken.append([]) }
      #expect(!queue.hasWritesOrFailure)
    }
    #expect(taken.count > 2)
    var done = process.content.split(separator: "!").compactMap { Int($0) }[...]
    // Of each part, exactly the first writes were applied, without gaps.
    for part in taken {
      let begun = part.prefix { number in
        guard done.first == number else { return false }
        done.removeFirst()
        return true
      }
      #expect(begun.count == part.count || !part.dropFirst(begun.count).contains { done.contains($0) })
    }
    #expect(done.isEmpty, "\(done) were done out of order")
  }
}
