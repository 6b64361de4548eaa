// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
package import Trust

/// Takes files out of the trash in the way that `btrpc mv` moves them to another cluster.
package struct CrossClusterRestore: TrashCopier {
  private let mover: CrossClusterMove

  package init(client: Client, note: @escaping @Sendable (String) -> Void) {
    self.mover = CrossClusterMove(client: client, replaces: false, note: note)
  }

  package func move(_ source: TreePath, to target: TreePath, rules: AccessRules?, acceptsReaders: Bool) async throws
    -> FileInfo
  {
    try await self.copying(source, to: target, acceptsReaders) {
      try await self.mover.moveFile($0, to: $1, rules: rules)
    }
  }

  package func copyDirectory(_ source: TreePath, to target: TreePath, acceptsReaders: Bool) async throws {
    try await self.copying(source, to: target, acceptsReaders) {
      try await self.mover.copyWithoutEntries($0, to: $1)
    }
  }

  private func copying<Result>(
    _ source: TreePath, to target: TreePath, _ acceptsReaders: Bool,
    _ body: (RemotePath, RemotePath) async throws -> Result
  ) async throws -> Result {
    let (source, target) = (RemotePath(source), RemotePath(target))
    if !acceptsReaders { try await self.mover.client.requireNoMoreReaders(from: source, to: target) }
    do {
      return try await body(source, target)
    } catch let failure as PathFailure {
      // The user does not know the names in the trash.
      throw failure.error
    }
  }
}
