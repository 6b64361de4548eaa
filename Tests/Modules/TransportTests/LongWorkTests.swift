// SPDX-License-Identifier: Apache-2.0

import Glibc
import NIOCore
import NIOPosix
import Testing

import struct Synchronization.Atomic

@testable import Transport

@Suite("Long work on an event loop")
struct LongWorkTests {
  private final class ReadObserver: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer
    let count = Atomic(0)

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { self.count.add(1, ordering: .relaxed) }
  }

  private static func compute() {
    let end = NIODeadline.now() + .microseconds(200)
    while NIODeadline.now() < end {}
  }

  private static func step(_ abandonment: CallAbandonment? = nil) -> ReadStep {
    ReadStep(of: nil, hasBegun: false, abandonment: abandonment, computesOnEventLoop: true, poolThreadCount: 1)
  }

  private static func turn() async -> ReadStep.Turn {
    if let turn = self.step().turnIfFree() { return turn }
    return await self.step().waitForTurn()
  }

  private func onEventLoop(_ body: @escaping @Sendable (any EventLoop) async throws -> Void) async throws {
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let loop = group.next()
    let result = await Task(executorPreference: EventLoopExecutor(loop)) { try await body(loop) }.result
    try await group.shutdownGracefully()
    try result.get()
  }

  @Test("A socket is read while walks and reads compute without any I/O", arguments: [(1, 0), (0, 1), (3, 3)])
  func socketIsRead(walkCount: Int, readCount: Int) async throws {
    try await self.onEventLoop { loop in
      var sockets: [Int32] = [0, 0]
      try #require(socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0, &sockets) == 0)
      let (observer, sender) = (ReadObserver(), sockets[1])
      defer { close(sender) }
      let channel = try await ClientBootstrap(group: loop).channelInitializer { $0.pipeline.addHandler(observer) }
        .withConnectedSocket(sockets[0]).get()
      await withDiscardingTaskGroup { tasks in
        for index in 0..<walkCount + readCount {
          tasks.addTask {
            let before = observer.count.load(ordering: .relaxed)
            #expect(write(sender, "x", 1) == 1)
            var stepCount = 0
            while observer.count.load(ordering: .relaxed) == before, stepCount < 1_000 {
              if index < walkCount { await LongWork.pauseIfNeeded() } else { await Self.turn().end() }
              Self.compute()
              stepCount += 1
            }
            #expect(stepCount < 1_000)
          }
        }
      }
      try await channel.close()
    }
  }

  @Test("Steps wait while the pool is full, but steps that never end stop no other read")
  func fullPool() async throws {
    try await self.onEventLoop { _ in
      let hanging = [await Self.turn(), await Self.turn()]
      let download = ReadStep(
        of: nil, hasBegun: true, abandonment: nil, computesOnEventLoop: false, poolThreadCount: nil)
      #expect(download.turnIfFree() == nil)
      await download.waitForTurn().end()
      for turn in hanging { turn.end() }
      #expect(download.turnIfFree() != nil)
    }
  }

  @Test("An abandoned step is woken without a turn")
  func abandoned() async throws {
    try await self.onEventLoop { _ in
      let abandonment = CallAbandonment()
      abandonment.abandon()
      let turn = await Self.step(abandonment).waitForTurn()
      #expect(turn.scheduler == nil)
    }
  }

  @Test("Long work ends while its event loop shuts down")
  func shutdown() async throws {
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let (begun, begin) = AsyncStream.makeStream(of: Void.self)
    let work = Task(executorPreference: EventLoopExecutor(group.next())) {
      begin.finish()
      // Only a loop that shuts down needs no pause after a whole slice.
      var unpausedCount = 0
      while unpausedCount < 200 {
        Self.compute()
        unpausedCount = WorkScheduler.current.mustPause() ? 0 : unpausedCount + 1
        await LongWork.pauseIfNeeded()
      }
      await Self.turn().end()
    }
    for await _ in begun {}
    try await group.shutdownGracefully()
    await work.value
  }

  @Test("Without an event loop, long work continues, and steps never wait")
  func withoutEventLoop() async {
    for _ in 0..<30 {
      Self.compute()
      await LongWork.pauseIfNeeded()
      #expect(Self.step().turnIfFree() != nil)
    }
  }

  @Test("A slice ends after 2 ms of computing, however long the thread has been idle")
  func slice() {
    let start = NIODeadline.uptimeNanoseconds(1)
    var slice = WorkSlice(at: start, processorTime: .seconds(7))
    let afterIdling = slice.isOver(at: start + .seconds(60)) { .seconds(7) + .milliseconds(1) }
    let afterComputing = slice.isOver(at: start + .seconds(60) + .milliseconds(1)) { .seconds(7) + .milliseconds(2) }
    #expect(!afterIdling && afterComputing)
  }
}
