// SPDX-License-Identifier: Apache-2.0

import Sectors
import Synchronization
import Testing
import Trust

extension SectorCluster {
  /// Performs these commits as one batch, and returns the result of each.
  func perform(_ commits: [Commit], by committer: VerifiedCredential) async -> [Result<CommitSuccess, SectorError>] {
    let outcomes = Mutex<[Int: Result<CommitSuccess, SectorError>]>([:])
    await self.performCommits(commits, by: committer) { first, results in
      for (number, outcome) in zip(first..., results) {
        #expect(outcomes.withLock { $0.updateValue(outcome, forKey: number) } == nil)
      }
    }
    let all = outcomes.withLock { $0 }
    #expect(all.count == commits.count)
    return all.sorted { $0.key < $1.key }.map(\.value)
  }
}

struct TestFailure: Error {}

/// Expects that a commit is refused.
func expectRefused(
  _ error: SectorError, _ comment: Comment? = nil, sourceLocation: SourceLocation = #_sourceLocation,
  _ body: () async throws -> Void
) async {
  await #expect(throws: error, comment, sourceLocation: sourceLocation) { try await body() }
}
