// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import BlocktreeSchema

/// Finds out whether the members of the root cluster need one process as their relay. Sites have relays above them.
package struct RelayDependency: Sendable {
  private static let memberTimeout: Duration = .seconds(10)

  private let relay: String

  package init(on relay: String) { self.relay = relay }

  /// Whether other members list their connections, and none of these reaches a majority without the relay.
  package func exists(_ client: Client) async throws -> Bool {
    let members: [String] = try await client.cluster(serving: "/").status().members.map(\.process)
    let others: [String] = members.filter { $0 != self.relay }
    guard others.count > 1 else { return false }
    var client: Client = client
    client.timeout = Self.memberTimeout
    var hasAnswer: Bool = false
    for member in others {
      guard let connections: [ConnectionInfo] = try? await client.connections(of: member).connections else { continue }
      hasAnswer = true
      if self.leavesMajority(of: others, with: connections.map { (peer: $0.peer, relay: $0.relay) }) { return false }
    }
    return hasAnswer
  }

  /// Whether a member with these connections may reach a majority without the relay.
  package func leavesMajority(of members: [String], with connections: [(peer: String?, relay: String?)]) -> Bool {
    let lostCount: Int = members.count { (member: String) -> Bool in
      let relays: [String?] = connections.filter { $0.peer == member }.map { $0.relay }
      return !relays.isEmpty && relays.allSatisfy { $0 == self.relay }
    }
    return 2 * lostCount < members.count
  }
}
