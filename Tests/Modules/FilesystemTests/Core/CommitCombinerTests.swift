// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import Synchronization
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Commits that are combined", .timeLimit(.minutes(5)))
struct CommitCombinerTests {
  private static func file(_ number: UInt64) -> FileID { FileID(generation: Generation(1), inode: InodeNumber(number)) }

  private static func commit(_ number: UInt64) -> Commit {
    var commit = Commit()
    (commit.removals, commit.failsOnOpenRemovals) = ([Self.file(number)], true)
    let id: OperationID? = OperationID(session: [UInt8](repeating: 1, count: 16), sequence: number)
    if let id { commit.operations = [.init(id: id, result: [])] }
    return commit
  }

  private static let applied: CommitSuccess = .applied(
    CommitReceipt(records: [], logIndex: 1, members: [], acceptancesDigest: Digest32(sha256: [UInt8]())))

  /// Performs commits at once. None ends before the third was sent. A combined one fails with the error of `refusal`.
  private func run(
    _ count: UInt64, delayMax: Duration = .seconds(600), refusal: @escaping @Sendable (Commit) -> SectorError?
  ) async -> (sent: Int, failed: Int) {
    let combiner = CommitCombiner(delayMax: delayMax)
    let counts = Mutex<(sent: Int, failed: Int)>((0, 0))
    let perform: @Sendable (UInt64) async -> Void = { number in
      let outcome = try? await combiner.perform(Self.commit(number), for: .anonymous, as: .gateway) {
        commit async throws(SectorError) in
        counts.withLock { $0.sent += 1 }
        await #expect(throws: Never.self) { try await eventually { counts.withLock { $0.sent > 2 } } }
        if commit.removals.count > 1, let error = refusal(commit) { throw error }
        return Self.applied
      }
      if outcome == nil { counts.withLock { $0.failed += 1 } }
    }
    await withDiscardingTaskGroup { group in
      for number in 1...count { group.addTask { await perform(number) } }
    }
    return counts.withLock { $0 }
  }

  @Test("A refusal fails no other part, and a commit that may have been applied is not sent again")
  func outcomes() async {
    #expect(await self.run(67) { _ in nil } == (4, 0))
    #expect(await self.run(67) { _ in .noSpace } == (4 + 64, 0))
    #expect(await self.run(67) { .conflict($0.removals[5], current: .absent) } == (4 + 63, 1))
    #expect(await self.run(67) { _ in .leadershipLost } == (4, 64))
  }

  @Test("Changes of attributes wait behind a single commit")
  func waitsForOne() async {
    let combiner = CommitCombiner(delayMax: .seconds(600))
    let sizes = Mutex<[Int]>([])
    let perform: @Sendable (UInt64) async -> Void = { number in
      _ = try? await combiner.perform(Self.commit(number), for: .anonymous, as: .gateway, waitsForOne: true) {
        commit async throws(SectorError) in
        sizes.withLock { $0.append(commit.removals.count) }
        await #expect(throws: Never.self) { try await eventually { sizes.withLock { $0.count > 1 } } }
        return Self.applied
      }
    }
    // A full batch is sent when the next part arrives. The first commit ends only after that.
    await withDiscardingTaskGroup { group in
      for number: UInt64 in 1...66 { group.addTask { await perform(number) } }
    }
    // With two commits in flight, the second part would go alone, and end the wait of the first.
    let sent = sizes.withLock { $0 }
    #expect(sent.sorted() == [1, 1, 64] && sent.prefix(2).contains(64))
  }

  @Test("A commit does not wait for the end of stalled ones")
  func stalled() async {
    #expect(await self.run(3, delayMax: .milliseconds(1)) { _ in nil } == (3, 0))
  }

  @Test("Commits with a common inode or operation stay apart")
  func overlap() throws {
    var combined = try #require(CombinedCommit(Self.commit(1)))
    var (dependent, repeated) = (Self.commit(2), Self.commit(3))
    dependent.conditions = [.init(Self.file(1), .absent)]
    repeated.operations = Self.commit(1).operations
    let added: [Bool] = [dependent, repeated, Self.commit(4)].compactMap(CombinedCommit.init).map { combined.add($0) }
    #expect(added == [false, false, true])
    #expect(combined.commit.removals == [Self.file(1), Self.file(4)])
  }
}
