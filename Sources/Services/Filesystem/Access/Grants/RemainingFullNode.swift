// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Keeps a member with keys in the root cluster. Storage-only members alone could neither serve files nor admit another
/// node. A site needs no such rule, because its parent cluster serves it then.
///
/// The filesystem service checks this, because the leader may be a storage-only node.
enum RemainingFullNode {
  /// Refuses an edit that removes a credential file, or replaces it by `successor`, if no full node would remain.
  static func require(losing file: FileID, for successor: CredentialFile? = nil, _ edit: inout Edit)
    async throws(FilesystemError)
  {
    guard edit.filesystem.home.path.isRoot, let cluster = edit.filesystem.role.replica(of: .root),
      successor.map(Self.isFull) != true
    else { return }
    let members: [CredentialEntry] = cluster.credentials.processes(in: .root).filter {
      cluster.members.member(at: $0.path) != nil
    }
    // The sector service refuses the removal of the only member.
    guard members.count > 1, members.contains(where: { $0.fileID == file && Self.isFull($0.credential) }) else {
      return
    }
    for other in members where other.fileID != file {
      // Otherwise two removals at the same time could each count on the other node.
      guard Self.isFull(other.credential), let record = try await edit.requireUnchanged(other.fileID) else { continue }
      if (try? CredentialFile(bytes: record.credential)).map(Self.isFull) == true { return }
    }
    throw .lastNodeWithKeys
  }

  private static func isFull(_ credential: CredentialFile) -> Bool {
    credential.claims.services.contains(.sector) && credential.claims.services.contains(.filesystem)
  }
}
