// SPDX-License-Identifier: Apache-2.0

import Actors
import Testing

@Suite("Mailboxes")
struct MailboxTests {
  let world = World()

  @Test("Messages are delivered in order, each once")
  func order() throws {
    let log = Log<Int>()
    let actor = try self.world.runtime.spawn { Script<Int> { number, _ in log.add(number) } }
    for number in 0..<200 { actor.tell(number) }
    #expect(log.entries.isEmpty, "telling runs no handler")
    self.world.settle()
    #expect(log.entries == Array(0..<200))
    #expect(self.world.shutdown())
  }

  @Test("One message is handled at a time, even if the handler suspends")
  func oneAtATime() throws {
    let (gate, log) = (Gate(), Log<String>())
    let actor = try self.world.runtime.spawn {
      Script<Int> { number, _ in
        log.add("begin \(number)")
        await gate.pass()
        log.add("end \(number)")
      }
    }
    actor.tell(1)
    actor.tell(2)
    self.world.settle()
    #expect(log.entries == ["begin 1"])
    gate.open(2)
    self.world.settle()
    #expect(log.entries == ["begin 1", "end 1", "begin 2", "end 2"])
    #expect(self.world.shutdown())
  }

  @Test("Offering a message to a full mailbox fails at once")
  func full() throws {
    let (gate, log) = (Gate(), Log<Int>())
    let actor = try gated(self.world, gate, log, ActorOptions(mailboxCountMax: 2))
    actor.tell(0)
    self.world.settle()
    // The message that is being handled does not count.
    #expect(actor.offer(1) == .accepted)
    #expect(actor.offer(2) == .accepted)
    #expect(actor.offer(3) == .full)
    gate.open()
    self.world.settle()
    #expect(actor.offer(4) == .accepted)
    #expect(actor.offer(5) == .full)
    gate.open(9)
    self.world.settle()
    #expect(log.entries == [0, 1, 2, 4])
    #expect(self.world.shutdown())
  }

  @Test("Offered messages do not overtake questions that wait for a full mailbox")
  func waiting() throws {
    let answers = Log<Result<Int, AskError>>()
    let actor = try self.world.runtime.spawn(ActorOptions(mailboxCountMax: 1)) { Counter() }
    actor.tell(.add(1))
    actor.ask(0, within: .seconds(1), as: Counter.Message.sum) { answers.add($0) }
    #expect(actor.offer(.add(1)) == .full)
    self.world.settle()
    #expect(answers.entries == [.success(1)])
    #expect(self.world.shutdown())
  }

  @Test("A stopped actor finishes the current message, and handles no other")
  func endOfMailbox() throws {
    let (gate, log) = (Gate(), Log<Int>())
    let actor = try gated(self.world, gate, log)
    for number in 0...2 { actor.tell(number) }
    self.world.settle()
    actor.stop()
    #expect(actor.offer(3) == .stopped)
    gate.open(9)
    self.world.settle()
    #expect(log.entries == [0])
    #expect(self.world.shutdown())
  }

  @Test("A long mailbox does not delay other actors")
  func fairness() throws {
    let log = Log<String>()
    let long = try self.world.runtime.spawn { Script<Int> { number, _ in log.add("long \(number)") } }
    let short = try self.world.runtime.spawn { Script<Int> { number, _ in log.add("short \(number)") } }
    for number in 0..<1_000 { long.tell(number) }
    short.tell(0)
    self.world.settle()
    let place = log.entries.firstIndex(of: "short 0") ?? .max
    #expect(place <= self.world.runtime.limits.messageCountBeforeYield)
    #expect(log.entries.count == 1_001)
    #expect(self.world.shutdown())
  }

  @Test("An idle actor has no task")
  func noTask() throws {
    for _ in 0..<100 { _ = try self.world.runtime.spawn { Counter() } }
    #expect(self.world.executor.count == 0)
    #expect(self.world.shutdown())
  }

  @Test("Dropping a long mailbox does not overflow the stack")
  func longQueue() throws {
    let gate = Gate()
    let actor = try gated(self.world, gate, Log(), ActorOptions(mailboxCountMax: 300_000))
    for number in 0..<300_000 { actor.tell(number) }
    self.world.settle()
    actor.stop()
    gate.open()
    self.world.settle()
    #expect(actor.pendingMessageCount == 0)
    #expect(self.world.shutdown())
  }
}
