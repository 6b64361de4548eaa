// SPDX-License-Identifier: Apache-2.0

package import Trust

extension SectorCluster {
  /// Makes a node leave this site's cluster, before the parent cluster removes its credential. This member must lead.
  ///
  /// - Returns: whether the site still has the node's credential, so that the node can join again.
  package func removeSiteMember(_ path: TreePath) async throws(SectorError) -> Bool {
    _ = try await self.requireLeadingTerm()
    try await self.members.removeSiteMember(path)
    // The leader has left itself, and its successor does not know that the node must stay out.
    guard path != self.memberPath else { throw .notLeader(self.members.leader) }
    return self.credentials.entry(path) != nil
  }
}
