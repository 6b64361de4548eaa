// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors

// The cluster that stores the home may also store inodes outside it, and does not reveal which of them exist. So it
// answers `permissionDenied` for a removed inode, too. A filesystem service may read every inode below its home. If it
// may not read one, that inode is no longer there.
extension VolumeTable {
  /// Whether a request was refused because an inode was removed, or moved out of the home.
  func isCausedByRemoval(
    _ error: SectorError, of file: FileID, in volume: any Volume
  ) async throws(FilesystemError) -> Bool {
    guard case .permissionDenied = error, self.mayBeHidden(file) else { return false }
    return try await self.isGone(file, from: volume)
  }

  /// Whether a commit was refused because an inode that it depends on was removed, or moved out of the home.
  func isCausedByRemoval(
    _ error: SectorError, for commit: Commit, in volume: any Volume
  ) async throws(FilesystemError) -> Bool {
    switch error {
    case .permissionDenied, .notFound: break
    default: return false
    }
    let created = commit.records.filter { $0.version == Version.absent.next }
    var needed = Set(commit.records.map(\.fileID) + commit.conditions.map(\.fileID))
    // Not the directories of existing inodes: a file may have another name outside the home. That refusal is real.
    for record in created {
      needed.formUnion(record.links.part.parents)
      if let mark = record.links.part.pending { needed.insert(mark.directory) }
    }
    needed.subtract(created.map(\.fileID))
    for file in needed.sorted() where self.mayBeHidden(file) {
      if try await self.isGone(file, from: volume) { return true }
    }
    return false
  }

  private func mayBeHidden(_ file: FileID) -> Bool {
    self.home != .rootDirectory && file != self.home && file.generation == self.home.generation
  }

  private func isGone(_ file: FileID, from volume: any Volume) async throws(FilesystemError) -> Bool {
    do throws(SectorError) { return try await volume.record(file) == nil } catch {
      guard case .permissionDenied = error else { throw FilesystemError(error, sectorSize: volume.sectorSize) }
    }
    // Only a filesystem service of the home may ask this. So it throws if this process has lost its credential.
    do throws(SectorError) { _ = try await volume.holdsCredentials(atOrBelow: self.home) } catch {
      throw FilesystemError(error, sectorSize: volume.sectorSize)
    }
    return true
  }
}
