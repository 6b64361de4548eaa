// SPDX-License-Identifier: Apache-2.0

import Actors
import Testing

@Suite("Questions to actors")
struct AskTests {
  let world = World()

  @Test("A question is handled after earlier messages")
  func order() throws {
    let actor = try self.world.runtime.spawn { Counter() }
    let asked = self.world.start {
      for _ in 0..<3 { actor.tell(.add(1)) }
      return try await actor.ask(0, as: Counter.Message.sum)
    }
    #expect(asked.value == 3)
    #expect(self.world.shutdown())
  }

  @Test("An actor can answer later, once")
  func later() throws {
    let kept = Log<Ask<Int, Int>>()
    let actor = try self.world.runtime.spawn { Script<Ask<Int, Int>> { ask, _ in kept.add(ask) } }
    let asked = self.world.start { try await actor.ask(1) }
    #expect(asked.result == nil)
    let ask = try #require(kept.entries.first)
    #expect(!ask.isAnsweredOrAbandoned)
    #expect(ask.reply(5))
    #expect(!ask.reply(6))
    #expect(ask.isAnsweredOrAbandoned)
    self.world.settle()
    #expect(asked.value == 5)
    #expect(self.world.shutdown())
  }

  @Test("If an actor answers twice, the first answer counts")
  func twice() throws {
    let actor = try self.world.runtime.spawn {
      Script<Ask<Int, Int>> { ask, _ in
        #expect(ask.reply(1))
        #expect(!ask.reply(2))
      }
    }
    #expect(self.world.start { try await actor.ask(0) }.value == 1)
    #expect(self.world.shutdown())
  }

  @Test("A question can be forwarded to another actor")
  func forwarded() throws {
    let last = try self.world.runtime.spawn { Script<Ask<Int, Int>> { ask, _ in ask.reply(ask.request * 2) } }
    let first = try self.world.runtime.spawn { Script<Ask<Int, Int>> { ask, _ in last.tell(ask) } }
    #expect(self.world.start { try await first.ask(21) }.value == 42)
    // If the forwarded question is lost, the caller gets an error.
    last.stop()
    self.world.settle()
    #expect(self.world.start { try await first.ask(21) }.error as? AskError == .unanswered)
    #expect(self.world.shutdown())
  }

  @Test("An expired question fails and is not handled any more")
  func expired() throws {
    let (gate, log) = (Gate(), Log<Int>())
    let actor = try self.world.runtime.spawn {
      Script<Ask<Int, Int>> { ask, _ in
        await gate.pass()
        log.add(ask.request)
        ask.reply(ask.request)
      }
    }
    let first = self.world.start { try await actor.ask(1, within: .seconds(30)) }
    let second = self.world.start { try await actor.ask(2, within: .seconds(1)) }
    self.world.advance(by: .milliseconds(996))
    #expect(second.result == nil)
    self.world.advance(by: .milliseconds(8))
    #expect(second.error as? AskError == .expired)
    #expect(first.result == nil)
    gate.open(9)
    self.world.settle()
    #expect(first.value == 1)
    #expect(log.entries == [1])
    #expect(self.world.shutdown())
  }

  @Test("A question without any time is not sent")
  func noTime() throws {
    let log = Log<Int>()
    let actor = try self.world.runtime.spawn { Script<Ask<Int, Int>> { ask, _ in log.add(ask.request) } }
    #expect(self.world.start { try await actor.ask(1, within: .zero) }.error as? AskError == .expired)
    #expect(log.entries.isEmpty)
    #expect(self.world.shutdown())
  }

  @Test("The question of a cancelled task is not handled any more")
  func cancelled() throws {
    let (gate, log) = (Gate(), Log<Int>())
    let actor = try self.world.runtime.spawn {
      Script<Ask<Int, Int>> { ask, _ in
        await gate.pass()
        log.add(ask.request)
        ask.reply(ask.request)
      }
    }
    let first = self.world.start { try await actor.ask(1) }
    let second = self.world.start { try await actor.ask(2) }
    second.cancel()
    self.world.settle()
    #expect(second.error as? AskError == .cancelled)
    gate.open(9)
    self.world.settle()
    #expect(first.value == 1)
    #expect(log.entries == [1])
    #expect(self.world.shutdown())
  }

  @Test("Failing and dropping a question give different errors")
  func noAnswer() throws {
    let actor = try self.world.runtime.spawn { Counter() }
    #expect(self.world.start { try await actor.ask(1, as: Counter.Message.failAt) }.error as? AskError == .failed)
    let dropping = try self.world.runtime.spawn { Script<Ask<Int, Int>> { _, _ in } }
    #expect(self.world.start { try await dropping.ask(1) }.error as? AskError == .unanswered)
    #expect(self.world.shutdown())
  }

  @Test("A kept question fails when the actor ends")
  func keptToTheEnd() throws {
    let actor = try self.world.runtime.spawn { Counter() }
    let asked = self.world.start { try await actor.ask(1, as: Counter.Message.keep) }
    #expect(asked.result == nil)
    actor.stop()
    self.world.settle()
    #expect(asked.error as? AskError == .unanswered)
    #expect(self.world.shutdown())
  }

  @Test("A question in the mailbox of an ending actor fails")
  func stopped() throws {
    let gate = Gate()
    let actor = try self.world.runtime.spawn(ActorOptions(mailboxCountMax: 1)) {
      Script<Ask<Int, Int>> { ask, _ in
        await gate.pass()
        ask.reply(ask.request)
      }
    }
    // The first question is being handled, the second is in the mailbox, and the third waits for space.
    let asked = (1...3).map { number in self.world.start { try await actor.ask(number) } }
    actor.stop()
    gate.open(9)
    self.world.settle()
    #expect(asked[0].value == 1)
    #expect(asked[1].error as? AskError == .stopped)
    #expect(asked[2].error as? AskError == .stopped)
    #expect(self.world.start { try await actor.ask(4) }.error as? AskError == .stopped)
    #expect(self.world.shutdown())
  }

  @Test("A question waits for space in a full mailbox, and fails if too many senders wait")
  func full() throws {
    let gate = Gate()
    let actor = try self.world.runtime.spawn(ActorOptions(mailboxCountMax: 1, waitingSenderCountMax: 1)) {
      Script<Ask<Int, Int>> { ask, _ in
        await gate.pass()
        ask.reply(ask.request)
      }
    }
    let asked = (1...4).map { number in self.world.start { try await actor.ask(number) } }
    #expect(asked[3].error as? AskError == .mailboxFull)
    gate.open(9)
    self.world.settle()
    #expect(asked[0...2].map(\.value) == [1, 2, 3])
    #expect(self.world.shutdown())
  }

  @Test("An async handler does not end with its caller")
  func asyncHandlerIsItsOwn() throws {
    let (gate, log) = (Gate(), Log<Bool>())
    let actor = try self.world.runtime.spawn {
      Script<Ask<Int, Int>> { ask, _ in
        await gate.pass()
        log.add(Task.isCancelled)
      }
    }
    let asked = self.world.start { try await actor.ask(1) }
    asked.cancel()
    self.world.settle()
    gate.open()
    self.world.settle()
    #expect(asked.error as? AskError == .cancelled)
    #expect(log.entries == [false])
    #expect(self.world.shutdown())
  }
}

@Suite("Questions with a callback")
struct HandledAskTests {
  let world = World()

  @Test("Each callback runs once, in the order of the questions")
  func answered() throws {
    let answers = Log<Result<Int, AskError>>()
    let actor = try self.world.runtime.spawn { Counter() }
    for number in 1...3 {
      actor.tell(.add(1))
      actor.ask(number * 10, within: .seconds(1), as: Counter.Message.sum) { answers.add($0) }
    }
    self.world.settle()
    #expect(answers.entries == [.success(11), .success(22), .success(33)])
    self.world.advance(by: .seconds(2))
    #expect(answers.entries.count == 3)
    #expect(self.world.shutdown())
  }

  @Test("An expired question fails and is not handled any more")
  func expired() throws {
    let (gate, log, answers) = (Gate(), Log<Int>(), Log<Result<Int, AskError>>())
    let actor = try self.world.runtime.spawn {
      Script<Ask<Int, Int>> { ask, _ in
        await gate.pass()
        log.add(ask.request)
        ask.reply(ask.request)
      }
    }
    actor.ask(1, within: .seconds(30), as: { $0 }) { answers.add($0) }
    actor.ask(2, within: .seconds(1), as: { $0 }) { answers.add($0) }
    actor.ask(3, within: .zero, as: { $0 }) { answers.add($0) }
    #expect(answers.entries == [.failure(.expired)])
    self.world.advance(by: .milliseconds(1_004))
    #expect(answers.entries == [.failure(.expired), .failure(.expired)])
    gate.open(9)
    self.world.settle()
    #expect(answers.entries.last == .success(1))
    #expect(log.entries == [1])
    #expect(self.world.shutdown())
  }

  @Test("The error says whether the actor dropped the question or has ended")
  func noAnswer() throws {
    let answers = Log<Result<Int, AskError>>()
    let actor = try self.world.runtime.spawn { Script<Ask<Int, Int>> { _, _ in } }
    actor.ask(1, within: .seconds(1), as: { $0 }) { answers.add($0) }
    self.world.settle()
    actor.stop()
    self.world.settle()
    actor.ask(1, within: .seconds(1), as: { $0 }) { answers.add($0) }
    #expect(answers.entries == [.failure(.unanswered), .failure(.stopped)])
    #expect(self.world.shutdown())
  }
}
