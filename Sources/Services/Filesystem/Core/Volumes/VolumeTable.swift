// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

/// The volumes that a filesystem service uses: that of its own cluster, and those of other clusters whose directories
/// it has seen.
final class VolumeTable: Sendable {
  private struct RoutingState {
    /// The directory that each generation serves.
    var directories: [Generation: (path: TreePath, id: FileID)] = [:]
    /// The volume of this process's own cluster, for changes that are forwarded to the leader.
    var forwardingVolume: (any Volume)?
    /// Sessions that were registered at other clusters.
    var registeredSessions: Set<RegisteredSession> = []
  }

  private struct RegisteredSession: Hashable {
    let generation: Generation
    let session: [UInt8]
  }

  /// The maximum number of sessions that are remembered as registered. When it is reached, all are forgotten.
  /// Registering them again is harmless.
  private static let registeredSessionsMax = 4_096
  private static let directoryCountMax = 65_536

  /// The directory that the filesystem service serves.
  let home: FileID
  private let own: any Volume
  private let others: (any RemoteVolumeSource)?
  private let state = Mutex(RoutingState())

  init(own: any Volume, others: (any RemoteVolumeSource)?, home: FileID = .rootDirectory) {
    self.home = home
    self.own = own
    self.others = others
  }

  /// Records which directory a generation serves.
  ///
  /// The first record stays, so that another directory cannot claim the generation and get its data. If there are two
  /// claims, the directory that is stored further up wins.
  func note(_ generation: Generation, serving path: TreePath, _ id: FileID) {
    guard generation != self.own.generation else { return }
    self.state.withLock { state in
      if let known = state.directories[generation], known.id != id, known.id.generation <= id.generation { return }
      if state.directories.count >= Self.directoryCountMax, state.directories[generation] == nil {
        state.directories.removeAll()
      }
      state.directories[generation] = (path, id)
    }
  }

  /// The directory that another generation serves, if it is known.
  func directory(of generation: Generation) -> (path: TreePath, id: FileID)? {
    self.state.withLock { $0.directories[generation] }
  }

  /// Allows changes to this process's own cluster to be forwarded to its leader.
  func enableLeaderForwarding(_ directory: (path: TreePath, id: FileID)) {
    guard let others else { return }
    let forwardingVolume = WriteForwardingVolume(own: self.own, remoteVolumes: others, directory: directory)
    self.state.withLock { $0.forwardingVolume = forwardingVolume }
  }

  func volume(of file: FileID) async throws(FilesystemError) -> any Volume {
    try await self.volume(of: file.generation)
  }

  /// - Parameter forwardsCommits: whether changes of this node's own cluster go to its leader. By default, the present
  ///   call decides.
  func volume(of generation: Generation, forwardsCommits: Bool = Call.current.forwardsCommits)
    async throws(FilesystemError) -> any Volume
  {
    if generation == self.own.generation {
      return forwardsCommits ? self.state.withLock { $0.forwardingVolume } ?? self.own : self.own
    }
    guard let others, let directory = self.state.withLock({ $0.directories[generation] }) else {
      throw .sector(.unreachable(generation))
    }
    do { return try await others.volume(generation, serving: directory.path, directory.id) } catch {
      throw self.own.failure(error)
    }
  }

  /// Registers a session at another cluster.
  func registerSession(_ session: [UInt8], of owner: TreePath, in volume: any Volume) async throws(SectorError) {
    let adoption = RegisteredSession(generation: volume.generation, session: session)
    if self.state.withLock({ $0.registeredSessions.contains(adoption) }) { return }
    try await volume.register(session: session, owner: owner)
    self.state.withLock { state in
      if state.registeredSessions.count >= Self.registeredSessionsMax { state.registeredSessions.removeAll() }
      state.registeredSessions.insert(adoption)
    }
  }
}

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
      guard case .permissionDenied = error else { throw volume.failure(error) }
    }
    // Only a filesystem service of the home may ask this. So it throws if this process has lost its credential.
    do throws(SectorError) { _ = try await volume.holdsCredentials(atOrBelow: self.home) } catch {
      throw volume.failure(error)
    }
    return true
  }
}
