// SPDX-License-Identifier: Apache-2.0

import Glibc
import Synchronization

/// Stops and restarts the processes of a cluster, like the service managers of their machines.
///
/// A process may end by itself only if its disk has failed.
final class Supervisor: Sendable {
  enum Ending: String {
    case kill, stop
    /// Changes that were not synced may be lost.
    case powerLoss = "cut the power of"
    /// The process returns with an empty disk.
    case storeLoss = "kill and empty"
  }

  private struct State {
    /// The members that are being restarted, so that two faults do not start the same process.
    var restarting: Set<Int> = []
    var withFailedDisks: Set<Int> = []
    var mayHaveDamagedData = false
    var withPowerLosses: Set<Int> = []
    var hasLostPowerInCatchUp: Bool = false
    /// The members that have needed too much memory.
    var withLargeMemory: Set<Int> = []
  }

  private let cluster: SimulatedCluster
  private let transcript: Transcript
  private let state = Mutex(State())

  /// How long a process may take to stop after SIGTERM.
  private static let stopTimeout = Duration.seconds(30)
  /// How long a process may take to start. With a damaged store, it waits up to 40 seconds for the other processes.
  private static let startTimeout = Duration.seconds(60)
  /// Much more than the caches that a process may have.
  private static let memoryMax = 1 << 30
  private static let restartDelay = Duration.milliseconds(500)

  init(_ cluster: SimulatedCluster, _ transcript: Transcript) {
    (self.cluster, self.transcript) = (cluster, transcript)
  }

  /// Notes that the process of this member may end by itself from now on.
  ///
  /// - Parameter damagesData: false if the disk loses all of its data at once.
  func noteFailedDisk(_ member: Int, damagesData: Bool = true) {
    self.state.withLock { state in
      state.withFailedDisks.insert(member)
      if damagesData { state.mayHaveDamagedData = true }
    }
  }

  /// Whether any disk had a fault that a member can see as damaged data.
  var mayHaveDamagedData: Bool { self.state.withLock { $0.mayHaveDamagedData } }

  func hasLostPower(_ member: Int) -> Bool { self.state.withLock { $0.withPowerLosses.contains(member) } }

  var hasLostPowerInCatchUp: Bool { self.state.withLock { $0.hasLostPowerInCatchUp } }

  func hasFailedDisk(_ member: Int) -> Bool { self.state.withLock { $0.withFailedDisks.contains(member) } }

  /// Whether the disk of any other member has failed.
  func hasFailedDisk(besides member: Int) -> Bool {
    self.state.withLock { !$0.withFailedDisks.isSubset(of: [member]) }
  }

  /// Ends these members, except for those that are being restarted already, and starts them after a while.
  func restart(_ members: Set<Int>, after length: Duration, _ ending: Ending) async throws {
    try await self.restart(members, ending) { try? await Task.sleep(for: length) }
  }

  /// Ends these members, except for those that are being restarted already, and starts them after `body`.
  func restart(_ members: Set<Int>, _ ending: Ending, after body: () async throws -> Void) async throws {
    let members = self.claim(members)
    defer { self.release(members) }
    let event = self.transcript.begin("\(ending.rawValue) \(Self.names(members))", by: "fault", on: nil)
    for member in members { await self.end(member, ending) }
    try await body()
    try await self.start(members)
    self.transcript.end(event)
  }

  /// Kills all members at once, and starts them after `body`.
  func restartAll(after body: () async throws -> Void) async throws {
    await self.waitUntilAllRun()
    let members = self.claim(Set(0..<SimulatedCluster.memberCount))
    defer { self.release(members) }
    for member in members { self.cluster.process(member).kill() }
    try await body()
    try await self.start(members)
  }

  /// Starts processes that have ended by themselves, and limits their memory, until the task is cancelled.
  func run() async throws {
    while (try? await Task.sleep(for: Self.restartDelay)) != nil {
      self.checkMemory()
      let ended = self.claim(Set(0..<SimulatedCluster.memberCount).filter { self.cluster.process($0).hasEnded })
      defer { self.release(ended) }
      guard !ended.isEmpty else { continue }
      let event = self.transcript.begin("\(Self.names(ended)) ended", by: "fault", on: nil)
      for member in ended { self.reportUnexpectedEnd(of: member) }
      try await self.start(ended)
      self.transcript.end(event)
    }
  }

  private func checkMemory() {
    for member in 0..<SimulatedCluster.memberCount where !self.cluster.process(member).hasEnded {
      let byteCount = self.cluster.process(member).memoryByteCount
      guard byteCount > Self.memoryMax, self.state.withLock({ $0.withLargeMemory.insert(member).inserted }) else {
        continue
      }
      self.transcript.report("\(SimulatedCluster.name(member)) needs \(byteCount >> 20) MiB of memory", on: "cluster")
    }
  }

  /// Waits until all processes run and accept connections, or until one has taken too long, which is reported.
  func waitUntilAllRun() async {
    _ = await self.wait(Self.startTimeout) {
      guard self.state.withLock({ $0.restarting.isEmpty }) else { return false }
      return try (0..<SimulatedCluster.memberCount).allSatisfy { try self.cluster.isReady($0) }
    }
  }

  private func claim(_ members: Set<Int>) -> [Int] {
    self.state.withLock { state in
      let free = members.subtracting(state.restarting)
      state.restarting.formUnion(free)
      return free.sorted()
    }
  }

  private func release(_ members: [Int]) { self.state.withLock { $0.restarting.subtract(members) } }

  private static func names(_ members: [Int]) -> String {
    members.map(SimulatedCluster.name).joined(separator: ", ")
  }

  private func end(_ member: Int, _ ending: Ending) async {
    let process = self.cluster.process(member)
    switch ending {
    case .kill: process.kill()
    case .stop:
      process.signal(SIGTERM)
      if await !self.wait(Self.stopTimeout, until: { process.hasEnded }) {
        self.transcript.report("\(SimulatedCluster.name(member)) did not stop in \(Self.stopTimeout)", on: nil)
        process.kill()
      }
    case .powerLoss:
      self.state.withLock { _ = $0.withPowerLosses.insert(member) }
      if self.cluster.isCatchingUp(member) { self.state.withLock { $0.hasLostPowerInCatchUp = true } }
      process.cutPower()
    case .storeLoss:
      process.kill()
      self.cluster.emptyStore(of: member)
    }
  }

  private func start(_ members: [Int]) async throws {
    for member in members { try self.cluster.launch(member) }
    for member in members {
      let hasStarted = await self.wait(Self.startTimeout) {
        if self.cluster.process(member).hasEnded {
          self.reportUnexpectedEnd(of: member)
          // While the disk fails, the process may end again after each start.
          await WorldTime.pass(Self.restartDelay)
          try self.cluster.launch(member)
        }
        return try self.cluster.isReady(member)
      }
      guard !hasStarted else { continue }
      self.transcript.report("\(SimulatedCluster.name(member)) did not start in \(Self.startTimeout)", on: nil)
    }
  }

  /// Reports that a process has ended, unless its disk has failed.
  private func reportUnexpectedEnd(of member: Int) {
    let status = self.cluster.process(member).status
    let isExplained = self.hasFailedDisk(member) && status == Self.failure
    guard !isExplained else { return }
    let log = (try? text(of: "\(SimulatedCluster.name(member)).err")) ?? ""
    self.transcript.report(
      "\(SimulatedCluster.name(member)) ended with status \(status.map(String.init) ?? "?"):\n\(log.suffix(2000))",
      on: nil)
  }

  /// The status from `waitpid` of a process that has exited with status 1.
  private static let failure: Int32 = 1 << 8

  private func wait(_ timeout: Duration, until isTrue: () async throws -> Bool) async -> Bool {
    let deadline = WorldTime.now + timeout
    while (try? await isTrue()) != true {
      guard WorldTime.now < deadline else { return false }
      await WorldTime.pass(.milliseconds(10))
    }
    return true
  }
}
