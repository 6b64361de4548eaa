// SPDX-License-Identifier: Apache-2.0

internal import SectorStore

/// Background tasks of the leader's filesystem service. The cluster stores them, so that the next leader can continue
/// them.
package struct StoredTasks: Sendable {
  let log: ClusterLog

  /// Stores a task, or the fact that it has ended. Durable on a majority on return. This member must lead.
  ///
  /// - Parameters:
  ///   - id: 1 to 64 bytes.
  ///   - value: at most ``taskByteCountMax`` bytes; empty if the task has ended.
  package func setTask(_ id: String, _ value: [UInt8]) async throws(SectorError) {
    guard (1...64).contains(id.utf8.count) else { throw .invalid(field: "id") }
    guard value.count <= Self.taskByteCountMax else {
      throw .tooLarge("value", limit: Self.taskByteCountMax, found: value.count)
    }
    try await self.log.requireLeadingTerm()
    let key: String = id.hasPrefix(Self.webLinkPrefix) ? id : Self.taskFactPrefix + id
    try await self.log.write([Change.Fact(key: key, value: value)], in: nil)
  }

  /// The unfinished tasks by id, according to the entries that this member has applied.
  package func all() throws(SectorError) -> [String: [UInt8]] {
    let facts = try self.log.facts(prefix: Self.taskFactPrefix)
    var tasks: [String: [UInt8]] = [:]
    for (key, value) in facts where !value.isEmpty { tasks[String(key.dropFirst(Self.taskFactPrefix.count))] = value }
    return tasks
  }

  /// The sealed links for outsiders whose ids begin with a prefix.
  package func webLinks(withPrefix prefix: String) throws(SectorError) -> [[UInt8]] {
    Array(try self.log.facts(prefix: Self.webLinkPrefix + prefix).values)
  }

  /// Marks the id of a link for outsiders. Links are set like tasks, so that every member can send them to the leader.
  package static let webLinkPrefix: String = "web-link."
  package static let taskFactPrefix = "task."
  /// The most bytes of a stored task. Even the largest task, which contains two paths, needs less.
  private static let taskByteCountMax = 16 << 10
}
