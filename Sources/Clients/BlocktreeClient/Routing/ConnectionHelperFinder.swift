// SPDX-License-Identifier: Apache-2.0

internal import Links
private import Support
internal import Trust

/// Selects the processes that can help the client connect to a process that it cannot reach directly: known processes
/// in directories above it, and in its own directory.
final class ConnectionHelperFinder: Sendable {
  private struct Weak: Sendable { weak let core: ClientRouter? }

  private let router = Mutex<Weak?>(nil)

  /// Sets the router that knows the processes.
  func setRouter(_ core: ClientRouter) { self.router.withLock { $0 = Weak(core: core) } }

  /// The helpers, best first. Processes in directories above come before those in the same directory, which are often
  /// behind the same router. Among the former, processes with an open connection come first, and then the nearest ones.
  func helpers(for process: TreePath) -> [LinkBroker.Helper] {
    guard let core = self.router.withLock({ $0 })?.core, let directory = process.parent else { return [] }
    let clusters = core.clusters.filter { $0.home == directory || $0.home.isAncestor(of: directory) }
    let ranked = clusters.map { cluster in
      let isAbove = cluster.home != directory
      return (rank: (isAbove ? 1 : 0, cluster.openConnection != nil ? 1 : 0, cluster.home.depth), cluster.endpoints)
    }
    return ranked.sorted { $0.rank > $1.rank }.flatMap(\.1)
      .filter { $0.path != process }
      .map { LinkBroker.Helper(path: $0.path, addresses: [$0.address]) }
  }
}
