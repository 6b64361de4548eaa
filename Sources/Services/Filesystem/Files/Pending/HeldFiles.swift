// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// The rules for creating a held file. ``HeldFileCleanup`` must be able to remove it, so one cluster must store the
/// file and its name, and a member of that cluster must have the directory's key.
enum HeldFiles {
  /// Makes a file that the edit creates a held file.
  static func mark(_ file: FileID, in directory: InodeState, _ edit: inout Edit) async throws(FilesystemError) {
    guard file.generation == directory.fileID.generation else { throw .heldFileNotRemovable }
    let size: Int = Int(clamping: try await edit.draft(file).currentContent?.size ?? 0)
    guard size <= RecordLimits.heldFileByteCountMax else {
      throw .tooLarge("data", limit: RecordLimits.heldFileByteCountMax, found: size)
    }
    try await edit.changeAttributes(of: file) { $0.isHeld = true }
  }

  /// The flag never changes, so any record tells.
  static func isHeld(_ file: InodeState, in core: Filesystem) async throws(FilesystemError) -> Bool {
    if let record = file.lastCachedVersion?.record { return record.attributes.part.isHeld }
    return try await core.newestRecord(file.fileID)?.attributes.part.isHeld == true
  }

  /// Requires that a member of the cluster that stores a directory has its key.
  static func requireMemberWithKey(
    of directory: InodeState, at place: ResolvedPath, _ core: Filesystem
  ) async throws(FilesystemError) {
    let generation: Generation = directory.fileID.generation
    if core.role.stores(generation) { return }
    // The members have the key of the directory that they serve, which another cluster stores.
    guard !place.wayRecords.contains(where: { $0.fileID.generation == generation && $0.attributes.part.isCutOff })
    else { throw .heldFileNotRemovable }
    // The root cluster always has a full node.
    if generation == .root { return }
    let members: [KnownProcess]
    if let ancestor = core.home.ancestors.first(where: { $0.generation == generation }) {
      members = await core.remoteLookups.processes(ancestor.path)
    } else {
      members = await core.members(of: generation)
    }
    guard !members.isEmpty else { throw .sector(.unreachable(generation)) }
    guard members.contains(where: { $0.hosts(.filesystem) }) else { throw .heldFileNotRemovable }
  }
}
