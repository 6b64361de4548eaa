// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

// The filesystem service of a cluster whose directory is being taken back. Once the cluster is retired, its stored data
// is no longer valid. Until the directory's entries lead to the copies, callers are told to retry. After that, this
// service serves the files from the parent cluster, until its process is removed.
extension Filesystem {
  /// Throws `frozen` if this process's own cluster is retired, because its stored data is no longer valid.
  func requireNotRetired() throws(FilesystemError) {
    if self.role.isRetired { throw .sector(.frozen(self.sectors.generation)) }
  }

  /// Requires that the cluster of a marked inode still accepts commits.
  ///
  /// - Returns: the inode's record. It has a new version if finding out took a commit.
  /// - Throws: `frozen`; `contended` when the inode was changed meanwhile.
  func renewedIfNotFrozen(_ record: InodeRecord) async throws(FilesystemError) -> InodeRecord {
    let volume = try await self.volumes.volume(of: record.fileID)
    if let member = self.role.replica(of: record.fileID.generation) {
      do throws(SectorError) {
        guard try await member.freezeState() == .open else { throw .frozen(self.sectors.generation) }
      } catch {
        throw volume.failure(error)
      }
      return record
    }
    // Only a commit shows whether another cluster is frozen.
    var step = Edit.RecordDraft(record)
    step = step.changing(record.links.part, actingFor: record.links.part.actingFor)
    let edit = Edit(self, of: [step])
    let prepared = Edit.PreparedCommit(commit: try edit.sign(), directories: [])
    guard let renewed = try await self.commit(prepared, of: edit)?[record.fileID] else {
      self.pendingCrossClusterInodes.removeInodeAwaitingName(record.fileID)
      throw .contended
    }
    self.pendingCrossClusterInodes.addInodeAwaitingName(renewed)
    return renewed
  }

  /// Throws while this cluster is retired and the directory's entries do not yet lead to the copies.
  ///
  /// - Throws: `frozen`; `redirected` to the parent cluster when that no longer lets this process read the directory.
  func requireNoPendingSwitchOver() async throws(FilesystemError) {
    guard self.role.isRetired else { return }
    do throws(FilesystemError) {
      guard let home = try await self.newestRecord(self.home.fileID) else { throw .permissionDenied }
      guard home.attributes.part.servedByGeneration != self.sectors.generation else {
        throw .sector(.frozen(self.sectors.generation))
      }
    } catch {
      guard case .permissionDenied = error else { throw error }
      throw self.parentRedirection(upTo: nil)
    }
  }

  /// Throws `permissionDenied` if an entry in the home is a staging directory, unless the caller is this process
  /// itself.
  func requireNotDrainStaging(
    _ entry: DirectoryEntry, in directory: InodeState, for caller: CallerIdentity
  ) async throws(FilesystemError) {
    guard directory.fileID == self.home.fileID, caller != .principal(self.identity.path),
      try await StagingMark.isStagingDirectory(entry, in: self)
    else { return }
    throw .permissionDenied
  }
}
