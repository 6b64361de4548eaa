// SPDX-License-Identifier: Apache-2.0

internal import Foundation
private import Glibc
internal import Node
internal import Synchronization

/// A cluster of processes on this machine that use mutual TLS and sync acknowledged writes.
protocol MeasuredCluster: Sendable {
  var members: MemberProcesses { get }
  /// The file for the standard error of its processes.
  var log: String { get }

  /// Creates the cluster, and returns when it serves requests.
  func start() async throws
  /// Restarts a member that was killed. Returns when all members take part and agree on a leader.
  func restartKilledMember(_ member: Int) async throws
  /// The leader; nil if the members disagree, or not all of them answer.
  func leader() async throws -> Int?
  /// Each member's view of the leader, for error messages.
  func describeLeaderSeenByEachMember() async -> String
  /// Writes the data for reads, if necessary.
  func prepareReads() async throws
  /// The command that runs a load in one process and prints a `LoadResult`.
  ///
  /// - Parameters:
  ///   - leader: the best target of the operations. For `gap`, the load generator must find a serving member itself.
  ///   - start: the start of the measurement, in milliseconds since 1970.
  func loadCommand(for specification: LoadSpecification, leader: Int, start: Int64) -> (
    executable: String, arguments: [String]
  )
}

extension MeasuredCluster {
  private static var leaderTimeout: Duration { .seconds(60) }

  /// Waits until all members agree on a leader.
  @discardableResult
  func waitForLeader() async throws -> Int {
    let deadline = ContinuousClock.now + Self.leaderTimeout
    while ContinuousClock.now < deadline {
      if let leader = try await self.leader() { return leader }
      try await Task.sleep(for: .milliseconds(100))
    }
    throw BenchFailure("the members do not agree on a leader\n\(await self.describeLeaderSeenByEachMember())")
  }

  func stop() async throws { try await self.members.stop(log: self.log) }

  /// Runs a load in the number of processes that its layout specifies. They first get time to connect and prepare, so
  /// that they start together. The members' processor time is measured from then on.
  func run(_ specification: LoadSpecification, leader: Int) async throws -> LoadSummary {
    let count = min(specification.layout.processes, specification.inFlight)
    let start = Date.now.addingTimeInterval(Double(specification.preparationMilliseconds) / 1e3)
    return try await withThrowingTaskGroup(of: LoadResult.self) { group in
      for index in 0..<count {
        var share = specification
        share.inFlight = specification.inFlight / count + (index < specification.inFlight % count ? 1 : 0)
        let (executable, arguments) = self.loadCommand(
          for: share, leader: leader, start: Int64(start.timeIntervalSince1970 * 1e3))
        group.addTask {
          let lines = try await ExternalProgram.run(executable, arguments, log: self.log)
          guard let line = lines.last else { throw BenchFailure("\(executable) printed nothing") }
          return try JSONDecoder().decode(LoadResult.self, from: Data(line.utf8))
        }
      }
      try await Task.sleep(for: .seconds(max(start.timeIntervalSinceNow, 0)))
      let before = (time: ContinuousClock.now, processor: ProcessorTime.of(self.members.pids))
      let results = try await group.reduce(into: []) { $0.append($1) }
      let processor = ProcessorTime.of(self.members.pids) - before.processor
      return LoadSummary(results, memberCores: processor / ((ContinuousClock.now - before.time) / .seconds(1)))
    }
  }
}

/// The combined result of all processes of a load.
struct LoadSummary: Sendable {
  /// Successful operations per second.
  var rate = 0.0
  var failures = 0
  var latencies = LatencyHistogram()
  var outageMilliseconds = 0.0
  /// The number of processor cores that the load generators kept busy.
  var clientCores = 0.0
  /// The number of processor cores that all members together kept busy.
  let totalMemberCores: Double

  init(_ results: [LoadResult], memberCores: Double) {
    self.totalMemberCores = memberCores
    for result in results {
      self.rate += result.rate
      self.failures += result.failures
      self.latencies.add(LatencyHistogram(counts: result.latencies))
      self.outageMilliseconds = max(self.outageMilliseconds, result.gapMilliseconds)
      self.clientCores += result.processorSeconds / max(result.seconds, 1e-9)
    }
  }
}

/// The processes of a cluster. They are killed when this object is released.
final class MemberProcesses: Sendable {
  private let processes: Mutex<[NodeChildProcess?]>

  private static let processTimeout = Duration.seconds(30)

  init(_ count: Int) { self.processes = Mutex(Array(repeating: nil, count: count)) }

  var indices: Range<Int> { self.processes.withLock { $0.indices } }
  /// The process ids of the running members.
  var pids: [Int32] { self.running.map(\.pid) }

  private var running: [NodeChildProcess] {
    self.processes.withLock { $0.compactMap { $0 } }.filter { $0.pollEnd() == nil }
  }

  func start(_ member: Int, _ executable: String, _ arguments: [String], log: String) throws -> NodeChildProcess {
    let process = try ExternalProgram.start(executable, arguments, log: log)
    self.processes.withLock { $0[member] = process }
    return process
  }

  /// Sends a signal to all running members.
  func signal(_ number: Int32) {
    for process in self.running { process.signal(number) }
  }

  /// Kills a member, to simulate a crash. Returns when the process has ended.
  func kill(_ member: Int) async throws {
    guard let process = self.processes.withLock({ $0[member] }) else { return }
    process.signal(SIGKILL)
    _ = try await process.end(within: Self.processTimeout)
  }

  /// Shuts the running members down normally.
  func stop(log: String) async throws {
    let running = self.running
    self.signal(SIGTERM)
    for process in running where try await process.end(within: Self.processTimeout) == nil {
      throw BenchFailure("a member did not stop\(ExternalProgram.tail(of: log))")
    }
  }
}
