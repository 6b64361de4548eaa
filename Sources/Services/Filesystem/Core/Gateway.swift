// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

// A gateway is a filesystem service in a process that stores nothing. It has the key of its directory, and reads and
// writes the storage of the directory's cluster over the network. Changes to the cluster's own state, such as
// credentials and background tasks, need a member.
extension Filesystem {
  /// This process as a member of its cluster.
  ///
  /// - Throws: in a gateway, `notLeader` with a member that can do the operation, or `redirected` to the parent cluster
  ///   when no member of the gateway's own cluster can read directories.
  func requireMember() async throws(FilesystemError) -> SectorCluster {
    if let member { return member }
    let able = await self.remoteLookups.processes(self.home.path).filter { process in
      process.path != self.identity.path && process.services.contains(.filesystem)
        && process.services.contains(.sector)
    }
    if let member = able.randomElement() { throw .sector(.notLeader(member)) }
    throw self.home.path.isRoot ? .sector(.unreachable(self.sectors.generation)) : self.parentRedirection(upTo: nil)
  }

  /// Whether this process is a member whose leader is a storage-only node.
  var followsKeylessLeader: Bool { self.member?.members.followsKeylessLeader ?? false }

  /// Throws unless this process leads its cluster. Does nothing in a gateway.
  ///
  /// - Throws: `notLeader`.
  func requireLeading() async throws(FilesystemError) {
    do throws(SectorError) { try await self.member?.requireLeadingTerm() } catch { throw .sector(error) }
  }

  /// The processes with services whose credentials lie directly in a directory that this process's cluster stores.
  func processes(in directory: TreePath, _ directoryID: FileID) async -> [KnownProcess] {
    guard let member else { return await self.remoteLookups.processes(directory) }
    return member.credentials.processes(in: directory).filter { $0.directory == directoryID }.map(\.process)
  }

  /// The directory that a cluster serves, if it is known. For this process's cluster, that is the home.
  func topDirectory(of generation: Generation) -> (path: TreePath, id: FileID)? {
    generation == self.sectors.generation ? (self.home.path, self.home.fileID) : self.volumes.directory(of: generation)
  }

  /// The members of this process's cluster, or of one directly below it; empty if they are unknown.
  func members(of generation: Generation) async -> [KnownProcess] {
    guard let directory = self.topDirectory(of: generation) else { return [] }
    return await self.processes(in: directory.path, directory.id).filter { $0.hosts(.sector) }
  }

  /// The directories with a gateway whose credential this process stores.
  var gatewayDirectories: [TreePath] {
    guard let credentials = self.member?.credentials else { return [] }
    return credentials.processDirectories.filter { directory in
      credentials.processes(in: directory).map(\.process.services).contains {
        $0.contains(.filesystem) && !$0.contains(.sector)
      }
    }
  }

  func requireLeadingMember() async throws(FilesystemError) {
    let member = try await self.requireMember()
    do { try await member.requireLeadingTerm() } catch {
      throw FilesystemError(error, sectorSize: member.sectorSize)
    }
  }

  /// Stores a task for the leader, or removes it when `bytes` is empty.
  func setTask(_ id: String, _ bytes: [UInt8]) async throws(FilesystemError) {
    let member = try await self.requireMember()
    let volume = try await self.volumes.volume(of: member.generation)
    do { try await volume.setTask(id, bytes) } catch {
      throw FilesystemError(error, sectorSize: member.sectorSize)
    }
  }

  /// Whether there is a credential at any depth below a directory. Credentials contain their path, so nothing above one
  /// may be renamed.
  func containsCredential(_ entry: DirectoryEntry) async throws(FilesystemError) -> Bool {
    let volume = try await self.volumes.volume(of: entry.fileID)
    do { return try await volume.holdsCredentials(atOrBelow: entry.fileID) } catch {
      if try await self.volumes.isCausedByRemoval(error, of: entry.fileID, in: volume) { throw .contended }
      throw FilesystemError(error, sectorSize: volume.sectorSize)
    }
  }
}
