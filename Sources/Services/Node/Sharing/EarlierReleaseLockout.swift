// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import GRPCProtobuf
internal import Logging
internal import Raft
internal import Replication
internal import SectorStore
internal import Sectors
internal import Support
internal import Transport
internal import Trust

/// Refuses gateways and other clusters of earlier releases, once the cluster's `SharingGate` says so. Without records
/// and credentials, they can serve nothing. Clients of earlier releases are not affected.
final class EarlierReleaseLockout: Sendable {
  private struct Refusal: Error, StatusConvertible {
    // With this reason, earlier releases also drop their copies of the directories above them.
    var status: GoogleRPCStatus {
      .init(
        .permissionDenied, "The domain has shared folders or devices. Upgrade this node.",
        reason: "PERMISSION_DENIED")
    }
  }

  private static let refusedServices: Set<String> = [
    Blocktree_V1_SectorService.descriptor.fullyQualifiedService,
    Blocktree_V1_DiscoveryService.descriptor.fullyQualifiedService,
  ]
  private static let loggedProcessesMax: Int = 256
  private static let roundsPerParentCheck: Int = 10

  private let cluster: SectorCluster
  private let logger: Logger
  private let loggedProcesses: Mutex<Set<TreePath>> = Mutex([])

  init(_ cluster: SectorCluster, logger: Logger) {
    self.cluster = cluster
    self.logger = logger
  }

  /// Call this after the caller was confirmed.
  func admit(_ context: ServerContext) throws {
    guard let connection = context.connection, let process = self.refusedProcess(connection),
      Self.refusedServices.contains(context.descriptor.service.fullyQualifiedService)
    else { return }
    if self.loggedProcesses.withLock({ $0.count < Self.loggedProcessesMax && $0.insert(process).inserted }) {
      self.logger.warning(
        "refusing a node of an earlier release, because the domain has shared folders or devices: upgrade it",
        metadata: ["process": "\(process)"])
    }
    throw Refusal()
  }

  private func refusedProcess(_ connection: ConnectionIdentity) -> TreePath? {
    guard connection.capabilities.announced?.contains(.sharing) == false, let caller = connection.caller.credential,
      caller.kind == .process, self.cluster.sharing.locksOutEarlierReleases
    else { return nil }
    let services: [Service] =
      self.cluster.credentials.entry(caller.path)?.credential.claims.services
      ?? self.cluster.remotePrincipals.remotePrincipal(at: caller.path)?.services ?? []
    return services.contains(.filesystem) || services.contains(.sector) ? caller.path : nil
  }

  /// Ends the streams that were admitted before the lockout began. Also lets a delegated cluster follow its parent,
  /// which matters after a restore from an early backup.
  func run(_ connections: ServedConnections, parent: ParentCluster?) async {
    let (gate, replica) = (self.cluster.sharing, self.cluster.replica)
    var hasClosed: Bool = false
    await PeriodicJob.run(every: .seconds(1), startsAtOnce: true) { round in
      if round % Self.roundsPerParentCheck == 0, !gate.allowsSharing, replica.leader == replica.member,
        (try? await parent?.volume().status())?.allowsSharing == true
      {
        // The home may lie in a share. A restored cluster has one member at first; later, its owner must do this.
        try? await self.cluster.formatLevels.raiseAsOnlyMember(to: .shares)
        try? await gate.allowSharing()
      }
      guard !hasClosed, gate.locksOutEarlierReleases else { return }
      hasClosed = true
      connections.closeConnections { self.refusedProcess($0) != nil }
    }
  }
}
