// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Transport
internal import Trust

/// Finds out whether other nodes refuse this node's certificate. Tries all their addresses, and relays.
///
/// A refusal counts only if it comes in a handshake in which the expected node has proved its path.
struct RefusalCheck: Sendable {
  /// Keeps an accepted connection, so that later checks need no dial.
  let pool: ConnectionPool
  /// Dials without a broker.
  let dialer: Dialer
  let broker: any ConnectionBroker

  /// How long each node and address is tried before the next one is tried as well.
  private static let headStart: Duration = .milliseconds(250)
  /// The pause before a refusal is confirmed, because the other node may not know this one yet.
  private static let redialPause: Duration = .milliseconds(100)

  /// Whether one of the nodes refuses this one, and none accepts it; nil if none answers.
  func isRefused(by nodes: [KnownProcess]) async -> Bool? {
    if nodes.contains(where: { self.pool.openConnection(toProcess: $0.path) != nil }) { return false }
    return await withTaskGroup(of: Bool?.self) { group in
      defer { group.cancelAll() }
      for (index, node) in nodes.enumerated() {
        group.addTask { await Self.after(Self.headStart * index) { await self.isRefused(by: node) } }
      }
      var result: Bool?
      for await case let isRefused? in group {
        guard isRefused else { return false }
        result = true
      }
      return result
    }
  }

  /// The first answer of a node, by any route.
  private func isRefused(by node: KnownProcess) async -> Bool? {
    await withTaskGroup(of: Bool?.self) { group in
      defer { group.cancelAll() }
      for (index, address) in node.addresses.enumerated() {
        group.addTask { await Self.after(Self.headStart * index) { await self.isRefused(by: node.path, at: address) } }
      }
      // The pool uses the broker, too, but its errors do not tell a refusal by the node from one by a relay.
      if self.broker.retryDelay(for: node.path) == .zero {
        let delay: Duration = self.broker.brokerDelay(for: node.path)
        group.addTask { await Self.after(delay) { await self.isRefusedThroughBroker(by: node.path) } }
      }
      for await case let isRefused? in group { return isRefused }
      return nil
    }
  }

  private func isRefused(by node: TreePath, at address: NetworkAddress) async -> Bool? {
    await Self.confirmingRefusal {
      _ = try await self.pool.connection(to: address, expecting: node)
    } with: {
      // The pool may have cached an old refusal.
      try await self.dialer.dial(address, expecting: node).close()
    }
  }

  private func isRefusedThroughBroker(by node: TreePath) async -> Bool? {
    func connect() async throws {
      // Ignore the broker's error, which may be a refusal by another node.
      guard let brokered = try? await self.broker.channel(to: node) else { throw ConnectionError.closed }
      try await self.dialer.performHandshake(
        brokered.channel, authority: "\(node)", expecting: node, kind: brokered.kind
      ).close()
    }
    return await Self.confirmingRefusal(connect, with: connect)
  }

  /// Whether both attempts to connect are refused; nil after any other failure.
  private static func confirmingRefusal(
    _ first: () async throws -> Void, with second: () async throws -> Void
  ) async -> Bool? {
    let answer: Bool? = await Self.isRefused(first)
    guard answer == true else { return answer }
    return await Self.after(Self.redialPause) { await Self.isRefused(second) }
  }

  private static func isRefused(_ connect: () async throws -> Void) async -> Bool? {
    do {
      try await connect()
      return false
    } catch {
      return (error as? ConnectionError)?.isOwnCertificateRejected == true ? true : nil
    }
  }

  /// Runs `body` after a delay; nil if the task is cancelled before.
  private static func after(_ delay: Duration, _ body: () async -> Bool?) async -> Bool? {
    guard (try? await Task.sleep(for: delay)) != nil else { return nil }
    return await body()
  }
}
