// SPDX-License-Identifier: Apache-2.0

private import CLinux
private import NIOCore

/// How many threads a node starts on a machine, unless its settings say otherwise.
struct ThreadCounts: Sendable {
  /// The other cores are for sealing, the store and the kernel. More than four loops gain little, because a leader has
  /// only one log.
  let eventLoops: Int
  /// The size of the pool that seals and opens large pieces, and of the pool that reads the store. Some of their work
  /// blocks, so even one core needs two.
  let workers: Int

  /// - Parameters:
  ///   - processors: the number on which the node may run; zero if it is unknown.
  ///   - limit: the number that the node's control group allows, as a container's limit does.
  init(processors: Int, limit: Int) {
    let cores: Int = processors > 0 ? min(processors, limit) : limit
    self.eventLoops = min(max(cores / 2, 1), 4)
    self.workers = min(max(cores, 2), 16)
  }

  static let thisMachine: ThreadCounts = ThreadCounts(
    processors: Int(blocktree_usable_core_count()), limit: System.coreCount)
}
