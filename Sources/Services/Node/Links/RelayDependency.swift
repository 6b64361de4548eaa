// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Links
internal import Sectors
internal import ServiceLifecycle
internal import Support
internal import Transport
internal import Trust

/// Tells the root cluster whether its members need one process as their relay. Sites have relays above them.
struct RelayDependency: ServiceLifecycle.Service {
  typealias Connection = (peer: String?, relay: String?)

  let own: TreePath
  let members: ClusterMembers
  let links: NodeLinks
  let dialer: Dialer

  private static let answerTimeout: Duration = .seconds(10)

  func run() async throws {
    self.members.setRelayCheck { await self.exists(on: $0, among: $1) }
    try? await gracefulShutdown()
    self.members.setRelayCheck(nil)
  }

  /// Whether other members list their connections, and none of these reaches a majority without the relay. Members that
  /// do not answer must not prevent a removal.
  private func exists(on relay: TreePath, among others: [TreePath]) async -> Bool {
    guard others.count > 1 else { return false }
    let names: [String] = others.map { $0.description }
    if relay == self.own {
      guard self.links.tunnelBroker.status.contains(where: { others.contains($0.caller) }) else { return false }
    } else if Self.reachesMajority(of: names, without: relay.description, await self.ownConnections()) {
      return false
    }
    return await withTaskGroup(of: Optional<[Connection]>.self, returning: Bool.self) { group in
      for member in others where member != self.own {
        for address in self.members.addresses(of: member) {
          group.addTask { try? await self.connections(of: member, at: address) }
        }
      }
      var hasAnswer: Bool = relay != self.own
      for await answer in group {
        guard let answer else { continue }
        hasAnswer = true
        if Self.reachesMajority(of: names, without: relay.description, answer) {
          group.cancelAll()
          return false
        }
      }
      // A cancelled check has proved nothing.
      return hasAnswer || Task.isCancelled
    }
  }

  private func ownConnections() async -> [Connection] {
    await self.links.registry.status().map { link -> Connection in
      guard case .relayed(let relay) = link.kind else { return (link.peer?.description, nil) }
      return (link.peer?.description, relay?.description)
    }
  }

  private func connections(of member: TreePath, at address: NetworkAddress) async throws -> [Connection] {
    let answer: Blocktree_V1_ListLinksResponse = try await withTimeout(Self.answerTimeout) {
      try await self.dialer.withConnection(to: address, expecting: member) { connection in
        try await Blocktree_V1_LinkService.Client(wrapping: connection.client)
          .listLinks(Blocktree_V1_ListLinksRequest())
      }
    }
    return answer.links.map { link -> Connection in (link.peer, link.relay) }
  }

  /// Whether a member with these connections may reach a majority without the relay.
  static func reachesMajority(of members: [String], without relay: String, _ connections: [Connection]) -> Bool {
    let lostCount: Int = members.count { (member: String) -> Bool in
      let relays: [String?] = connections.filter { $0.peer == member }.map { $0.relay }
      return !relays.isEmpty && relays.allSatisfy { $0 == relay }
    }
    return 2 * lostCount < members.count
  }
}
