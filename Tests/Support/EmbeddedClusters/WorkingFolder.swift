// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Ann's folder in the domain of a ``Topology``, and the users who work there.
package struct WorkingFolder: Sendable {
  /// Another folder of Ann's. The root cluster stores and serves it.
  package static let outside = "/elsewhere"

  package let topology: Topology
  package let cluster: EmbeddedCluster
  /// The node that must serve the folder to a new client of Ann or Bob.
  package let server: Int
  package let ann: Profile
  /// An ordinary user who owns nothing.
  package let bob: Profile
  /// The owner of the domain, who starts at the first node.
  package let owner: Profile

  package var path: String { self.topology.folder }

  /// Calls `body` with a new client.
  package func withClient(of user: Profile, _ body: (Client) async throws -> Void) async throws {
    try await BlocktreeClient.withClient(user, configuration: ClientConfiguration(timeout: .seconds(120)), body)
  }
}
