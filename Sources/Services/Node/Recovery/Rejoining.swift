// SPDX-License-Identifier: Apache-2.0

internal import Transport
internal import Trust

/// Sets aside the store of a stopped member. At its next start, the process joins as a new member.
package enum Rejoining {
  /// - Parameters:
  ///   - isForced: whether to go on without asking the other members.
  ///   - warn: gets each line for users before the store is moved.
  /// - Returns: the new location of the store, if there was one.
  package static func prepare(
    _ directory: NodeDirectory, isForced: Bool = false, warn: (String) -> Void = { _ in }
  ) async throws -> String? {
    let identity: NodeDirectory.Identity = try directory.identity(at: WallClock.date())
    guard identity.file.services.contains(.sector) else {
      throw NodeError.restoreFailed("\(identity.credential.path) is a gateway, and has no data to copy; just start it")
    }
    let lock: CInt = try OwnerOnlyFiles.lock(directory: directory.path)
    defer { OwnerOnlyFiles.unlock(lock) }
    let node: StoppedMember = try StoppedMember(identity, in: directory)
    // The restored cluster does not count on this store.
    if await node.isLeftOut() { return try node.location.vacate() }
    guard isForced || !MemberListFile.listsNoOtherMember(directory) else {
      throw NodeError.restoreFailed(
        "\(identity.credential.path) is the only member of its cluster, so no other node has its data; use 'btnode "
          + "restore', or add --force if you have restored the cluster on another node")
    }
    if node.others.count == 1 {
      warn("if the cluster has only one other member, that has no quorum: run 'btrpc cluster recover' there")
    } else if node.others.count > 1, !isForced, node.location.hasStore {
      try await node.withDialer { try await self.requireDispensable(node, $0, warn: warn) }
    }
    return try node.location.vacate()
  }

  private static func requireDispensable(_ node: StoppedMember, _ dialer: Dialer, warn: (String) -> Void) async throws {
    switch try await QuorumSearch(without: node.identity.credential.path, dialer: dialer).run(among: node.others) {
    case .quorum: return
    case .noAnswer: warn("no other member answers, so it is unknown whether they have a quorum without this node")
    case .noQuorum(let incarnation):
      // After a restore or recovery, this store does not count for a quorum anyway.
      if incarnation > 1, let own = try? await node.position(), own.incarnation < incarnation { return }
      throw NodeError.storeNeededForQuorum
    }
  }
}
