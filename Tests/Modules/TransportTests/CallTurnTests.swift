// SPDX-License-Identifier: Apache-2.0

import GRPCProtobuf
import NIOCore
import NIOPosix
import Testing
import Trust

@testable import Transport

@Suite("Turns of small calls")
struct CallTurnTests {
  /// The numbers of the calls or operations that have begun, in order.
  private final class Log: @unchecked Sendable {
    var numbers: [Int] = []
  }

  /// Each byte of a message is an operation. 0 is a renewal, and 200 blocks the loop.
  private struct Service: SessionService {
    let log: Log

    func operations(in request: [UInt8]) -> [UInt8] { request }
    func heldByteCount(of operation: UInt8) -> Int { 1 }
    func isRenewal(_ operation: UInt8) -> Bool { operation == 0 }
    func refusal(of operation: UInt8, _ status: GoogleRPCStatus) -> UInt8 { 0 }
    func messageByteCount(of answer: UInt8) -> Int { 1 }
    func response(_ answers: [UInt8]) -> [UInt8] { answers }

    func perform(_ operations: [UInt8], _ answers: SessionAnswerSender<UInt8>) async {
      self.log.numbers.append(Int(operations[0]))
      let end = NIODeadline.now() + .milliseconds(operations[0] == 200 ? 510 : 0)
      while NIODeadline.now() < end {}
      for index in operations.indices { answers.send(1, for: index) }
    }
  }

  private static func turn(_ user: String, _ abandonment: CallAbandonment? = nil) throws -> CallTurn {
    CallTurn(principal: try TreePath(parsing: user), abandonment: abandonment)
  }

  private static var calls: CallScheduler { get throws { try #require(WorkScheduler.current.calls) } }

  private static func isFree() throws -> Bool { try self.calls.beginIfFree(self.turn("/ann")) }

  private static func useUpSlice() throws {
    _ = try self.isFree()
    let end = NIODeadline.now() + .milliseconds(2)
    while NIODeadline.now() <= end {}
  }

  private func onEventLoop(_ body: @escaping @Sendable (any EventLoop) async throws -> Void) async throws {
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let loop = group.next()
    let result = await Task(executorPreference: EventLoopExecutor(loop)) { try await body(loop) }.result
    try await group.shutdownGracefully()
    try result.get()
  }

  @Test("A call waits only if the slice of this round of the loop is used up")
  func slice() async throws {
    try await self.onEventLoop { loop in
      try Self.useUpSlice()
      // Another socket of the same round.
      try Self.calls.noteSocketRead()
      try #expect(Self.isFree() == false)
      try await loop.scheduleTask(in: .milliseconds(1)) {}.futureResult.get()
      try Self.calls.noteSocketRead()
      try #expect(Self.isFree() == true)
    }
  }

  @Test("A call does not wait for downloads that fill the thread pool")
  func besideDownloads() async throws {
    try await self.onEventLoop { _ in
      let step = ReadStep(of: nil, hasBegun: true, abandonment: nil, computesOnEventLoop: false, poolThreadCount: 1)
      let running = [step.turnIfFree(), step.turnIfFree()]
      #expect(step.turnIfFree() == nil)
      try #expect(Self.isFree() == true)
      for turn in running { turn?.end() }
    }
  }

  @Test("Another user's call overtakes a flood, an abandoned call is dropped, and new calls then go first")
  func flood() async throws {
    try await self.onEventLoop { _ in
      let (log, abandonment) = (Log(), CallAbandonment())
      abandonment.abandon()
      let turns = try (0..<100).map { try Self.turn("/bob", $0 == 50 ? abandonment : nil) } + [Self.turn("/ann")]
      try Self.useUpSlice()
      await withDiscardingTaskGroup { tasks in
        for (number, turn) in turns.enumerated() {
          tasks.addTask { try? await turn.run { log.numbers.append(number) } }
        }
      }
      #expect(log.numbers.prefix(3) == [99, 100, 98])
      #expect(log.numbers.sorted() == (0...100).filter { $0 != 50 })
    }
  }

  @Test(
    "A principal with many or slow operations waits until some end, or have waited long", arguments: [true, false],
    [true, false])
  func running(ends: Bool, areSlow: Bool) async throws {
    try await self.onEventLoop { _ in
      let (log, bob, ann) = (Log(), try Self.turn("/bob"), try Self.turn("/ann"))
      let count = areSlow ? CallTurn.operationCountMax : CallScheduler.runningCountMax
      let running = try Self.calls.noteRunning(count, of: bob.principal)
      if areSlow { try await Task.sleep(for: .milliseconds(250)) }
      await withDiscardingTaskGroup { tasks in
        tasks.addTask { try? await bob.run { log.numbers.append(0) } }
        tasks.addTask {
          try? await ann.run { log.numbers.append(1) }
          if ends { running.end() }
        }
      }
      #expect(log.numbers == [1, 0])
      if !ends { running.end() }
    }
  }

  @Test("A session's messages wait in their order, and another session's renewal does not wait")
  func sessions() async throws {
    try await self.expectTurns(of: [[[UInt8](repeating: 1, count: 64), [2], [3], [0]], [[0]]], [0, 1, 1, 2, 3, 0])
  }

  @Test("After a very long turn, turns have four operations")
  func slowMachine() async throws { try await self.expectTurns(of: [[Array(200..<244)]], [200, 232, 236, 240]) }

  /// - Parameters:
  ///   - messages: those of each session.
  ///   - expected: the first operation of each turn.
  private func expectTurns(of messages: [[[UInt8]]], _ expected: [Int]) async throws {
    try await self.onEventLoop { loop in
      let (log, outboxes) = (Log(), messages.map { _ in Outbox<SessionReceiver<Service>.Answer>(countMax: .max) })
      let ports: NIOLoopBound<[StreamPort]> = try await loop.submit {
        try Self.useUpSlice()
        let ports = try zip(messages, outboxes).map { messages, outbox in
          let pipe = TestPipe()
          for message in messages { pipe.add(message) }
          let port = StreamPort(pipe, on: loop)
          port.turn = try Self.turn("/bob")
          port.setReceiver(
            SessionReceiver(
              Service(log: log), SessionLimits(), outbox, SessionTasks(on: EventLoopExecutor(loop)), port,
              reading: { $0 }, writing: { $0 }))
          return port
        }
        return NIOLoopBound(ports, eventLoop: loop)
      }.get()
      while log.numbers.count < expected.count { try await Task.sleep(for: .milliseconds(1)) }
      #expect(log.numbers == expected)
      for port in ports.value { port.closed() }
      for outbox in outboxes { outbox.close() }
    }
  }
}
