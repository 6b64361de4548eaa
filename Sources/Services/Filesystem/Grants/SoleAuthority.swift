// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// After the recovery of the owner, only the new authority and the root key can sign new credentials.
enum SoleAuthority {
  /// Requires that no retired authority has signed a credential for a directory.
  ///
  /// - Parameter signers: for each signature, the key ids of the authorities from its signer up to the root.
  static func require(for signers: [[Digest32]], in directory: FileID, _ edit: inout Edit)
    async throws(FilesystemError)
  {
    guard let sole = try await self.rootAttributes(editing: directory, &edit).soleAuthority else { return }
    guard signers.allSatisfy({ $0.count == 1 || $0.contains(sole) }) else { throw .badCredential("RETIRED_AUTHORITY") }
  }

  private static func rootAttributes(editing directory: FileID, _ edit: inout Edit)
    async throws(FilesystemError) -> AttributesPart
  {
    if directory == .rootDirectory { return try await edit.attributes(of: directory) }
    let core: Filesystem = edit.filesystem
    let root: InodeRecord? =
      core.home.path.isRoot ? try await core.newestRecord(.rootDirectory) : core.ancestors.ancestorRecords?.last
    guard let root else { throw .parentUnreachable }
    return root.attributes.part
  }
}
