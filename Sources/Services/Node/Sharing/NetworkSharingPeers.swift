// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Filesystem
internal import Inodes
internal import SectorStore
internal import Sectors
internal import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Makes the calls of a member's `SharingGate`.
struct NetworkSharingPeers: SharingPeers {
  let network: NodeNetwork
  /// Unlike the pool, it remembers no failures, so a process counts as soon as it runs.
  let dialer: Dialer
  let parent: FilesystemHome.Cluster?

  func enableParent(within timeout: Duration) async throws(SectorError) {
    guard let parent else { throw .internalFault("no parent cluster") }
    try await self.call(parent, .enable, within: timeout)
  }

  func perform(_ step: Blocktree_V1_SharingStep, at child: ChildCluster, within timeout: Duration)
    async throws(SectorError)
  {
    try await self.call(
      .init(generation: child.generation, path: child.path, fileID: child.directory), step, within: timeout)
  }

  private func call(_ cluster: FilesystemHome.Cluster, _ step: Blocktree_V1_SharingStep, within timeout: Duration)
    async throws(SectorError)
  {
    // The next cluster must give up first, so that the error names the process that does not answer.
    let request = Blocktree_V1_PrepareSharingRequest.with {
      ($0.step, $0.timeoutMs) = (step, UInt32(timeout * 0.85 / Duration.milliseconds(1)))
    }
    var cause: SharingRefusal.Cause = .formatLevel
    do {
      let isDone: Bool = try await withTimeout(timeout) {
        let volume = try await self.network.volumes.volume(cluster.generation, serving: cluster.path, cluster.fileID)
        // Earlier releases do not know the call, but report their level.
        guard let remote = volume as? RemoteVolume, try await remote.appliedFormatLevel() >= .shares else {
          return false
        }
        _ = try await remote.cluster.call(.change) { try await $0.sectors.prepareSharing(request, options: $0.options) }
        return true
      }
      if isDone { return }
    } catch SectorError.sharingRefused(let refusal) {
      throw .sharingRefused(refusal)
    } catch {
      cause = .unreachable
    }
    let members: [KnownProcess] = self.network.knownProcesses.processes(in: cluster.path, hosting: .sector)
    throw .sharingRefused(SharingRefusal(cause, directory: cluster.path, processes: members.map(\.path)))
  }

  func ignoresFrozenItems(_ process: KnownProcess, within timeout: Duration) async -> Bool {
    await self.capabilities(of: process, within: timeout)?.contains(.frozenItems) == false
  }

  /// Nil if the process does not answer.
  private func capabilities(of process: KnownProcess, within timeout: Duration) async -> Capabilities? {
    await withTaskGroup(of: Capabilities?.self) { tasks in
      for address in process.addresses {
        tasks.addTask {
          try? await withTimeout(timeout) {
            try await self.dialer.withConnection(to: address, expecting: process.path) { await $0.capabilities }
          }
        }
      }
      defer { tasks.cancelAll() }
      for await case let capabilities? in tasks { return capabilities }
      return nil
    }
  }

  func requireSupport(by process: KnownProcess, within timeout: Duration) async throws(SectorError) {
    let announced: Capabilities? = await self.capabilities(of: process, within: timeout)
    if announced?.contains(.sharing) == true { return }
    throw .sharingRefused(
      SharingRefusal(
        announced == nil ? .unreachable : .tooOld, directory: process.path.parent ?? .root, processes: [process.path]))
  }
}
