// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// Takes files out of the trash in the way that `btrpc mv` moves them to another cluster.
struct CrossClusterRestore: TrashCopier {
  let client: Client

  func move(_ source: TreePath, to target: TreePath, rules: AccessRules?, acceptsReaders: Bool) async throws -> FileInfo
  {
    try await self.copying(source, to: target, acceptsReaders) {
      try await CrossClusterMove(client: self.client, replaces: false).moveFile($0, to: $1, rules: rules)
    }
  }

  func copyDirectory(_ source: TreePath, to target: TreePath, acceptsReaders: Bool) async throws {
    try await self.copying(source, to: target, acceptsReaders) {
      try await CrossClusterMove(client: self.client, replaces: false).copyWithoutEntries($0, to: $1)
    }
  }

  private func copying<Result>(
    _ source: TreePath, to target: TreePath, _ acceptsReaders: Bool,
    _ body: (RemotePath, RemotePath) async throws -> Result
  ) async throws -> Result {
    let (source, target) = (RemotePath(source), RemotePath(target))
    if !acceptsReaders { try await self.client.requireNoMoreReaders(from: source, to: target) }
    do {
      return try await body(source, target)
    } catch let failure as PathFailure {
      // The user does not know the names in the trash.
      throw failure.error
    }
  }
}
