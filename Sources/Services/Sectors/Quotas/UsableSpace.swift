// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import Inodes
package import SectorStore
package import Trust

/// The most space that a new file can get without displacing the trash. Unfinished uploads count as free space, because
/// they may be abandoned.
package struct UsableSpace: Sendable {
  package static let ownerCountMax: Int = 2
  private static let namelessInodesMax: Int = 4_096

  /// The quotas that apply, with the bytes that finished files use.
  package private(set) var limits: [(quota: Quota, usedByteCount: UInt64)] = []
  /// The bytes that unfinished uploads take on each member's disk.
  package private(set) var unfinishedByteCount: UInt64 = 0

  /// - Parameter upload: an unfinished upload whose space stays in use.
  package init(below directory: FileID, owners: [TreePath], except upload: FileID?, in cluster: SectorCluster)
    async throws(SectorError)
  {
    var quotas: [Quota] = try await cluster.quotas.possiblyStaleQuotas(covering: directory, owner: owners.first)
    for owner in owners.dropFirst() {
      quotas += try await cluster.quotas.possiblyStaleQuotas(covering: directory, owner: owner).filter(\.isForOwner)
    }
    var freed: [QuotaScope: UInt64] = [:]
    for file in try await cluster.openFiles.markedInodesNotOpen().prefix(Self.namelessInodesMax) where file != upload {
      guard let record = try await cluster.possiblyStaleRecord(file), record.links.part.count == 0 else { continue }
      self.unfinishedByteCount += DeletableInode(record).diskByteCount
      for (scope, growth) in try await cluster.quotas.quotaGrowth(removing: file) where growth < 0 {
        freed[scope, default: 0] += growth.magnitude
      }
    }
    self.limits = quotas.filter(\.isCounted).map { ($0, $0.used - min($0.used, freed[$0.scope] ?? 0)) }
  }

  /// The space for a filesystem service, which must serve the directory.
  package init(below directory: FileID, owners: [TreePath], for service: VerifiedCredential, in cluster: SectorCluster)
    async throws(SectorError)
  {
    try await cluster.waitUntilCurrent()
    guard let served = cluster.roles.filesystemServiceDirectory(of: service),
      try await cluster.isAtOrAbove(served, [directory], SectorCluster.ValidationContext(term: 0))
    else { throw .permissionDenied }
    try await self.init(below: directory, owners: owners, except: nil, in: cluster)
  }
}

extension UsableSpace {
  package init(_ message: Blocktree_V1_SectorServiceStatusResponse.Space) throws(SectorError) {
    guard message.limits.count <= Quota.countMax else { throw .invalid(field: "limits") }
    self.unfinishedByteCount = message.unfinishedBytes
    for limit in message.limits {
      let setting: QuotaSetting = try QuotaSetting(limit)
      self.limits.append((Quota(setting.scope, path: setting.path.bytes, limit: setting.limit), limit.usedBytes))
    }
  }

  var message: Blocktree_V1_SectorServiceStatusResponse.Space {
    var message: Blocktree_V1_SectorServiceStatusResponse.Space = .init()
    message.unfinishedBytes = self.unfinishedByteCount
    message.limits = self.limits.map { quota, usedByteCount in
      var limit: Blocktree_V1_SpaceLimit = Blocktree_V1_SpaceLimit(quota)
      limit.usedBytes = usedByteCount
      return limit
    }
    return message
  }
}
