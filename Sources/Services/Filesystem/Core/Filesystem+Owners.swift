// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import Trust

/// The owners of a process's home and of the root directory, as far as the process knows. They may be stale.
package struct HomeAndRootOwners: Hashable, Sendable {
  package let homeOwner: TreePath
  package let rootOwner: TreePath

  package init(home: TreePath, root: TreePath) {
    self.homeOwner = home
    self.rootOwner = root
  }
}

extension Filesystem {
  /// The owners of the home and of the root directory. Works while the cluster has no leader, so that an owner can find
  /// out why other processes cannot be reached. The result may be stale.
  ///
  /// - Throws: `parentUnreachable` or a similar error when the owners are not known yet.
  package func knownOwners() async throws(FilesystemError) -> HomeAndRootOwners {
    guard self.home.path.isRoot else {
      // Called only for its effect: it reads the records of the home and its ancestors if they are missing or stale.
      _ = try await self.accessAboveHome(for: .anonymous)
      guard let owners = self.ancestors.owners else { throw .parentUnreachable }
      return owners
    }
    let record: InodeRecord?
    do {
      record = try await self.sectors.possiblyStaleRecord(.rootDirectory)
      if let record, !self.role.stores(.root) { try await self.sectors.verify(record) }
    } catch {
      throw self.sectors.failure(error)
    }
    guard let owner = record?.attributes.part.rules.owner else { throw .dataLoss(.rootDirectory, .missing) }
    return HomeAndRootOwners(home: owner, root: owner)
  }

  /// The principals for whom a part of shared limits is reserved: the owners of the home and of the root directory.
  /// Empty if this process does not know them.
  package func ownersWithReservedCapacity() async -> Set<TreePath> {
    // Background jobs ask all the time. Old copies are good enough, so an idle site need not keep them fresh.
    if let copied = self.ancestors.owners { return [copied.homeOwner, copied.rootOwner] }
    guard let known = try? await self.knownOwners() else { return [] }
    return [known.homeOwner, known.rootOwner]
  }
}
