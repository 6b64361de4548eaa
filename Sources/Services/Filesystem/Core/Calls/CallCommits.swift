// SPDX-License-Identifier: Apache-2.0

internal import Sectors

private import struct Synchronization.Atomic

/// Remembers whether the present call has committed something.
///
/// `NOT_LEADER` promises that nothing was done, so callers repeat the call without an operation id. But some calls read
/// again after their commit, and that read fails with the same error if the leader is lost at that moment.
final class CallCommits: Sendable {
  @TaskLocal private static var current: CallCommits?

  private let hasCommitted = Atomic(false)

  static func noteCommit() { self.current?.hasCommitted.store(true, ordering: .relaxed) }

  /// Runs a call. After a commit, turns `notLeader` into an error that leaves the outcome open.
  static func tracking<Value>(
    _ body: () async throws(FilesystemError) -> Value
  ) async throws(FilesystemError) -> Value {
    func runBody() async -> Result<Value, FilesystemError> {
      do throws(FilesystemError) { return .success(try await body()) } catch { return .failure(error) }
    }
    let commits = CallCommits()
    let result = await Self.$current.withValue(commits) { await runBody() }
    if case .failure(.sector(.notLeader)) = result, commits.hasCommitted.load(ordering: .relaxed) {
      throw .sector(.notServing)
    }
    return try result.get()
  }
}
