// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Linearizability
import Synchronization
import TestSupport
import Testing

/// Clients that write and read continuously while a test disturbs the cluster, and checks of the results.
struct Workload: Sendable {
  let cluster: any LiveCluster
  let recorder = Recorder()
  let seed: UInt64
  /// The directory that the clients use.
  let directory: String
  let clientCount: Int
  /// The clients' timeouts. With `failsNever`, they are longer than any fault, so that retries succeed.
  private let configuration: ClientConfiguration

  private static let registers = ["a", "b", "c"]

  /// - Parameter failsNever: whether the test expects all operations to succeed, however long they take.
  init(
    _ cluster: any LiveCluster, seed: UInt64, in directory: String = "/histories", clientCount: Int = 4,
    failsNever: Bool = false
  ) {
    self.cluster = cluster
    self.seed = seed
    self.directory = directory
    self.clientCount = clientCount
    let patience = Duration.seconds(failsNever ? 200 : 20)
    self.configuration = ClientConfiguration(
      timeout: patience, connectionPatience: patience, reconnectionPatience: patience)
  }

  /// Creates the registers. Call this once, before the clients run.
  func prepare() async throws {
    try await withClient(self.cluster.profile, configuration: self.configuration) { client in
      try await HistoryClient(directory: self.directory, number: 0, client: client, recorder: self.recorder)
        .prepare(registers: Self.registers)
    }
  }

  /// Runs the clients while `body` runs, then waits until their pending operations have ended.
  func run(_ body: (Workload) async throws -> Void) async throws {
    let isOver = Flag()
    let profile = try self.cluster.profile
    try await withThrowingTaskGroup(of: Void.self) { group in
      for number in 0..<self.clientCount {
        group.addTask { try await self.client(number, profile, until: isOver) }
      }
      do {
        try await body(self)
      } catch {
        group.cancelAll()
        throw error
      }
      isOver.raise()
      try await group.waitForAll()
    }
  }

  private func client(_ number: Int, _ profile: Profile, until isOver: Flag) async throws {
    var random = SeededRandom(seed: self.seed &+ UInt64(number))
    try await withClient(profile, configuration: self.configuration) { client in
      let client = HistoryClient(directory: self.directory, number: number, client: client, recorder: self.recorder)
      while !isOver.isRaised {
        let register = Self.registers[Int.random(in: Self.registers.indices, using: &random)]
        do {
          switch Int.random(in: 0..<8, using: &random) {
          case 0: try await client.makeFile()
          case 1...4: try await client.write(to: register)
          default: try await client.read(register)
          }
        } catch let error as BlocktreeError {
          try Task.checkCancellation()
          self.recorder.noteFailure(error)
        }
        // Pause: the checker can handle some thousand operations, and other tests run at the same time.
        try await Task.sleep(for: .milliseconds(Int.random(in: 1...100, using: &random)))
      }
    }
  }

  /// Waits until this many more operations were acknowledged.
  func progress(by count: Int) async throws {
    let target = self.recorder.acknowledgedCount + count
    do {
      try await eventually("\(count) more operations succeed") { self.recorder.acknowledgedCount >= target }
    } catch {
      print("\(self.recorder.acknowledgedCount) of \(target) operations succeeded. The last that failed:")
      for failure in self.recorder.failures.suffix(8) { print(failure) }
      throw error
    }
  }

  /// Reads everything once more. Expects a linearizable history, and all acknowledged files.
  func verify() async throws {
    let damaged = try await self.readAll()
    #expect(damaged == [], "BLOCKTREE_SEED=\(self.seed)")
    let verdict = self.verdict()
    #expect(verdict.isLinearizable, "BLOCKTREE_SEED=\(self.seed)\n\(verdict)")
    #expect(self.recorder.acknowledgedCount > 0)
  }

  /// Reads all registers and files once more, and adds the registers to the history.
  ///
  /// - Returns: descriptions of damaged files.
  func readAll() async throws -> [String] {
    try await withClient(self.cluster.profile, configuration: self.configuration) { client in
      let client = HistoryClient(
        directory: self.directory, number: self.clientCount, client: client, recorder: self.recorder)
      for register in Self.registers { try await client.read(register) }
      return try await client.damagedFiles()
    }
  }

  func verdict() -> Verdict { check(self.recorder.history, against: RegisterModel(initially: 0)) }
}

/// Tells the clients to stop. It is never reset.
private final class Flag: Sendable {
  private let value = Atomic(false)
  var isRaised: Bool { self.value.load(ordering: .relaxed) }
  func raise() { self.value.store(true, ordering: .relaxed) }
}
