// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Support
internal import Trust

/// Sets aside the store of a stopped member. At its next start, the process joins as a new member.
package enum Rejoining {
  /// - Returns: the new location of the store, if there was one, and the number of other members that the node knows.
  package static func prepare(_ directory: NodeDirectory) throws -> (store: String?, otherMemberCount: Int) {
    let identity: NodeDirectory.Identity = try directory.identity(at: WallClock.date())
    let lock: CInt = try OwnerOnlyFiles.lock(directory: directory.path)
    defer { OwnerOnlyFiles.unlock(lock) }
    guard !MemberListFile.listsNoOtherMember(directory) else {
      throw NodeError.restoreFailed(
        "\(identity.credential.path) is the only member of its cluster, so no other node has its data; use 'btnode "
          + "restore'")
    }
    let state: StoredNodeState = try StoredNodeState(readingFrom: directory.stateFile)
    let generation: Generation =
      state.ownGeneration(in: try DelegatedHome(state, of: identity.credential.path)) ?? .root
    let location: StoreLocation = StoreLocation(directory.store(generation: generation.rawValue), files: HostFiles())
    return (try location.vacate(), MemberListFile.read(directory).count)
  }
}
