// SPDX-License-Identifier: Apache-2.0

/// Keeps the commits that an upload has in flight in order.
///
/// The leader refuses a commit that overtakes its predecessor, so its data would be sent twice.
struct CommitOverlap: Sendable {
  private struct SentCommit: Sendable {
    let byteCount: Int
    var isInLog: Bool = false
  }

  /// Oldest first.
  private var sent: [SentCommit] = []
  private var endedCount: Int = 0
  /// Whether this process was the leader for the last commit that has ended.
  private var seesLog: Bool = false
  /// Set from a failure until no commit is in flight. Otherwise each new commit would overtake a retry.
  private var isDraining: Bool = false

  func permits(byteCount: Int, _ plan: BulkPlan) -> Bool {
    guard let last = self.sent.last else { return true }
    let total: Int = self.sent.reduce(byteCount) { $0 + $1.byteCount }
    guard !self.isDraining, plan.permitsInFlight(count: self.sent.count + 1, byteCount: total) else { return false }
    // Commits to another process share a connection, so a smaller one would arrive first.
    return last.isInLog || !self.seesLog && byteCount >= last.byteCount / 8 * 7
  }

  /// Returns the commit's number.
  mutating func begin(byteCount: Int) -> Int {
    self.sent.append(SentCommit(byteCount: byteCount))
    return self.endedCount + self.sent.count - 1
  }

  /// The commit must still be in flight.
  mutating func noteInLog(_ number: Int) { self.sent[number - self.endedCount].isInLog = true }

  mutating func noteFailure() { self.isDraining = true }

  mutating func endOldest() {
    self.seesLog = self.sent.removeFirst().isInLog
    self.endedCount += 1
    if self.sent.isEmpty { self.isDraining = false }
  }
}
