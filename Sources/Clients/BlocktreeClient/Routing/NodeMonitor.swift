// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Transport
internal import Trust

/// Knows which nodes answer, for calls that choose a node themselves, such as messages.
///
/// ``ClientRouter/watchForSilence()`` checks only the connection that a cluster's file calls use. This applies the same
/// rules to any connection on which a call waits.
final class NodeMonitor: Sendable {
  private struct WatchedConnection {
    let connection: NodeConnection
    var callCount: Int = 0
    /// 0 while a health check is running.
    var ticksUntilCheck: Int = NodeMonitor.ticksAfterCall
  }

  private struct State {
    var watched: [ObjectIdentifier: WatchedConnection] = [:]
    /// The nodes that were silent or slow to connect, and whether they are being dialled.
    var unresponsive: [TreePath: Bool] = [:]
    /// The directories that have several nodes.
    var redundantDirectories: Set<TreePath?> = []
  }

  private static let tick: Duration = .milliseconds(500)
  private static let ticksAfterCall: Int = 2
  /// Calls can wait for hours at a healthy node.
  private static let ticksAfterCheck: Int = 10
  private static let rememberedCountMax: Int = 1_024

  private let state: Mutex<State> = Mutex(State())

  /// Runs a call, and closes its connection if the node stops answering.
  func watching<Result>(_ connection: NodeConnection, _ call: () async throws -> Result) async throws -> Result {
    let id: ObjectIdentifier = ObjectIdentifier(connection)
    self.state.withLock { state in
      var watched: WatchedConnection = state.watched[id] ?? WatchedConnection(connection: connection)
      watched.callCount += 1
      watched.ticksUntilCheck = min(watched.ticksUntilCheck, Self.ticksAfterCall)
      state.watched[id] = watched
    }
    // A call that has timed out or was cancelled still causes a check, which spares the next one.
    var wasAnswered: Bool = false
    defer {
      self.state.withLock { state in
        guard var watched = state.watched[id] else { return }
        watched.callCount -= 1
        let isHealthy: Bool = wasAnswered && watched.ticksUntilCheck > 0
        if isHealthy { watched.ticksUntilCheck = Self.ticksAfterCall }
        state.watched[id] = isHealthy && watched.callCount == 0 ? nil : watched
      }
    }
    let result: Result = try await call()
    wasAnswered = true
    return result
  }

  /// Whether a health check of the node waits for its answer.
  func isInDoubt(_ node: TreePath) -> Bool {
    self.state.withLock { $0.watched.values.contains { $0.ticksUntilCheck == 0 && $0.connection.peer.path == node } }
  }

  func noteAlternative(to node: TreePath) {
    self.state.withLock { state in
      if state.redundantDirectories.count >= Self.rememberedCountMax { state.redundantDirectories = [] }
      state.redundantDirectories.insert(node.parent)
    }
  }

  func markUnresponsive(_ node: TreePath) {
    self.state.withLock { state in
      if state.unresponsive.count >= Self.rememberedCountMax { state.unresponsive = [:] }
      state.unresponsive[node] = state.unresponsive[node] ?? false
    }
  }

  /// Whether a node is marked as unresponsive. If so, dials it in the background; a success removes the mark.
  func isUnresponsive(_ node: TreePath, dial: @escaping @Sendable () async -> Bool) -> Bool {
    let wasDialling: Bool? = self.state.withLock {
      $0.unresponsive[node] == nil ? nil : $0.unresponsive.updateValue(true, forKey: node)
    }
    if wasDialling == false {
      // A dial has a time limit, and ends with the client.
      Task {
        let hasAnswered: Bool = await dial()
        self.state.withLock { $0.unresponsive[node] = hasAnswered ? nil : false }
      }
    }
    return wasDialling != nil
  }

  /// Makes the health checks, until the task is cancelled.
  ///
  /// - Parameter router: knows further alternatives to a node, and how long to wait for a node without any.
  func run(_ router: ClientRouter, onSilence: @escaping @Sendable () -> Void) async {
    await withDiscardingTaskGroup { group in
      while (try? await Task.sleep(for: Self.tick)) != nil {
        let due: [NodeConnection] = self.state.withLock { state in
          state.watched.compactMap { id, watched in
            state.watched[id]?.ticksUntilCheck = max(0, watched.ticksUntilCheck - 1)
            return watched.ticksUntilCheck == 1 ? watched.connection : nil
          }
        }
        for connection in due { group.addTask { await self.check(connection, router, onSilence) } }
      }
    }
  }

  private func check(_ connection: NodeConnection, _ router: ClientRouter, _ onSilence: () -> Void) async {
    let (start, node): (AwakeInstant, TreePath) = (.now, connection.peer.path)
    while await !connection.respondsOrTransfersData(within: ClusterCaller.probeTimeout), !Task.isCancelled {
      onSilence()
      let hasAlternative: Bool =
        self.state.withLock { $0.redundantDirectories.contains(node.parent) }
        || router.clusters.contains { $0.home == node.parent && $0.endpoints.count > 1 }
      guard hasAlternative || router.configuration.timeout.map({ AwakeInstant.now - start >= $0 }) == true else {
        continue
      }
      connection.close()
      break
    }
    if !connection.isUsable { self.markUnresponsive(node) }
    self.state.withLock { state in
      let id: ObjectIdentifier = ObjectIdentifier(connection)
      state.watched[id]?.ticksUntilCheck = Self.ticksAfterCheck
      if state.watched[id]?.callCount == 0 { state.watched[id] = nil }
    }
  }
}
