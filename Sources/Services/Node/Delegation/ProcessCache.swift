// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Logging
internal import NIOPosix
internal import Sectors
internal import SwiftProtobuf
internal import Trust

/// Finds the processes of another cluster. Stores them in memory, and in the node's `node.json` for the next start.
struct ProcessCache: Sendable {
  let knownProcesses: KnownProcesses
  let directory: NodeDirectory
  let pool: NIOThreadPool
  let logger: Logger

  /// Looks up the processes in a directory, and stores them. If none answers, adds the addresses of a restart.
  func updateProcesses(in directory: TreePath, asking volume: RemoteVolume) async {
    guard let found = try? await volume.findProcesses(in: directory) else {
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
    guard !processes.isEmpty else { return }
    self.knownProcesses.setProcesses(processes, in: directory)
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
