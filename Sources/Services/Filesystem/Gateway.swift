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
}
