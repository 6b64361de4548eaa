// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Transport
internal import Trust

/// The nodes of a directory, in the order in which one message or host tries them.
///
/// Nodes that answer come first, and keep the order of ``inPreferredOrder(_:)``.
struct NodeCandidates {
  private typealias Node = (path: TreePath, process: FoundProcess)

  /// How long a dial may take before the next node is tried, too.
  private static let headStart: Duration = .milliseconds(500)

  private let client: Client
  private var healthy: [Node] = []
  private var doubtful: [Node] = []
  /// The nodes that could not be reached.
  private(set) var missed: [FoundProcess] = []

  init(_ processes: [FoundProcess], _ client: Client) {
    self.client = client
    let shared: SharedClientState = client.core.shared
    let nodes: [FoundProcess] = Self.inPreferredOrder(processes)
    for process in nodes {
      guard let path = try? TreePath(parsing: process.path) else { continue }
      let isDoubtful: Bool =
        shared.pool.openConnection(toProcess: path) != nil
        ? shared.monitor.isInDoubt(path)
        : shared.monitor.isUnresponsive(path) { (try? await client.connection(to: process)) != nil }
      if isDoubtful { self.doubtful.append((path, process)) } else { self.healthy.append((path, process)) }
    }
    if nodes.count > 1, let node = self.healthy.first { shared.monitor.noteAlternative(to: node.path) }
  }

  /// The nodes that carry messages, starting with those on this machine. Otherwise the order is random: a node prefers
  /// its own programs, so a fixed order would leave the programs at other nodes idle.
  static func inPreferredOrder(_ processes: [FoundProcess]) -> [FoundProcess] {
    LocalProcesses.localFirst(processes.filter(\.carriesMessages).shuffled())
  }

  /// Connects to a node that may carry messages, and was not returned before; nil if none can be reached before the
  /// deadline.
  mutating func next(until deadline: ContinuousClock.Instant?) async throws -> NodeConnection? {
    while let connection = try await self.nextConnection(until: deadline) {
      let check: NodeProofCheck = self.client.core.shared.trust.check(of: connection)
      if check.hasAccepted(privateCalls: true) { return connection }
      let monitor: NodeMonitor = self.client.core.shared.monitor
      do {
        try await withTimeout(deadline.map { $0 - .now }) {
          try await monitor.watching(connection) { try await check.require(.confidential([])) }
        }
        return connection
      } catch {
        try Task.checkCancellation()
        if try BlocktreeError(thrown: error).isKeylessNode { continue }
        self.missed.append(FoundProcess(path: "\(connection.peer.path)", services: [], addresses: []))
      }
    }
    return nil
  }

  private mutating func nextConnection(until deadline: ContinuousClock.Instant?) async throws -> NodeConnection? {
    let shared: SharedClientState = self.client.core.shared
    while true {
      if self.healthy.isEmpty { swap(&self.healthy, &self.doubtful) }
      guard let first = self.healthy.first else { return nil }
      if let open = shared.pool.openConnection(toProcess: first.path) {
        self.healthy.removeFirst()
        return open.connection
      }
      guard let (index, connection) = try await self.firstDialOutcome(until: deadline) else {
        for node in self.healthy { shared.monitor.markUnresponsive(node.path) }
        self.missed += (exchange(&self.healthy, with: []) + exchange(&self.doubtful, with: [])).map(\.process)
        return nil
      }
      if connection == nil { self.missed.append(self.healthy[index].process) }
      for overtaken in self.healthy[..<index] { shared.monitor.markUnresponsive(overtaken.path) }
      self.doubtful = self.healthy[..<index] + self.doubtful
      self.healthy.removeFirst(index + 1)
      if let connection { return connection }
    }
  }

  /// The node whose dial ends first, and its connection if it succeeds; nil at the deadline.
  private func firstDialOutcome(until deadline: ContinuousClock.Instant?) async throws -> (Int, NodeConnection?)? {
    try await withThrowingTaskGroup(of: (Int, NodeConnection?)?.self) { [client] group in
      defer { group.cancelAll() }
      for (index, node) in self.healthy.enumerated() {
        let delay: Duration = Self.headStart * index
        group.addTask {
          if index > 0 { try await Task.sleep(for: delay) }
          return (index, try await client.connection(to: node.process))
        }
      }
      if let deadline {
        group.addTask {
          try await Task.sleep(until: deadline)
          return nil
        }
      }
      return try await group.next() ?? nil
    }
  }
}
