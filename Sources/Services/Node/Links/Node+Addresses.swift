// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Inodes
internal import Logging
internal import Sectors
internal import Transport
internal import Trust

extension Node {
  /// Makes the service that publishes this process's addresses.
  func addressPublisher(_ server: NodeServer) -> AddressPublisher {
    let identity = server.context.identity
    return AddressPublisher(
      identity: identity.credential, key: identity.keys.signing,
      storingCluster: self.clusterStoringOwnCredential(server.context, server.components.member?.sectors),
      addresses: server.dialableAddresses,
      jobs: server.context.jobs, logger: self.logger, followsMachine: self.configuration.detectsAddress)
  }

  /// The addresses at which other processes should dial this one. Waits until they are known; nil when they never will
  /// be.
  func dialableAddressesOnceKnown(
    _ transport: NodeServerTransport, _ context: NodeContext
  ) throws -> @Sendable () async -> [NetworkAddress]? {
    // The process must also start on a full disk.
    _ = try? StoredNodeState.update(in: self.directory) { $0.pairAddresses() }
    let storedState = try StoredNodeState(readingFrom: self.directory.stateFile)
    let own: OwnAddresses = OwnAddresses(
      self.configuration, storedState, transport: transport, broker: context.network.links.broker,
      cache: self.processCache(context))
    return { await own.current() }
  }

  /// The present and former addresses of this process, from its files and from its credential in the cluster.
  func presentAndFormerAddresses(
    _ identity: NodeDirectory.Identity, _ cluster: SectorCluster
  ) throws -> @Sendable () -> Set<NetworkAddress> {
    let (written, own) = (try self.addressesInFiles(identity), identity.credential.path)
    return { written.union(cluster.members.addresses(of: own)) }
  }

  /// The addresses of this process in its own files and settings.
  func addressesInFiles(_ identity: NodeDirectory.Identity) throws -> Set<NetworkAddress> {
    let storedState = try StoredNodeState(readingFrom: self.directory.stateFile)
    let advertised = storedState.advertise.compactMap { try? NetworkAddress(parsing: $0) }
    return Set(advertised + identity.file.addresses + (self.configuration.advertise ?? []))
  }

  /// The cluster that stores the credential file of this process.
  ///
  /// - Parameter cluster: the cluster that the process is a member of; nil while it waits to become one, and in
  ///   gateways.
  private func clusterStoringOwnCredential(_ context: NodeContext, _ cluster: SectorCluster?)
    -> AddressPublisher.StoringCluster
  {
    let volumes = context.network.volumes
    // The credential file of a process in the root directory is in its own cluster. For all other processes, the parent
    // cluster stores it.
    let parent = context.home?.ancestors.last
    let remote: AddressPublisher.Remote = { () async throws(SectorError) -> RemoteVolume in
      let volume = try await volumes.volume(
        parent?.generation ?? .root, serving: parent?.path ?? .root, parent?.fileID ?? .rootDirectory)
      guard let volume = volume as? RemoteVolume else { throw .internalFault("volume") }
      return volume
    }
    if parent == nil, let cluster { return .own(cluster, others: remote) }
    return .other(remote)
  }
}
