// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import FoundationEssentials
internal import SectorStore
internal import SwiftProtobuf
package import Trust

/// A credential that a cluster below has removed. That cluster has no keys outside its directory, so it cannot replace
/// the ones that the principal was granted there. This cluster stores the report until its leader has begun a task.
package struct ReportedRemoval: Hashable, Sendable {
  package let principal: TreePath
  /// Nil for all keys of the principal.
  package let keyID: Digest32?
  package let keysOnly: Bool

  private static let factPrefix: String = "removal."
  private static let countMax: Int = 1_024

  package init(principal: TreePath, keyID: Digest32?, keysOnly: Bool) {
    (self.principal, self.keyID, self.keysOnly) = (principal, keyID, keysOnly)
  }

  init(_ message: Blocktree_V1_ReportRemovalRequest) throws(SectorError) {
    guard let principal = try? TreePath(parsing: message.principal) else { throw .invalid(field: "principal") }
    self.init(principal: principal, keyID: Digest32(bytes: message.keyID), keysOnly: message.keysOnly)
    guard self.keyID != nil || message.keyID.isEmpty else { throw .invalid(field: "key_id") }
  }

  package var message: Blocktree_V1_ReportRemovalRequest {
    .with {
      ($0.principal, $0.keyID, $0.keysOnly) = ("\(self.principal)", Data(self.keyID?.bytes ?? []), self.keysOnly)
    }
  }

  private var fact: Change.Fact {
    let value: [UInt8] = (try? self.message.serializedBytes()) ?? []
    return Change.Fact(key: Self.factPrefix + "\(Digest32(sha256: value))", value: value)
  }

  package static func all(in cluster: SectorCluster) throws(SectorError) -> [ReportedRemoval] {
    try cluster.log.facts(prefix: Self.factPrefix).values.compactMap {
      try? ReportedRemoval(Blocktree_V1_ReportRemovalRequest(serializedBytes: $0))
    }
  }

  package func store(in cluster: SectorCluster, by member: VerifiedCredential) async throws(SectorError) {
    guard cluster.roles.hostsSectorsAnywhere(member), cluster.home.path.isAncestor(of: member.directory),
      member.directory.isAncestor(of: self.principal)
    else { throw .permissionDenied }
    try await cluster.log.requireLeadingTerm()
    let all: [ReportedRemoval] = try Self.all(in: cluster)
    let own: Int = all.count { member.directory.isAncestor(of: $0.principal) }
    guard FairShare(limit: Self.countMax).allows(own: own, used: all.count) else {
      throw .limitReached("reported removals", limit: Self.countMax)
    }
    try await cluster.log.write([self.fact], in: nil)
  }

  package func remove(from cluster: SectorCluster) async throws(SectorError) {
    try await cluster.log.write([Change.Fact(key: self.fact.key, value: [])], in: nil)
  }
}
