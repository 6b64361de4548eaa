// SPDX-License-Identifier: Apache-2.0

import Actors
import Synchronization
import Testing

@Suite("The actor runtime")
struct RuntimeTests {
  let world = World()

  @Test("Actors are found by address while they live")
  func finds() throws {
    let runtime = self.world.runtime
    let actor = try runtime.spawn { Counter() }
    #expect(runtime.actor(at: actor.address)?.taking(Counter.Message.self) == actor)
    #expect(runtime.actor(at: actor.address)?.taking(Int.self) == nil)
    let earlier = try ActorAddress(process: "/node1", incarnation: 6, number: actor.address.number)
    let elsewhere = try ActorAddress(process: "/node2", incarnation: 7, number: actor.address.number)
    #expect(runtime.actor(at: earlier) == nil)
    #expect(runtime.actor(at: elsewhere) == nil)
    actor.stop()
    self.world.settle()
    #expect(runtime.actor(at: actor.address) == nil)
    #expect(self.world.shutdown())
  }

  @Test("Numbers are never reused, and each runtime has a new incarnation")
  func numbers() throws {
    let first = try self.world.runtime.spawn { Counter() }
    first.stop()
    self.world.settle()
    #expect(try self.world.runtime.spawn { Counter() }.address.number > first.address.number)
    let incarnations = Set((0..<8).map { _ in ActorRuntime(process: "/node1").runID })
    #expect(incarnations.count == 8)
    #expect(!incarnations.contains(0))
    #expect(self.world.shutdown())
  }

  @Test("The number of actors is limited")
  func bound() throws {
    var limits = ActorLimits()
    limits.actorCountMax = 2
    let world = World(limits: limits)
    let actors = try (0..<2).map { _ in try world.runtime.spawn { Counter() } }
    #expect(throws: SpawnError.tooManyActors) { try world.runtime.spawn { Counter() } }
    actors[0].stop()
    world.settle()
    _ = try world.runtime.spawn { Counter() }
    #expect(world.shutdown())
  }

  @Test("An actor ends when its handler throws or stops it", arguments: [true, false])
  func ends(fails: Bool) throws {
    let actor = try self.world.runtime.spawn { Counter() }
    let asked = self.world.start {
      actor.tell(fails ? .fail : .stop)
      return try await actor.ask(0, as: Counter.Message.sum)
    }
    #expect(asked.error as? AskError == .stopped)
    #expect(self.world.runtime.actorCount == 0)
    #expect(self.world.shutdown())
  }

  @Test("A task can wait for the end of an actor, and can be cancelled")
  func waitsForEnd() throws {
    let actor = try self.world.runtime.spawn { Counter() }
    let waits = (0..<2).map { _ in self.world.start { try await actor.waitForEnd() } }
    waits[1].cancel()
    self.world.settle()
    #expect(waits[1].error is CancellationError)
    #expect(waits[0].result == nil)
    actor.stop()
    self.world.settle()
    #expect(waits[0].value != nil)
    #expect(self.world.start { try await actor.waitForEnd() }.value != nil)
    #expect(self.world.shutdown())
  }

  @Test("Shutdown ends all actors and returns afterwards")
  func shutdown() throws {
    let (gate, log) = (Gate(), Log<String>())
    let runtime = self.world.runtime
    let actor = try runtime.spawn { Script<Int>(onEnd: { log.add("ended") }) { _, _ in await gate.pass() } }
    actor.tell(0)
    self.world.settle()
    let ends = (0..<2).map { _ in self.world.start { await runtime.shutdown() } }
    #expect(ends.allSatisfy { $0.result == nil }, "a handler has not returned")
    #expect(throws: SpawnError.shutDown) { try runtime.spawn { Counter() } }
    gate.open()
    self.world.settle()
    #expect(ends.allSatisfy { $0.result != nil })
    #expect(log.entries == ["ended"])
    #expect(self.world.shutdown(), "once more does no harm")
  }

  @Test("Shutdown leaves no timers behind")
  func shutdownWithTimers() throws {
    let actor = try self.world.runtime.spawn { Counter() }
    let asked = self.world.start { try await actor.ask(1, as: Counter.Message.keep) }
    #expect(self.world.shutdown())
    #expect(asked.error as? AskError == .unanswered)
  }

  @Test("Stopping an actor cancels its handler")
  func cancelsHandler() throws {
    let log = Log<String>()
    let clock = self.world.clock
    let actor = try self.world.runtime.spawn {
      Script<Int>(onEnd: { log.add("ended") }) { _, _ in
        do {
          try await clock.sleep(until: clock.now.advanced(by: .seconds(3_600)))
        } catch {
          log.add("cancelled")
          throw error
        }
      }
    }
    actor.tell(0)
    self.world.settle()
    #expect(log.entries.isEmpty)
    actor.stop()
    self.world.settle()
    #expect(log.entries == ["cancelled", "ended"])
    #expect(self.world.shutdown())
  }

  @Test("Many senders can use all threads at once")
  func threads() async throws {
    let runtime = ActorRuntime(process: "/node1")
    let options = ActorOptions(mailboxCountMax: 16, waitingSenderCountMax: 64)
    let counter = try runtime.spawn(options) { Counter() }
    let waiting = try runtime.spawn(options) {
      Script<Ask<Int, Int>> { ask, _ in
        await Task.yield()
        ask.reply(ask.request)
      }
    }
    let sums = try await withThrowingTaskGroup(of: Int.self) { group in
      for sender in 0..<16 {
        group.addTask {
          var last = 0
          for number in 0..<1_000 {
            if number % 3 == sender % 3 {
              let sum = try await counter.ask(0, within: Self.patience, as: Counter.Message.sum)
              #expect(sum >= last, "what it saw before has been added already")
              last = sum
            } else {
              while counter.offer(.add(1)) == .full { await Task.yield() }
            }
            if number % 10 == 0 { #expect(try await waiting.ask(number, within: Self.patience) == number) }
          }
          return (0..<1_000).count { $0 % 3 != sender % 3 }
        }
      }
      return try await group.reduce(0, +)
    }
    #expect(try await counter.ask(0, within: Self.patience, as: Counter.Message.sum) == sums)
    await runtime.shutdown()
    #expect(runtime.actorCount == 0)
  }

  /// Long enough for a machine that is busy with other work.
  private static let patience = Duration.seconds(120)
}
