// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

extension Filesystem {
  /// The directory that a cluster serves, if it is known. For this process's cluster, that is the home.
  func topDirectory(of generation: Generation) -> (path: TreePath, id: FileID)? {
    generation == self.sectors.generation ? (self.home.path, self.home.fileID) : self.volumes.directory(of: generation)
  }

  /// The members of this process's cluster, or of one directly below it; empty if they are unknown.
  func members(of generation: Generation) async -> [KnownProcess] {
    guard let directory = self.topDirectory(of: generation) else { return [] }
    return await self.processes(in: directory.path, directory.id).filter { $0.hosts(.sector) }
  }

  /// Stores a task for the leader, or removes it when `bytes` is empty.
  func setTask(_ id: String, _ bytes: [UInt8]) async throws(FilesystemError) {
    let member = try await self.requireMember()
    let volume = try await self.volumes.volume(of: member.generation)
    do { try await volume.setTask(id, bytes) } catch { throw member.failure(error) }
  }

  /// Whether there is a credential at any depth below a directory. Credentials contain their path, so nothing above one
  /// may be renamed.
  func containsCredential(_ entry: DirectoryEntry) async throws(FilesystemError) -> Bool {
    let volume = try await self.volumes.volume(of: entry.fileID)
    do { return try await volume.holdsCredentials(atOrBelow: entry.fileID) } catch {
      if try await self.volumes.isCausedByRemoval(error, of: entry.fileID, in: volume) { throw .contended }
      throw volume.failure(error)
    }
  }
}
