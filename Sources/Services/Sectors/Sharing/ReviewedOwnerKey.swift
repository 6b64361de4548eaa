// SPDX-License-Identifier: Apache-2.0

internal import SectorStore
package import Trust

/// The key of the domain's owner for whose predecessors a site has searched its store. The site stores it, so that a
/// new leader need not search again.
package struct ReviewedOwnerKey: Sendable {
  private let fact: Change.Fact

  package init(_ keyID: Digest32) { self.fact = Change.Fact(key: "reviewed-owner-key", value: keyID.bytes) }

  package func isStored(in cluster: SectorCluster) throws(SectorError) -> Bool {
    try cluster.log.fact(self.fact.key) == self.fact.value
  }

  /// This member must lead.
  package func store(in cluster: SectorCluster) async throws(SectorError) {
    try await cluster.log.write([self.fact], in: nil)
  }
}
