// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import Synchronization
internal import Trust

/// Commits and reads of single sectors through the client library. Each is a call of its own.
struct ClusterLoad: Sendable {
  let clientProfile: Profile
  let duration: Duration
  /// When to start the measurement.
  let start: Date

  /// The maximum number of inodes that the service reserves at once.
  private static let inodesPerConnection = 65_536
  /// The number of sectors that are written before the measurement, for all connections together. Each read chooses one
  /// of them.
  private static let readableSectorCount = 1_000
  private static let warmUpCount = 20

  // MARK: Loads

  func measureCommits(inFlight: Int, connections: Int) async throws -> LoadResult {
    try await self.runClosedLoop(inFlight, connections) { connection in
      let supply = try await self.makeCommitSupply(connection.client)
      let session = connection.session
      let batch = min(max(connection.inFlight, 1), CommitSupply.batchCountMax)
      return OperationSource {
        let commit = try supply.nextCommit(batch)
        return {
          try SectorChecks.checkCommitResponse(await session.commit(commit.request), isAnswerTo: commit.request)
        }
      }
    }
  }

  func measureReads(inFlight: Int, connections: Int) async throws -> LoadResult {
    try await self.runClosedLoop(inFlight, connections) { connection in
      let supply = try await self.makeCommitSupply(connection.client)
      let session = connection.session
      let sectors = try await withThrowingTaskGroup(of: CommitBuilder.SectorReference.self) { group in
        for _ in 0..<max(Self.readableSectorCount / connections, 1) {
          let commit = try supply.nextCommit(CommitSupply.batchCountMax)
          group.addTask {
            _ = try await session.commit(commit.request)
            return commit.sector
          }
        }
        return try await group.reduce(into: []) { $0.append($1) }
      }
      return OperationSource {
        let sector = sectors[Int.random(in: sectors.indices)]
        return {
          try SectorChecks.checkSector(
            await session.readSectors(SectorChecks.readRequest(sector)).blocks, are: sector)
        }
      }
    }
  }

  /// Runs one writer whose operations have the timeout `timeout`. Measures the longest time between two successful
  /// operations, or between the last one and the end.
  func gap(timeout: Duration) async throws -> LoadResult {
    let supply = try await withClient(self.clientProfile) { try await self.makeCommitSupply($0) }
    let configuration = ClientConfiguration(timeout: timeout)
    return try await withClient(self.clientProfile, configuration: configuration) { client in
      try await client.withSectorSession { session in
        try await WriteGap.measure(for: self.duration) {
          let commit = try supply.nextCommit(1)
          return { _ = try await session.commit(commit.request) }
        }
      }
    }
  }

  // MARK: Closed loop

  private struct Connection: Sendable {
    let client: Client
    let session: SectorSession
    /// This connection's share of the operations in flight.
    let inFlight: Int
  }

  /// Makes operations. The time for their preparation is not part of their latency.
  private struct OperationSource: Sendable {
    let next: @Sendable () throws -> @Sendable () async throws -> Void

    init(_ next: @escaping @Sendable () throws -> @Sendable () async throws -> Void) { self.next = next }
  }

  /// Runs a closed loop: each of the `inFlight` slots starts its next operation after an answer to the last one.
  private func runClosedLoop(
    _ inFlight: Int, _ connections: Int, _ prepare: @escaping @Sendable (Connection) async throws -> OperationSource
  ) async throws -> LoadResult {
    let barrier = Barrier(connections)
    let parts = try await withThrowingTaskGroup(of: LoadResult.self) { group in
      for index in 0..<connections {
        let share = inFlight / connections + (index < inFlight % connections ? 1 : 0)
        group.addTask { try await self.runClosedLoop(share, barrier, prepare) }
      }
      return try await group.reduce(into: []) { $0.append($1) }
    }
    var latencies = LatencyHistogram()
    for part in parts { latencies.add(LatencyHistogram(counts: part.latencies)) }
    return LoadResult(
      operations: latencies.total, failures: 0, seconds: parts.map(\.seconds).max() ?? 0,
      // The time of the whole process, so all connections report nearly the same value.
      processorSeconds: parts.map(\.processorSeconds).max() ?? 0, latencies: latencies.counts, gapMilliseconds: 0)
  }

  private func runClosedLoop(
    _ inFlight: Int, _ barrier: Barrier, _ prepare: @Sendable (Connection) async throws -> OperationSource
  ) async throws -> LoadResult {
    try await withClient(self.clientProfile) { client in
      try await client.withSectorSession { session in
        let connection = Connection(client: client, session: session, inFlight: inFlight)
        let work: OperationSource
        do {
          work = try await prepare(connection)
          for _ in 0..<Self.warmUpCount { try await work.next()() }
        } catch {
          barrier.fail()
          throw error
        }
        guard await barrier.wait() else { throw BenchFailure("another connection failed") }
        try await Task.sleep(for: .seconds(max(self.start.timeIntervalSinceNow, 0)))
        let processor = ProcessorTime.ofThisProcess
        let start = ContinuousClock.now
        let end = start + self.duration
        let latencies = try await client.onEventLoop {
          try await withThrowingTaskGroup(of: LatencyHistogram.self) { group in
            for _ in 0..<inFlight {
              group.addTask {
                var latencies = LatencyHistogram()
                while true {
                  let operation = try work.next()
                  let begun = ContinuousClock.now
                  guard begun < end else { return latencies }
                  try await operation()
                  latencies.record(ContinuousClock.now - begun)
                }
              }
            }
            return try await group.reduce(into: LatencyHistogram()) { $0.add($1) }
          }
        }
        return LoadResult(
          operations: latencies.total, failures: 0, seconds: (ContinuousClock.now - start) / .seconds(1),
          processorSeconds: ProcessorTime.ofThisProcess - processor, latencies: latencies.counts, gapMilliseconds: 0)
      }
    }
  }

  private func makeCommitSupply(_ client: Client) async throws -> CommitSupply {
    guard let caller = self.clientProfile.caller else { throw BenchFailure("the profile has no caller") }
    let directory = try await client.stat(BlocktreeCluster.testDirectory).id
    let session = try await client.sectors.openSession()
    let block = try await client.sectors.allocateInodes(Self.inodesPerConnection)
    let status = try await client.sectors.status()
    return CommitSupply(
      CommitBuilder(
        (caller.credential, caller.keys.signing),
        directory: Inodes.FileID(
          generation: Generation(directory.generation), inode: InodeNumber(directory.inode)),
        sectorSize: Int(status.superblock.sectorSize), session: session,
        inodes: block.first..<block.first + UInt64(block.count)))
  }
}

/// A barrier at which several tasks wait for each other, once.
private final class Barrier: Sendable {
  private struct State {
    var awaitedCount: Int
    var hasFailed = false
    var waiters: [CheckedContinuation<Bool, Never>] = []
  }

  private let state: Mutex<State>

  init(_ count: Int) { self.state = Mutex(State(awaitedCount: count)) }

  /// Returns when all tasks have arrived; false if one has failed.
  func wait() async -> Bool {
    await withCheckedContinuation { waiter in
      let (waiters, isGood) = self.state.withLock { state in
        state.awaitedCount -= 1
        state.waiters.append(waiter)
        return state.awaitedCount > 0 && !state.hasFailed
          ? ([], true) : (Self.takeAllWaiters(&state.waiters), !state.hasFailed)
      }
      for waiter in waiters { waiter.resume(returning: isGood) }
    }
  }

  func fail() {
    let waiters = self.state.withLock { state in
      state.hasFailed = true
      return Self.takeAllWaiters(&state.waiters)
    }
    for waiter in waiters { waiter.resume(returning: false) }
  }

  private static func takeAllWaiters(
    _ waiters: inout [CheckedContinuation<Bool, Never>]
  ) -> [CheckedContinuation<Bool, Never>] {
    defer { waiters = [] }
    return waiters
  }
}
