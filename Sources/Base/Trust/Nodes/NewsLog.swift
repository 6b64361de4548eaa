// SPDX-License-Identifier: Apache-2.0

/// When the nodes of each cluster last brought news, so that a client never relies on one of them. Times are
/// milliseconds since 1970. A time in the future is stale.
package struct NewsLog: Hashable, Sendable {
  package struct Source: Hashable, Sendable {
    package let directory: TreePath
    /// The node's path. For the redirects of all ancestors, the directory itself.
    package let node: TreePath

    package init(directory: TreePath, node: TreePath) { (self.directory, self.node) = (directory, node) }
  }

  package static let checkIntervalMilliseconds: UInt64 = 60_000
  package static let lifetimeMilliseconds: UInt64 = 3_600_000
  package static let waitMillisecondsMax: UInt64 = 2_000
  package static let countMax: Int = 1_024

  package private(set) var answers: [Source: UInt64] = [:]
  /// When the last check of all known nodes of a directory began.
  package private(set) var checks: [TreePath: UInt64] = [:]

  package init() {}

  /// Notes the proof of a node that is neither revoked nor retired.
  package mutating func noteAnswer(of node: TreePath, at now: UInt64) {
    Self.set(now, for: Source(directory: node.parent ?? .root, node: node), in: &self.answers)
  }

  /// Notes that an accepted node above has redirected to the directory.
  package mutating func noteRedirect(to directory: TreePath, at now: UInt64) {
    Self.set(now, for: Source(directory: directory, node: directory), in: &self.answers)
  }

  package mutating func noteCheck(of directory: TreePath, at now: UInt64) {
    Self.set(now, for: directory, in: &self.checks)
  }

  /// Removes the answer of a node that has turned out to be revoked or retired.
  package mutating func forgetAnswer(of node: TreePath) {
    self.answers[Source(directory: node.parent ?? .root, node: node)] = nil
  }

  package func isCheckDue(for directory: TreePath, at now: UInt64) -> Bool {
    !Self.isFresh(self.checks[directory], at: now, for: Self.checkIntervalMilliseconds)
  }

  /// How much longer the first private call to a cluster waits for answers, in milliseconds. Ask again after each
  /// answer or failure.
  ///
  /// - Parameters:
  ///   - node: the node that gets the call.
  ///   - known: the known nodes of its directory; none if the user has named the addresses.
  ///   - failed: those that the running check could not ask, or has refused.
  ///   - waited: how long the call has waited, by a steady clock.
  package func wait(
    beforeCalling node: TreePath, known: Set<TreePath>, failed: Set<TreePath>, waited: UInt64, at now: UInt64
  ) -> UInt64 {
    let directory: TreePath = node.parent ?? .root
    let fresh: [TreePath] = self.answers.filter {
      $0.key.directory == directory && Self.isFresh($0.value, at: now, for: Self.lifetimeMilliseconds)
    }.map(\.key.node)
    let left: Set<TreePath> = known.subtracting(failed)
    if fresh.count >= 2 || left.isSubset(of: [node]) || left.isSubset(of: fresh) { return 0 }
    return Self.waitMillisecondsMax - min(waited, Self.waitMillisecondsMax)
  }

  /// Takes the later of each two times, and drops stale ones.
  package mutating func merge(_ other: NewsLog, at now: UInt64) {
    self.answers = Self.merged(self.answers, other.answers, at: now)
    self.checks = Self.merged(self.checks, other.checks, at: now)
  }

  private static func merged<Key>(_ left: [Key: UInt64], _ right: [Key: UInt64], at now: UInt64) -> [Key: UInt64] {
    var result: [Key: UInt64] = [:]
    for (key, time) in Array(left) + Array(right) where Self.isFresh(time, at: now, for: Self.lifetimeMilliseconds) {
      Self.set(max(time, result[key] ?? 0), for: key, in: &result)
    }
    return result
  }

  private static func set<Key>(_ time: UInt64, for key: Key, in times: inout [Key: UInt64]) {
    if times[key] == nil, times.count >= Self.countMax, let oldest = times.min(by: { $0.value < $1.value }) {
      times[oldest.key] = nil
    }
    times[key] = time
  }

  private static func isFresh(_ time: UInt64?, at now: UInt64, for lifetime: UInt64) -> Bool {
    time.map { $0 <= now && now - $0 < lifetime } ?? false
  }
}
