// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Retries")
struct RetryBudgetTests {
  @Test("Nested loops share the budget of their operation")
  func nestedLoops() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      var attemptCount = 0
      do throws(FilesystemError) {
        try await Call.step { () async throws(FilesystemError) in
          try await Retry.onConflict { () async throws(FilesystemError) -> Void? in
            try await filesystem.retryingPathLookup { () async throws(FilesystemError) -> Void? in
              try await Retry.onConflict { () async throws(FilesystemError) -> Void? in
                attemptCount += 1
                return nil
              }
            }
          }
        }
        Issue.record("The operation succeeded.")
      } catch {
        #expect(error == .contended)
      }
      #expect(attemptCount == 1 + RetryBudget.retriesMax)
    }
  }

  /// A request that changes something. `/d` is a directory, and `/f` is a file.
  enum Request: CaseIterable {
    case makeDirectory, upload, replace, link, rename, remove, write, truncate, setAttributes, setExtendedAttribute

    fileprivate func perform(by filesystem: Filesystem) async throws(FilesystemError) {
      let (file, new, request) = (path("/f"), path("/d/new"), filesystem.asOwner)
      let mode = Mode(truncating: 0o644)
      switch self {
      case .makeDirectory: _ = try await filesystem.makeDirectory(new, mode: mode, parents: false, request)
      case .upload, .replace:
        let target = self == .upload ? new : file
        var upload = try await filesystem.beginUpload(target, mode: mode, mustBeNew: false, request)
        try await upload.append([1])
        _ = try await upload.finish(modified: nil)
      case .link: _ = try await filesystem.makeLink(file, as: new, request)
      case .rename: _ = try await filesystem.rename(file, to: new, noReplace: false, request)
      case .remove: _ = try await filesystem.remove(file, expecting: .any, request)
      case .write: _ = try await filesystem.write([1], to: file, at: nil, request)
      case .truncate: _ = try await filesystem.truncate(file, to: 0, request)
      case .setAttributes:
        var change = AttributeChange()
        change.mode = Mode(truncating: 0o600)
        _ = try await filesystem.setAttributes(file, follow: true, change, request)
      case .setExtendedAttribute:
        _ = try await filesystem.changeExtendedAttribute("user.a", of: file, follow: true, .set([1]), request)
      }
    }
  }

  @Test("A request that always loses against others ends after a fixed number of attempts", arguments: Request.allCases)
  func attempts(request: Request) async throws {
    try await Self.withGateway { gateway, gate in
      gate.refuseCommits(.conflict(.rootDirectory, current: 1))
      await #expect(throws: FilesystemError.contended) {
        try await Call.step { () async throws(FilesystemError) in try await request.perform(by: gateway) }
      }
      #expect(gate.refusedCommitCount == 1 + RetryBudget.retriesMax)
      gate.open()
      try await request.perform(by: gateway)
    }
  }

  @Test("Requests that share commits end after a fixed number of attempts, too")
  func sharedCommits() async throws {
    try await Self.withGateway { gateway, gate in
      gate.refuseCommits(.conflict(.rootDirectory, current: 1))
      let names = ["a", "b", "c"]
      let refusals = await withTaskGroup(of: FilesystemError?.self) { tasks in
        for name in names {
          tasks.addTask {
            do { try await gateway.makeDirectory("/" + name) } catch { return error as? FilesystemError }
            return nil
          }
        }
        return await tasks.reduce(into: []) { $0.append($1) }
      }
      #expect(refusals == names.map { _ in .contended })
      #expect(gate.refusedCommitCount <= names.count * (1 + RetryBudget.retriesMax))
    }
  }

  /// Runs `body` with a gateway, and the gate between the gateway and the cluster that stores its files.
  private static func withGateway(_ body: (Filesystem, Gate) async throws -> Void) async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let (gate, process) = (Gate(), domain.process)
        let gateway = try await FilesystemParts(
          gatewayTo: GatedVolume(base: group, gate: gate, caller: process.credential), signatures: group.signatures,
          identity: process.credential, keys: process.keys, pool: domain.pool, home: nil, volumes: InProcessVolumes(),
          neighbours: RemoteLookups(), now: presentTime
        ).core
        try await gateway.makeDirectory("/d")
        try await gateway.put("/f", [1])
        try await body(gateway, gate)
      }
    }
  }

  @Test("A piece of an upload is tried at most 8 times, and for about ten seconds")
  func pauses() {
    /// Counts the attempts if each one takes this long.
    func attemptCount(_ attemptDuration: Duration) -> Int {
      var pauses = RetryPauses.whileUnreachable
      var (count, elapsed) = (1, attemptDuration)
      while let pause = pauses.next(elapsed: elapsed) {
        elapsed += pause
        #expect(elapsed < .seconds(10))
        elapsed += attemptDuration
        count += 1
      }
      return count
    }
    #expect(attemptCount(.zero) == 8)
    #expect(attemptCount(.seconds(4)) == 3)
    #expect(attemptCount(.seconds(20)) == 1)
  }

  /// Uses up the budget of the present operation, and returns the number of retries that were left.
  private static func takeRemainingRetries() async -> Int {
    var count = 0
    while await Call.current.retryBudget?.beginRetry() ?? false { count += 1 }
    return count
  }

  /// Reads for a plain client while the first attempts find no leader. Returns the number of attempts.
  private static func readDuringElection(refusalCount: Int) async throws(SectorError) -> Int {
    var attemptCount = 0
    return try await Call.worker(forwarding: .commitsAndWaitsForLeader) {
      () async throws(SectorError) -> Int in
      try await Retry.duringElection { () async throws(SectorError) -> Int in
        attemptCount += 1
        guard attemptCount > refusalCount else { throw .notLeader(nil) }
        return attemptCount
      }
    }
  }

  @Test("A wait for an election takes one retry, however often it polls", arguments: [0, 1, 2])
  func election(refusalCount: Int) async throws {
    let (attemptCount, remaining) = try await Call.step(RetryBudget(retriesMax: 3)) {
      () async throws(SectorError) -> (Int, Int) in
      let attemptCount = try await Self.readDuringElection(refusalCount: refusalCount)
      return (attemptCount, await Self.takeRemainingRetries())
    }
    #expect(attemptCount == 1 + refusalCount)
    #expect(remaining == (refusalCount == 0 ? 3 : 2))
  }

  @Test("An operation without retries left does not wait for an election")
  func electionWithoutRetries() async {
    await #expect(throws: SectorError.notLeader(nil)) {
      try await Call.step(RetryBudget(retriesMax: 0)) { () async throws(SectorError) -> Int in
        try await Self.readDuringElection(refusalCount: 1)
      }
    }
  }

  @Test("A commit over a limit on space is retried while room is made and retries are left", arguments: [true, false])
  func quota(makesRoom: Bool) async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let quota = ExceededQuota(path: "/", directory: nil, isForOwner: false, limit: 2, growth: 1)
      let refusal = FilesystemError.sector(.quotaExceeded(quota))
      var attemptCount = 0
      do throws(FilesystemError) {
        try await Call.step(RetryBudget(retriesMax: 3)) { () async throws(FilesystemError) in
          try await Retry.withRoom { () async throws(FilesystemError) -> Void in
            attemptCount += 1
            throw refusal
          } makeRoom: { refused in
            refused == refusal && makesRoom
          }
        }
        Issue.record("The commit succeeded.")
      } catch {
        #expect(error == refusal)
      }
      #expect(attemptCount == (makesRoom ? 4 : 1))
    }
  }

  @Test("A wait for a lock ends at its timeout, and takes no retries")
  func lockWait() async {
    let start = ContinuousClock.now
    var attemptCount = 0
    let remaining = await Call.step(RetryBudget(retriesMax: 1)) { () async -> Int in
      // Each attempt takes a second.
      try? await Retry.waiting(
        with: .whileLocked(timeout: .seconds(4)), now: { start + .seconds(attemptCount) }
      ) { () async throws(SectorError) -> Void in
        attemptCount += 1
        throw .busy
      } while: { error in
        error == .busy
      }
      return await Self.takeRemainingRetries()
    }
    #expect(attemptCount == 4)
    #expect(remaining == 1)
  }

  @Test("Work that outlives its operation does not use the operation's budget")
  func backgroundWork() async {
    let (operation, end) = AsyncStream.makeStream(of: Void.self)
    let work = await Call.step {
      #expect(Call.current.retryBudget != nil)
      return Task {
        for await _ in operation {}
        return Call.current.retryBudget == nil
      }
    }
    end.finish()
    #expect(await work.value)
  }
}
