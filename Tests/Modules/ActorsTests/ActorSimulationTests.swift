// SPDX-License-Identifier: Apache-2.0

import Actors
import Synchronization
import TestSupport
import Testing

/// Runs actors that send, ask, fail and end in an order that a seed decides, one job at a time. Then compares
/// what happened with the guarantees.
@Suite("Random behaviour of actors")
struct ActorSimulationTests {
  /// One message without an answer.
  struct Told: Hashable, Sendable {
    let sender: Int
    let to: UInt64
    let sequence: Int
  }

  enum Order: Sendable {
    case note(Told)
    case ask(Ask<Int, Int>)
    case askLater(Ask<Int, Int>)
    /// Answers a question that was kept.
    case answerKept
    case fail
    case stop
  }

  /// Everything that happened.
  struct Record {
    var handled: [Told] = []
    var accepted: Set<Told> = []
    var asks: [Int: [Result<Int, AskError>]] = [:]
    var handledAsks: [Int: Int] = [:]
    var ends: [Int] = []
    var busy: Set<Int> = []
    var violations: [String] = []
  }

  final class Book: Sendable {
    private let record = Mutex(Record())
    func update<Value: Sendable>(_ body: (inout Record) -> Value) -> Value { self.record.withLock { body(&$0) } }
    var copy: Record { self.record.withLock { $0 } }
  }

  struct Simulated: ActorBehaviour {
    let number: Int
    let book: Book
    var kept: [Ask<Int, Int>] = []

    mutating func receive(_ order: Order, in context: ActorContext<Order>) async throws {
      self.enter()
      defer { self.leave() }
      await Task.yield()
      try self.handle(order, context)
      await Task.yield()
    }

    mutating func handle(_ order: Order, _ context: ActorContext<Order>) throws {
      switch order {
      case .note(let told): self.book.update { $0.handled.append(told) }
      case .ask(let ask):
        self.book.update { $0.handledAsks[ask.request, default: 0] += 1 }
        ask.reply(ask.request * 2)
      case .askLater(let ask):
        self.book.update { $0.handledAsks[ask.request, default: 0] += 1 }
        self.kept.append(ask)
      case .answerKept:
        guard !self.kept.isEmpty else { return }
        let ask = self.kept.removeFirst()
        ask.reply(ask.request * 2)
      case .fail: throw Failure()
      case .stop: context.stop()
      }
    }

    func end() { self.book.update { $0.ends.append(self.number) } }

    /// Detects two handlers of one actor that run at the same time.
    func enter() {
      let number = self.number
      self.book.update { record in
        if !record.busy.insert(number).inserted { record.violations.append("two messages at a time") }
      }
    }

    func leave() {
      let number = self.number
      _ = self.book.update { $0.busy.remove(number) }
    }
  }

  static func options(_ random: inout SeededRandom) -> ActorOptions {
    ActorOptions(
      mailboxCountMax: Int.random(in: 1...6, using: &random),
      waitingSenderCountMax: Int.random(in: 1...4, using: &random))
  }

  @Test("All guarantees hold under random load", arguments: Seeds.first(60, quick: 10))
  func random(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    var limits = ActorLimits()
    limits.messageCountBeforeYield = 3
    let world = World(limits: limits, seed: seed)
    let (runtime, book) = (world.runtime, Book())
    var begun: [Begun<Void>] = []
    var sequences: [Int: Int] = [:]
    var actors: [ActorRef<Order>] = []

    for step in 0..<400 {
      let actor = actors.suffix(6).randomElement(using: &random)
      switch Int.random(in: 0..<16, using: &random) {
      case 0:
        let options = Self.options(&random)
        let number = actors.count
        actors.append(try runtime.spawn(options) { Simulated(number: number, book: book) })
      case 1..<6:
        guard let actor else { break }
        let sender = Int.random(in: 0..<4, using: &random)
        sequences[sender, default: 0] += 1
        let told = Told(sender: sender, to: actor.address.number, sequence: sequences[sender] ?? 0)
        if actor.offer(.note(told)) == .accepted { book.update { _ = $0.accepted.insert(told) } }
      case 6..<11:
        guard let actor else { break }
        let isLater = Int.random(in: 0..<3, using: &random) == 0
        let patience = Duration.milliseconds(Int.random(in: 1...60, using: &random))
        let asking = Begun<Void>()
        asking.task = Task(executorPreference: world.executor) {
          let result: Result<Int, AskError>
          do throws(AskError) {
            result = .success(
              try await actor.ask(step, within: patience, as: isLater ? Order.askLater : Order.ask))
          } catch {
            result = .failure(error)
          }
          book.update { $0.asks[step, default: []].append(result) }
          asking.result = .success(())
        }
        begun.append(asking)
      case 11, 12: actor?.tell(.answerKept)
      case 13: if Bool.random(using: &random) { actor?.tell(step % 2 == 0 ? .fail : .stop) }
      case 14: if Int.random(in: 0..<4, using: &random) == 0 { actor?.stop() }
      default: begun.randomElement(using: &random)?.cancel()
      }
      for _ in 0..<Int.random(in: 0...6, using: &random) {
        world.executor.runOne { Int.random(in: 0..<$0, using: &random) }
      }
      if Int.random(in: 0..<8, using: &random) == 0 { world.clock.advance(by: .milliseconds(5)) }
    }

    // Let all pending work finish, then end the actors.
    world.advance(by: .milliseconds(120))
    let before = book.copy
    let living = Set(actors.filter { !$0.isEndingOrEnded }.map(\.address.number))
    let lost = before.accepted.subtracting(before.handled).filter { living.contains($0.to) }
    #expect(lost.isEmpty, Seeds.again(seed))
    let ending = Begun<Void>()
    ending.task = Task(executorPreference: world.executor) {
      await runtime.shutdown()
      ending.result = .success(())
    }
    while world.executor.runOne(choose: { Int.random(in: 0..<$0, using: &random) }) {}
    #expect(ending.result != nil, Seeds.again(seed))
    #expect(begun.allSatisfy { $0.result != nil }, Seeds.again(seed))
    #expect(runtime.actorCount == 0, Seeds.again(seed))

    let record = book.copy
    #expect(
      before.asks.count == record.asks.count, "each question came to its end within its time; \(Seeds.again(seed))")
    #expect(record.ends.sorted() == Array(actors.indices), "each actor ends once; \(Seeds.again(seed))")
    Self.check(record, seed)
  }

  static func check(_ record: Record, _ seed: UInt64) {
    #expect(record.violations.isEmpty, Seeds.again(seed))
    // Each message was handled at most once, was really sent, and kept its order between sender and receiver.
    #expect(Set(record.handled).count == record.handled.count, Seeds.again(seed))
    #expect(Set(record.handled).isSubset(of: record.accepted), Seeds.again(seed))
    for (pair, told) in Dictionary(grouping: record.handled, by: { [UInt64($0.sender), $0.to] }) {
      #expect(told.map(\.sequence) == told.map(\.sequence).sorted(), "\(pair): \(Seeds.again(seed))")
    }
    // Each question has exactly one outcome and was handled at most once. An answer is the right one.
    for (id, results) in record.asks {
      #expect(results.count == 1, Seeds.again(seed))
      let handled = record.handledAsks[id] ?? 0
      #expect(handled <= 1, Seeds.again(seed))
      for result in results {
        switch result {
        case .success(let reply): #expect(reply == id * 2 && handled == 1, Seeds.again(seed))
        case .failure(.stopped), .failure(.mailboxFull): #expect(handled == 0, Seeds.again(seed))
        case .failure(.unanswered): #expect(handled == 1, Seeds.again(seed))
        case .failure(.failed): Issue.record("\(result): \(Seeds.again(seed))")
        case .failure(.expired), .failure(.cancelled): break
        }
      }
    }
  }
}
