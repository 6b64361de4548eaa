// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The limits on space in the cluster that stores a directory. Another cluster serves the directory if it is delegated,
/// or is older than the delegation of a directory above it.
package struct DirectoryLimits: Sendable {
  let client: Client
  let path: RemotePath
  let id: FileID

  package init(client: Client, path: RemotePath, id: FileID) { (self.client, self.path, self.id) = (client, path, id) }

  /// The cluster that stores the directory.
  package func cluster() async throws -> ClusterClient {
    var place: RemotePath = self.path
    while let parent = place.parent {
      place = parent
      if (try? await self.client.stat(place.text))?.servedByGeneration == self.id.generation { break }
    }
    return try await self.client.cluster(serving: place.text)
  }

  /// The directory's own limit; nil if it has none.
  ///
  /// - Throws: `permissionDenied` if another cluster serves the directory, and the caller may not list limits.
  package func ownLimit() async throws -> SpaceLimit? {
    let status: FilesystemStatus = try await self.client.statFilesystem(self.path.text)
    let limits: [SpaceLimit] =
      status.generation == self.id.generation && !status.areLimitsUnknown
      ? status.limits : try await self.cluster().spaceLimits()
    return limits.first(where: self.isOwn)
  }

  /// Whether a limit of the storing cluster is that of the directory itself.
  package func isOwn(_ limit: SpaceLimit) -> Bool {
    limit.directoryInode.map { $0 == self.id.inode } ?? (limit.scope == .directory(self.path.pathInDomain))
  }

  /// Sets the directory's limit, and waits until it applies.
  package func set(_ byteCountMax: UInt64) async throws {
    let cluster: ClusterClient = try await self.cluster()
    try await cluster.setSpaceLimit(below: self.path.text, to: byteCountMax)
    while try await cluster.spaceLimits().contains(where: \.isCounting) {
      try await Task.sleep(for: .milliseconds(100))
    }
  }
}

extension SpaceLimit.Scope {
  /// The limited directory or files, to follow "the limit for".
  package var text: String {
    switch self {
    case .directory(let path): path
    case .owner(let path): "files of \(path)"
    }
  }
}
