// SPDX-License-Identifier: Apache-2.0

internal import Actors
internal import BlocktreeSchema
internal import Discovery
internal import Filesystem
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

extension NodeNetwork {
  /// Makes the table of the files that programs have open at this process. The programs may be actors of other
  /// processes.
  ///
  /// - Parameter revocation: finds removed principals, whose files are closed.
  func makeOpenFiles(
    of filesystem: FilesystemParts, in runtime: ActorRuntime, _ revocation: RevocationCheck
  ) -> OpenFiles {
    OpenFiles(
      filesystem, in: runtime, findEnded: { process, actors in await self.findEndedActors(actors, at: process) },
      isRemoved: { await revocation.isRemovedOrReplaced($0) })
  }

  private static let actorQueryTimeout = Duration.seconds(3)
  /// The maximum number of actors in one call.
  private static let actorsPerQueryMax = 1_024

  /// Asks a process which of its actors have ended; nil when it cannot be reached.
  private func findEndedActors(_ actors: [ActorAddress], at process: TreePath) async -> Set<ActorAddress>? {
    guard let connection = await self.connection(to: process) else { return nil }
    var options = CallOptions.defaults
    options.timeout = Self.actorQueryTimeout
    var ended: Set<String> = []
    for start in stride(from: 0, to: actors.count, by: Self.actorsPerQueryMax) {
      let request = Blocktree_V1_WatchActorsRequest.with {
        $0.actors = actors[start..<min(start + Self.actorsPerQueryMax, actors.count)].map(\.description)
      }
      let response = try? await Blocktree_V1_RelayService.Client(wrapping: connection.client)
        .watchActors(request, options: options)
      guard let response else { return nil }
      ended.formUnion(response.ended)
    }
    return Set(actors.filter { ended.contains($0.description) })
  }

  /// Returns an open connection to a process, or makes one; nil when that fails.
  private func connection(to process: TreePath) async -> NodeConnection? {
    if let open = self.pool.connections.first(where: { $0.peer.path == process && $0.isUsable }) { return open }
    guard let directory = process.parent else { return nil }
    var addresses = self.knownProcesses.allProcesses(in: directory).first { $0.path == process }?.addresses ?? []
    if addresses.isEmpty {
      // A site's node may not search a sibling site, but it may read any credential.
      let file: CredentialFile? = await self.knownProcesses.verifiedCredentialFile(of: process, self.links.verifier)
      addresses = file?.addresses?.addresses.addresses ?? []
    }
    for address in addresses {
      if let connection = try? await self.pool.connection(to: address, expecting: process) { return connection }
    }
    return nil
  }
}
