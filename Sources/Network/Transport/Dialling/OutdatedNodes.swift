// SPDX-License-Identifier: Apache-2.0

private import Support
package import Trust

/// The nodes that this node has recently refused, in either direction, because their ``NodeProtocol`` is older.
package final class OutdatedNodes: Sendable {
  private struct State {
    var lastRefusals: [TreePath: ContinuousClock.Instant] = [:]
    var observer: (@Sendable (TreePath) -> Void)?
  }

  /// Longer than the pauses between a refused node's attempts.
  static let lifetime: Duration = .seconds(90)
  static let listedCountMax: Int = 64
  private static let countMax: Int = 4_096

  private let state: Mutex<State> = Mutex(State())

  /// - Parameter observer: called on an event loop for each node that is not listed yet.
  package func observe(_ observer: @escaping @Sendable (TreePath) -> Void) {
    self.state.withLock { $0.observer = observer }
  }

  package func note(_ node: TreePath, at now: ContinuousClock.Instant = .now) {
    let observer: (@Sendable (TreePath) -> Void)? = self.state.withLock { state in
      let isNew: Bool = state.lastRefusals[node].map { now - $0 >= Self.lifetime } ?? true
      if isNew { state.lastRefusals = state.lastRefusals.filter { now - $0.value < Self.lifetime } }
      guard !isNew || state.lastRefusals.count < Self.countMax else { return nil }
      state.lastRefusals[node] = now
      return isNew ? state.observer : nil
    }
    observer?(node)
  }

  /// Call this when the node has connected with the present protocol.
  func forget(_ node: TreePath) { self.state.withLock { $0.lastRefusals[node] = nil } }

  package func contains(_ node: TreePath, at now: ContinuousClock.Instant = .now) -> Bool {
    self.state.withLock { $0.lastRefusals[node].map { now - $0 < Self.lifetime } ?? false }
  }

  /// The first 64 nodes, sorted.
  package func paths(at now: ContinuousClock.Instant = .now) -> [TreePath] {
    let nodes: [TreePath] = self.state.withLock { $0.lastRefusals.filter { now - $0.value < Self.lifetime }.map(\.key) }
    return Array(nodes.sorted().prefix(Self.listedCountMax))
  }
}
