// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import SectorStore
package import Trust

/// A limit on space without the space in use, as one cluster hands it to another.
package struct QuotaSetting: Hashable, Sendable {
  package var scope: QuotaScope
  /// The path of the owner, or the path that the directory had when the limit was set.
  package let path: TreePath
  /// In bytes.
  package let limit: UInt64

  package init(_ scope: QuotaScope, path: TreePath, limit: UInt64) {
    self.scope = scope
    self.path = path
    self.limit = limit
  }
}

extension SectorCluster {
  /// The limits that a process of another cluster takes over: all of them in a drain; that of its directory and those
  /// of owners in a delegation.
  ///
  /// - Throws: `permissionDenied` for a process that can do neither.
  package func quotaSettings(for process: VerifiedCredential) async throws(SectorError) -> [QuotaSetting]? {
    let isAbove: Bool = self.isAncestorFilesystemService(process)
    let directory: FileID? = self.sectorHostDirectory(of: process)
    guard isAbove || directory?.generation == self.generation else { throw .permissionDenied }
    let own: QuotaScope? = directory.map { .directory($0.inode.rawValue) }
    return try await self.quotas().filter { isAbove || $0.isForOwner || $0.scope == own }.compactMap { quota in
      (try? TreePath(parsing: quota.path)).map { QuotaSetting(quota.scope, path: $0, limit: quota.limit) }
    }
  }

  /// Gives a new cluster the limits of its parent, and the format level for them. They apply on return. This member
  /// must be the only one.
  package func inheritQuotas(_ settings: [QuotaSetting]) async throws {
    if settings.isEmpty { return }
    _ = try await self.raiseFormatLevel(to: .quotas) { _, _ in throw SectorError.busy }
    for setting in settings {
      if case .owner = setting.scope {
        try await self.setQuota(ofOwner: setting.path, limit: setting.limit)
      } else {
        try await self.setQuota(below: self.home.directory, path: self.home.path, limit: setting.limit)
      }
    }
    while self.store.hasUncountedQuotas { try await self.countNextInodesForQuotas() }
  }
}
