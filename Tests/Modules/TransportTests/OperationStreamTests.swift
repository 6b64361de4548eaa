// SPDX-License-Identifier: Apache-2.0

import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing
import Transport

@Suite("Operation streams", .timeLimit(.minutes(15)))
struct OperationStreamTests {
  typealias Stream = OperationStream<Int, Int>

  struct Over: Error, Equatable {
    let wasSent: Bool
  }

  struct Late: Error {}

  private let stream = Stream { Over(wasSent: $0) }

  private func perform(_ number: Int, within patience: Duration? = nil) async throws -> Int {
    let operation = SizedOperation(number, byteCount: 100)
    return try await self.stream.perform(operation, deadline: patience.map { .now + $0 })
  }

  /// Runs the stream while `body` runs.
  ///
  /// - Parameter take: Receives the operations of each message, on an event loop.
  private func run(
    _ take: @escaping @Sendable ([(id: UInt64, operation: Int)]) -> Void, _ body: () async throws -> Void
  ) async throws {
    let eventLoop = MultiThreadedEventLoopGroup.singleton.any()
    let stream = self.stream
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        await stream.run(makeTimeoutError: { Late() }) {
          await withCheckedContinuation { ended in
            eventLoop.execute {
              let attending = Mutex<WakeSignal?>(nil)
              let made = WakeSignal(on: eventLoop) {
                while let wakeSignal = attending.withLock({ $0 }) {
                  switch stream.nextStep(wakeSignal) {
                  case .send(let batch): take(batch)
                  case .wait: return
                  case .end:
                    attending.withLock { $0 = nil }
                    return ended.resume()
                  }
                }
              }
              attending.withLock { $0 = made }
              stream.setWakeSignal(made)
            }
          }
        }
      }
      defer { stream.end { Over(wasSent: $0) } }
      try await body()
    }
  }

  @Test("Each operation gets its own answer, and the stream ends after all of them")
  func answers() async throws {
    let stream = self.stream
    let serve: @Sendable ([(id: UInt64, operation: Int)]) -> Void = { batch in
      for (id, number) in batch.reversed() { #expect(stream.completeIfInFlight(id, number * 2)) }
    }
    try await self.run(serve) {
      try await withThrowingTaskGroup(of: Void.self) { group in
        for number in 0..<5_000 {
          group.addTask {
            let answer = try await self.perform(number)
            #expect(answer == number * 2)
          }
        }
        try await group.waitForAll()
      }
      #expect(stream.isIdle && !stream.refusesOperations)
      stream.finish()
      #expect(stream.refusesOperations)
      await #expect(throws: Over(wasSent: false)) { _ = try await self.perform(1) }
    }
  }

  @Test("Callers stop waiting at the deadline or when cancelled")
  func patience() async throws {
    let sentCount = Mutex(0)
    try await self.run { batch in
      sentCount.withLock { $0 += batch.count }
    } _: {
      await #expect(throws: Late.self) { _ = try await self.perform(1, within: .zero) }
      let known = sentCount.withLock { $0 }
      let waiting = Task { try await self.perform(2) }
      try await eventually { sentCount.withLock { $0 } > known }
      waiting.cancel()
      await #expect(throws: CancellationError.self) { _ = try await waiting.value }
      // A task that is cancelled before it starts.
      let early = Task {
        withUnsafeCurrentTask { $0?.cancel() }
        return try await self.perform(3)
      }
      await #expect(throws: CancellationError.self) { _ = try await early.value }
    }
  }

  @Test("A broken stream tells which operations may have been applied")
  func end() async throws {
    let hasSent = Mutex(false)
    try await self.run { _ in
      hasSent.withLock { $0 = true }
    } _: {
      let sent = Task { try await self.perform(1) }
      try await eventually { hasSent.withLock { $0 } }
      self.stream.end { Over(wasSent: $0) }
      await #expect(throws: Over(wasSent: true)) { _ = try await sent.value }
    }
    // No process serves this stream.
    let other = Stream { Over(wasSent: $0) }
    let unsent = Task { try await other.perform(SizedOperation(2, byteCount: 100), deadline: nil) }
    try await eventually { !other.isIdle }
    other.end { Over(wasSent: $0) }
    await #expect(throws: Over(wasSent: false)) { _ = try await unsent.value }
  }
}
