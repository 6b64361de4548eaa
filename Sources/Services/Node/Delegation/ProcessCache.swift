// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Filesystem
internal import GRPCCore
internal import Logging
internal import NIOPosix
internal import Support
internal import Trust

/// Finds the processes of another cluster. Stores them in memory, and in the node's `node.json` for the next start.
struct ProcessCache: Sendable {
  let knownProcesses: KnownProcesses
  let directory: NodeDirectory
  let pool: NIOThreadPool
  let logger: Logger

  private static let indirectLookupTimeout: Duration = .seconds(3)

  /// Looks up the processes of each cluster above. If a cluster above the parent does not answer, the parent may know
  /// its new nodes.
  ///
  /// - Parameter skipped: a directory that the caller updates itself.
  func updateProcesses(above parent: ParentCluster, except skipped: TreePath? = nil) async {
    for cluster in parent.home.ancestors.reversed() where cluster.path != skipped {
      await self.updateProcesses(in: cluster.path, asking: try? await parent.volume(cluster))
      if self.knownProcesses.hasCurrentList(of: cluster.path) || cluster == parent.home.ancestors.last { continue }
      let found: [KnownProcess]? = try? await withTimeout(Self.indirectLookupTimeout) {
        await self.knownProcesses.queryProcesses?(cluster.path, .sector) ?? []
      }
      for node in found ?? [] where node.path.parent == cluster.path { self.knownProcesses.addProcess(node) }
    }
  }

  /// Looks up the processes in a directory, and stores them. If none answers, adds the addresses of a restart.
  ///
  /// - Parameter volume: nil if its cluster was never reached.
  func updateProcesses(in directory: TreePath, asking volume: RemoteVolume?) async {
    guard let found = try? await volume?.findProcesses(in: directory) else {
      self.knownProcesses.noteFailedLookup(in: directory)
      let stored: StoredNodeState? = try? await self.pool.runIfActive {
        try StoredNodeState(readingFrom: self.directory.stateFile)
      }
      if let stored { self.knownProcesses.addStartingPoints(of: stored, in: directory) }
      return
    }
    let processes = found.processes.compactMap { process -> KnownProcess? in
      guard let path = try? TreePath(parsing: process.path), path.parent == directory else { return nil }
      return .init(
        path: path, services: process.services.compactMap { try? Service($0) },
        addresses: process.addresses.compactMap { try? NetworkAddress(parsing: $0) })
    }
    guard !processes.isEmpty else { return self.knownProcesses.noteFailedLookup(in: directory) }
    self.knownProcesses.setProcesses(processes, in: directory, isCurrent: !found.isStale)
    if !found.isStale { await self.storeStartingPoints(processes, in: directory) }
  }

  private func storeStartingPoints(_ processes: [KnownProcess], in directory: TreePath) async {
    let startingPoints = processes.map {
      StoredNodeState.InitialContact(path: $0.path.description, addresses: $0.addresses.map(\.description))
    }
    await self.updateStoredState { $0.setStartingPoints(startingPoints, in: directory) }
  }

  /// Changes the node's state in `node.json`.
  func updateStoredState(_ body: @escaping @Sendable (inout StoredNodeState) -> Void) async {
    let directory = self.directory
    do { _ = try await self.pool.runIfActive { try StoredNodeState.update(in: directory, body) } } catch {
      // Continue, because the former state is still useful.
      self.logger.debug("the addresses for the next start were not written", metadata: ["error": "\(error)"])
    }
  }
}
