// SPDX-License-Identifier: Apache-2.0

import Foundation
import SectorStore
import StoreCrashWorker
import TestSupport
import Testing

/// Kills a process at random points while it changes a store and prints what was acknowledged.
@Suite("A killed process", .timeLimit(.minutes(15)))
struct CrashTests {
  @Test("Acknowledged changes survive completely, and no change is applied partly")
  func killed() async throws {
    let victim = try Victim(seed: Seeds.random(1)[0])
    let outcome = try await onThreadOfItsOwn { try victim.killAgainAndAgain(200) }
    #expect(outcome.problem == nil)
    // The kills hit many different checkpoints.
    #expect(outcome.checkpoints.count > 10)
  }
}

/// A store, and a program that changes it.
private struct Victim: Sendable {
  let seed: UInt64
  private let directory: Scratch
  private let configuration = CrashWorkload.configuration

  private var path: String { self.directory.path + "/store" }

  struct Outcome: Sendable {
    var problem: String?
    var checkpoints: Set<UInt64> = []
  }

  init(seed: UInt64) throws {
    self.seed = seed
    self.directory = try Scratch()
  }

  /// Kills the program `count` times, or until an error is found. Blocks the thread for long.
  func killAgainAndAgain(_ count: Int) throws -> Outcome {
    var outcome = Outcome()
    var generator = SeededRandom(seed: self.seed)
    try SectorStore.create(at: self.path, self.configuration)
    for kill in 1...count {
      let problem = try self.kill(&generator, &outcome.checkpoints)
      guard let problem else { continue }
      outcome.problem = "\(problem); BLOCKTREE_SEED=\(self.seed), kill \(kill)"
      break
    }
    return outcome
  }

  /// Runs the program, kills it, and checks the store. Returns a description of the first error.
  private func kill(_ generator: inout SeededRandom, _ checkpoints: inout Set<UInt64>) throws -> String? {
    let process = try Program("StoreCrashWorker", [self.path, String(self.seed)])
    // Kill the program after this many acknowledgements.
    let goal = generator.number(0...90)
    while process.isRunning, process.output.count(where: { $0 == 10 }) < goal { usleep(20) }
    if generator.bool() { usleep(UInt32(generator.number(0...3_000))) }
    process.killAll()
    let lines = String(decoding: process.output, as: UTF8.self).split(separator: "\n", omittingEmptySubsequences: false)
    if let error = lines.first(where: { $0.hasPrefix("error") }) { return String(error) }
    // The last line may be incomplete.
    let acknowledged = lines.dropLast().compactMap { UInt64($0) }.max() ?? 0

    let store = try SectorStore.open(at: self.path, self.configuration)
    defer { store.stopWithoutCheckpoint() }
    let applied = store.status().appliedIndex.rawValue
    checkpoints.insert(store.status().checkpointIndex.rawValue)
    guard applied >= acknowledged else { return "\(acknowledged) was acknowledged, \(applied) is there" }
    return CrashWorkload.difference(store, seed: self.seed, applied: applied)
  }
}

/// Runs blocking work on a new thread, because the threads that run tasks are few.
private func onThreadOfItsOwn<Result: Sendable>(
  _ body: @escaping @Sendable () throws -> Result
) async throws -> Result {
  try await withCheckedThrowingContinuation { continuation in
    Thread.detachNewThread { continuation.resume(with: Swift.Result { try body() }) }
  }
}
