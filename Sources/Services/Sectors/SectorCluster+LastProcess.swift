// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Synchronization
internal import Trust

extension SectorCluster {
  /// Refuses a commit that would leave the domain, or the cluster of a directory stored here, without a process that
  /// stores its data. The remaining processes would keep running, but no other process would accept their credentials.
  ///
  /// - Parameter removed: credential files that the commit removes.
  /// - Throws: `lastProcess`, or `delegated` for the cluster of a directory below.
  /// - Returns: the versions of other inodes that this decision depends on.
  func requireRemainingSectorHost(
    after commit: Commit, removing removed: Set<FileID>, _ view: ValidationContext
  ) async throws(SectorError) -> [FileID: Version] {
    let changed = commit.records.filter { $0.attributes.part.type == .credential }
    guard !removed.isEmpty || !changed.isEmpty else { return [:] }
    let lost = removed.union(changed.map(\.fileID))
    let kept = Set(changed.compactMap(Self.sectorHostDirectory))
    let hosts = self.credentials.all.filter { $0.credential.claims.services.contains(.sector) }
    var grounds: [FileID: Version] = [:]
    // The cluster of a delegated directory never loses its own processes here: the parent cluster stores their
    // credentials.
    for host in hosts where lost.contains(host.fileID) {
      guard let directory = host.directory, !kept.contains(directory) else { continue }
      // Depend on the credential of a process that stays. Otherwise several commits at the same time could each remove
      // one process, until none is left.
      if let ground = try await self.remainingSectorHost(of: directory, among: hosts, without: lost, view) {
        grounds[ground.file] = ground.version
      } else if directory == self.home.directory {
        throw .lastProcess
      } else if directory.generation == self.generation {
        let record = try await self.newestInode(directory, view).record
        if record?.attributes.part.servedByGeneration != nil {
          throw .delegated(host.path.parent ?? .root)
        }
        // Depend on the directory's version, too: it must not be delegated meanwhile.
        if !removed.contains(directory), !commit.records.contains(where: { $0.fileID == directory }), let record {
          grounds[directory] = record.version
        }
      }
    }
    return grounds
  }

  /// Throws unless the process at `path` has the service `sector`, and its credential file is in this directory.
  /// Includes commits in flight.
  ///
  /// - Returns: the version of its credential file, which this decision depends on.
  func requireSectorHost(
    _ path: TreePath, in directory: FileID, _ view: ValidationContext
  ) async throws(SectorError) -> (file: FileID, version: Version) {
    guard let file = self.credentials.entry(path)?.fileID, file.generation == self.generation,
      let newest = try await self.newestInode(file, view).record, Self.sectorHostDirectory(newest) == directory
    else { throw .permissionDenied }
    return (file, newest.version)
  }

  /// The credential file of a process that stores a directory's generation and is not among the lost ones; nil if none
  /// remains. Includes commits in flight.
  private func remainingSectorHost(
    of directory: FileID, among hosts: [CredentialEntry], without lost: Set<FileID>, _ view: ValidationContext
  ) async throws(SectorError) -> (file: FileID, version: Version)? {
    for host in hosts where host.directory == directory && !lost.contains(host.fileID) {
      guard host.fileID.generation == self.generation else { continue }
      guard let newest = try await self.newestInode(host.fileID, view).record else { continue }
      if Self.sectorHostDirectory(newest) == directory { return (host.fileID, newest.version) }
    }
    return nil
  }

  /// The directory whose generation a process may store according to this credential file; nil if none.
  private static func sectorHostDirectory(_ record: InodeRecord) -> FileID? {
    guard record.links.part.count > 0, let directory = record.links.part.parents.first,
      let credential = try? CredentialFile(bytes: record.credential), credential.claims.services.contains(.sector)
    else { return nil }
    return directory
  }
}
