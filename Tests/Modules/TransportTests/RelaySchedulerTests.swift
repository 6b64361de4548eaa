// SPDX-License-Identifier: Apache-2.0

import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import Transport

@Suite("Sharing a relay's throughput", .timeLimit(.minutes(15)))
struct RelaySchedulerTests {
  private let eventLoop = MultiThreadedEventLoopGroup.singleton.next()

  /// Reads from tunnels that always have data, each in pieces of its size, until the turns are over. Returns each
  /// principal's bytes.
  private func read(_ tunnels: [(principal: String, byteCount: Int)], until total: Int) async throws -> [String: Int] {
    let pace = RelayScheduler()
    let eventLoop = self.eventLoop
    let done = eventLoop.makePromise(of: [String: Int].self)
    try await eventLoop.submit {
      let readers = Readers(total: total, done: done)
      for (principal, byteCount) in tunnels {
        readers.begin(pace.makeTunnelAccess(for: principal), principal, byteCount, on: eventLoop)
      }
    }.get()
    return try await done.futureResult.get()
  }

  /// Used on the event loop only.
  private final class Readers {
    private var counts: [String: Int] = [:]
    private let total: Int
    private let done: EventLoopPromise<[String: Int]>
    private var isOver = false

    init(total: Int, done: EventLoopPromise<[String: Int]>) {
      self.total = total
      self.done = done
    }

    func begin(_ lane: RelayScheduler.TunnelAccess, _ principal: String, _ byteCount: Int, on eventLoop: any EventLoop)
    {
      guard !self.isOver else { return }
      lane.waitForTurn(on: eventLoop) {
        self.counts[principal, default: 0] += byteCount
        lane.spend(byteCount)
        if !self.isOver, self.counts.values.reduce(0, +) >= self.total {
          self.isOver = true
          self.done.succeed(self.counts)
        }
        self.begin(lane, principal, byteCount, on: eventLoop)
      }
    }
  }

  @Test("Each principal gets the same throughput, with any number of tunnels and size of reads")
  func fair() async throws {
    let many = Array(repeating: (principal: "many", byteCount: 256 << 10), count: 16)
    let small = (principal: "small", byteCount: 4 << 10)
    let one = (principal: "one", byteCount: 256 << 10)
    let counts = try await self.read(many + [small, one], until: 512 << 20)
    let (most, least) = (counts["many", default: 0], counts["one", default: 0])
    #expect(abs(most - least) <= 8 << 20, "\(counts)")
    // This principal reads at every turn, but has less data.
    #expect(counts["small", default: 0] > 0)
  }

  @Test("A single principal is never delayed")
  func alone() async throws {
    let counts = try await self.read([("one", 64 << 10)], until: 256 << 20)
    #expect(counts["one", default: 0] >= 256 << 20)
  }
}
