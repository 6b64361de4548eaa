// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Synchronization
import TestSupport
import Testing
import Trees

@Suite("The requests of copies over long links", .timeLimit(.minutes(5)))
struct DistantCopyTests {
  /// Answers no request until `expectedCount` are in flight.
  private final class Barrier: FileOperations {
    let client: Client
    let expectedCount: Int
    let count = Mutex(0)
    var domain: String { self.client.domain }

    init(_ client: Client, expectedCount: Int) { (self.client, self.expectedCount) = (client, expectedCount) }

    func perform(_ request: FileRequest) async throws -> FileResponse {
      self.count.withLock { $0 += 1 }
      try await eventually { self.count.withLock { $0 } >= self.expectedCount }
      return try await self.client.perform(request)
    }
  }

  @Test("An upload lists all levels of a tree in one round trip, without excluded directories")
  func oneRound() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        let scratch = try Scratch()
        let paths = ["/t", "/t/a", "/t/a/b", "/t/a/b/c", "/t/d", "/t/new"]
        for path in paths + ["/t/a/cache"] { _ = try LocalFile.makeDirectory(scratch.path + path) }
        for path in paths.dropLast() { try await client.makeDirectory(path) }
        let barrier = Barrier(client, expectedCount: paths.count)
        var present = PresentFiles(barrier, exclusions: try Exclusions(["/a/cache/"]))
        var counts: [Int] = []
        for path in paths {
          counts.append(try await present.files(in: RemotePath(text: path), local: scratch.path + path).count)
        }
        #expect(counts == [2, 1, 1, 0, 0, 0])
        #expect(barrier.count.withLock { $0 } == paths.count)
        withExtendedLifetime(scratch) {}
      }
    }
  }

  private struct Failing: FileOperations {
    let code: BlocktreeError.Code
    let domain = ""

    func perform(_ request: FileRequest) async throws -> FileResponse {
      throw BlocktreeError(code: self.code, reason: self.code == .notFound ? .notFound : nil, message: "")
    }
  }

  @Test(
    "A timeout is not an empty directory", arguments: [BlocktreeError.Code.deadlineExceeded, .unavailable, .notFound])
  func failedListing(code: BlocktreeError.Code) async throws {
    var present = PresentFiles(Failing(code: code))
    let files = try? await present.files(in: RemotePath(text: "/t"), local: "/nonexistent")
    #expect(files?.count == (code == .notFound ? 0 : nil))
  }

  @Test("Timeouts end a copy only when its top no longer answers")
  func outage() async throws {
    let watch = OutageWatch()
    let probes = Mutex(0)
    let isComplete = try await watch.run {
      for count in 1...3 {
        watch.notice(PathFailure(path: "/t", error: BlocktreeError(code: .deadlineExceeded, message: "")))
        try await eventually { probes.withLock { $0 } == count }
      }
      try await Task.sleep(for: .seconds(60))
    } isReachable: {
      probes.withLock {
        $0 += 1
        return $0 < 3
      }
    }
    #expect(!isComplete)
    #expect(probes.withLock { $0 } == 3)
  }

  @Test("Separate files stay only if they match and cannot be linked", arguments: [true, false])
  func separateFiles(canLink: Bool) {
    let plan = HardLinkPlan([.missing, .matching(1), .matching(2)]) { _, _ in canLink }
    #expect(plan.copiesTarget == canLink)
    #expect(plan.links == (canLink ? [1, 2] : [0]))
    #expect(HardLinkPlan([.matching(1), .different]) { _, _ in canLink }.copiesTarget)
  }

  @Test("A rounded time counts as equal only on a disk that rounds")
  func coarseTimes() async throws {
    try await EmbeddedCluster.with { cluster in
      var info = try await cluster.withClient { try await $0.write([1], to: "/f") }
      let scratch = try Scratch()
      let path = scratch.path + "/f"
      try LocalFile.writeWhole([1], to: path, mode: 0o644, modified: Timestamp(seconds: 100, fraction: 0))
      for (seconds, step, isEqual) in [
        (100, 1, true), (101, 1, false), (101, 2, true), (102, 2, false), (99, 2, false),
      ] {
        info.modified = Timestamp(seconds: Int64(seconds), fraction: 5_000)
        let coarse = UnchangedLocalFiles(written: OverwriteProtectedFiles()) { time, _ in
          Timestamp(seconds: time.seconds - time.seconds % Int64(step), fraction: 0)
        }
        #expect(coarse.keepFile(path, as: info, isNamed: false) == isEqual)
        #expect(!UnchangedLocalFiles(written: OverwriteProtectedFiles()).keepFile(path, as: info, isNamed: false))
      }
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("More batches run only on a link that is long and fast", arguments: [(150, 2, 16), (0, 3, 4), (40, 800, 4)])
  func window(roundTrip: Int, millisecondsPerBatch: Int, expected: Int) {
    var window = BatchWindow()
    for _ in 1...3 {
      let time = Duration.milliseconds(roundTrip + window.count * millisecondsPerBatch)
      window.record(byteCount: 1 << 20, runningCount: window.count, time: time)
    }
    #expect(window.count == expected)
  }
}
