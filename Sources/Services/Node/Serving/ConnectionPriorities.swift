// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Sectors
private import Support
internal import Transport
internal import Trust

/// Returns the priority of a credential's connections: how much other principals depend on them. It answers from
/// memory, because handshakes must not wait for a disk or another process.
final class ConnectionPriorities: Sendable {
  private let isMember: @Sendable (VerifiedCredential) -> Bool
  private let findDirectoryOwners: @Sendable () async -> Set<TreePath>
  private let homeAndRootOwners = Mutex<Set<TreePath>>([])

  /// - Parameters:
  ///   - isMember: whether a credential belongs to a process of this cluster.
  ///   - owners: returns the owners of the home and the root directory; empty while they are not known.
  init(
    isMember: @escaping @Sendable (VerifiedCredential) -> Bool, owners: @escaping @Sendable () async -> Set<TreePath>
  ) {
    self.isMember = isMember
    self.findDirectoryOwners = owners
  }

  /// Finds members and owners in the data of this process's cluster.
  convenience init(_ cluster: SectorCluster, _ filesystem: FilesystemParts?) {
    self.init(isMember: { cluster.roles.isMember($0) }) {
      await cluster.roles.ownersWithReserve().union(filesystem?.core.ownersWithReservedCapacity() ?? [])
    }
  }

  func priority(of credential: VerifiedCredential) -> ConnectionPriority {
    switch credential.kind {
    case .process: self.isMember(credential) ? .administrative : .forwarding
    case .user:
      self.homeAndRootOwners.withLock { $0.contains(credential.actingPath) } && !credential.isLogin
        ? .administrative : .ordinary
    }
  }

  /// Updates the owners. If that fails, the former ones stay.
  func refreshDirectoryOwners() async {
    let owners = await self.findDirectoryOwners()
    if !owners.isEmpty { self.homeAndRootOwners.withLock { $0 = owners } }
  }
}
