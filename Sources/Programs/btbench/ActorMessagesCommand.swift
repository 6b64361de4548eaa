// SPDX-License-Identifier: Apache-2.0

internal import Actors
internal import ArgumentParser
internal import Foundation

/// `btbench messages`
struct ActorMessagesCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "messages",
    abstract: "Measures messages between actors of one process.",
    discussion: """
      Senders wait for room in the mailbox, so they never outrun the actor. Each request waits for the previous \
      answer, unless its row names a number in flight. Each rate is shown with the number of busy cores.
      """)

  @Flag(help: "Measure messages within one process. This is the only mode.")
  var local = false

  @Option(help: ArgumentHelp("The number of messages of each kind.", valueName: "number"))
  var messages = 1_000_000

  @Option(help: ArgumentHelp("The number of idle actors.", valueName: "number"))
  var actors = 1_000_000

  @Option(help: "The number of runs.")
  var runs = 5

  @Option(help: ArgumentHelp("Write all figures to this file.", valueName: "file"), completion: .file())
  var json: String?

  @Flag(help: "A smoke run: few messages, few actors.")
  var quick = false

  func validate() throws {
    guard (1_000...1_000_000_000).contains(self.messages) else {
      throw ValidationError("--messages: 1000 to 1000000000")
    }
    guard (1_000...5_000_000).contains(self.actors) else { throw ValidationError("--actors: 1000 to 5000000") }
    guard (1...100).contains(self.runs) else { throw ValidationError("--runs: 1 to 100") }
  }

  func run() async throws {
    let bench = ActorMessageBench(
      messagesPerMeasurement: self.quick ? min(self.messages, 20_000) : self.messages,
      idleActorCount: self.quick ? min(self.actors, 20_000) : self.actors, runCount: self.quick ? 1 : self.runs)
    try await BTBench.cancelOnSignal { await bench.run() }.show(json: self.json)
  }
}

/// Measures messages to an actor that adds numbers, and the cost of idle actors.
struct ActorMessageBench: Sendable {
  let messagesPerMeasurement: Int
  let idleActorCount: Int
  let runCount: Int

  enum Message: Sendable {
    case add(Int)
    case sum(Ask<Int, Int>)
  }

  struct Adder: ActorBehaviour {
    var sum = 0

    mutating func receive(_ message: Message, in context: ActorContext<Message>) {
      switch message {
      case .add(let number): self.sum &+= number
      case .sum(let ask): ask.reply(self.sum &+ ask.request)
      }
    }
  }

  struct AsyncAdder: AsyncActorBehaviour {
    var sum = 0

    mutating func receive(_ message: Message, in context: ActorContext<Message>) async {
      switch message {
      case .add(let number): self.sum &+= number
      case .sum(let ask): ask.reply(self.sum &+ ask.request)
      }
    }
  }

  // Run on a thread of the pool, like real programs: the main thread and an actor's thread must wake each other.
  @concurrent
  func run() async -> Report {
    let record = await RunResults.gather { record in
      for run in 1...self.runCount {
        try Task.checkCancellation()
        record.figures.currentRound = run
        try await record.attempt("run \(run)") { try await self.measure(&$0.figures) }
      }
    }
    return Report(roundCount: self.runCount, comparisons: [], runResults: record)
  }

  private func measure(_ figures: inout Figures) async throws {
    let runtime = ActorRuntime(process: "/bench")
    let sync = try runtime.spawn { _ in Adder() }
    let async = try runtime.spawn { _ in AsyncAdder() }
    // Use fewer messages for slower variants, to limit the duration of a run.
    let few = max(64, self.messagesPerMeasurement / 10)
    try await Self.add("ask", self.messagesPerMeasurement, &figures) {
      for number in 0..<$0 { _ = try await sync.ask(number, as: Message.sum) }
    }
    try await Self.add("ask.async", few, &figures) {
      for number in 0..<$0 { _ = try await async.ask(number, as: Message.sum) }
    }
    try await Self.add("ask.async.64", few, &figures) { count in
      try await withThrowingTaskGroup(of: Void.self) { group in
        for _ in 0..<64 {
          group.addTask {
            for number in 0..<(count / 64) { _ = try await async.ask(number, as: Message.sum) }
          }
        }
        try await group.waitForAll()
      }
    }
    for (name, actor) in [("tell", sync), ("tell.async", async)] {
      try await Self.add(name, self.messagesPerMeasurement, &figures) {
        for number in 0..<$0 { try await actor.send(.add(number)) }
        // The answer comes after all earlier messages were handled.
        _ = try await actor.ask(0, as: Message.sum)
      }
    }
    // Only in the first run: later, the process would reuse memory from earlier runs.
    if figures.currentRound == 1 { try self.measureIdleActors(runtime, &figures) }
    let begin = ContinuousClock.now
    await runtime.shutdown()
    if figures.currentRound == 1 { figures.add("actors.end", (ContinuousClock.now - begin) / .seconds(1), "s") }
  }

  private static func add(
    _ name: String, _ count: Int, _ figures: inout Figures, _ body: (Int) async throws -> Void
  ) async throws {
    let (begin, busy) = (ContinuousClock.now, Self.processorSeconds)
    try await body(count)
    let seconds = (ContinuousClock.now - begin) / .seconds(1)
    figures.add("local.\(name)", Double(count) / seconds, "messages/s")
    figures.add("local.\(name).processor", (Self.processorSeconds - busy) / seconds, "cores")
  }

  private func measureIdleActors(_ runtime: ActorRuntime, _ figures: inout Figures) throws {
    var actors: [ActorRef<Message>] = []
    actors.reserveCapacity(self.idleActorCount)
    let (before, begin) = (ProcessMemory.residentByteCount, ContinuousClock.now)
    for _ in 0..<self.idleActorCount { actors.append(try runtime.spawn { _ in Adder() }) }
    figures.add("actors.made", Double(self.idleActorCount) / ((ContinuousClock.now - begin) / .seconds(1)), "actors/s")
    if let before, let after = ProcessMemory.residentByteCount {
      figures.add("actors.idle", Double(after - before) / Double(self.idleActorCount), "bytes each")
    }
  }

  /// The processor time of all threads of this process.
  private static var processorSeconds: Double {
    // In POSIX, the unit is always a microsecond, regardless of the clock's resolution.
    Double(clock()) / 1e6
  }
}
