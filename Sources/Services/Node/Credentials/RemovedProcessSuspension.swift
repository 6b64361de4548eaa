// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import GRPCProtobuf
internal import Logging
internal import Support
internal import Transport
internal import Trust

private import struct Synchronization.Atomic

/// Whether a process of a delegated directory was removed, according to the parent cluster.
final class OwnRemovalState: Sendable {
  private let flag = Atomic(false)

  var isRemoved: Bool {
    get { self.flag.load(ordering: .relaxed) }
    set { self.flag.store(newValue, ordering: .relaxed) }
  }

  /// The services that a removed process refuses. It still answers members and operators.
  private static let refusedServices: Set<String> = [
    Blocktree_V1_FilesystemService.descriptor.fullyQualifiedService,
    Blocktree_V1_SectorService.descriptor.fullyQualifiedService,
    Blocktree_V1_DiscoveryService.descriptor.fullyQualifiedService,
    Blocktree_V1_RelayService.descriptor.fullyQualifiedService,
    Blocktree_V1_ExposureService.descriptor.fullyQualifiedService,
  ]

  /// Refuses clients' calls after the process was removed from the domain, so that the clients use another process.
  func admit(_ context: ServerContext) throws {
    if self.isRemoved, Self.refusedServices.contains(context.descriptor.service.fullyQualifiedService) {
      // The cause tells clients that nothing was done, so they may take a change to another cluster.
      throw RPCError(
        GoogleRPCStatus(.unavailable, "This node was removed.", reason: "NOT_SERVING", ["cause": "REMOVED"]))
    }
  }
}

/// Makes a process of a delegated directory stop serving when its credential was removed: it hands leadership over, and
/// sends callers to the other processes.
///
/// The parent cluster stores that credential, and closes the connections of removed processes. Without this service,
/// the process would lead until its members learn of the removal, and would then answer from its cached data about the
/// directories above.
struct RemovedProcessSuspension: Sendable {
  let own: VerifiedCredential
  let check: RefusalCheck
  let knownProcesses: KnownProcesses
  let handover: LeadershipHandover
  let connections: ServedConnections
  let removal: OwnRemovalState
  let isRetired: @Sendable () -> Bool
  let jobs: JobMonitor
  let logger: Logger

  /// How often to check whether this process was removed. The check is cheap: with an open connection to a process
  /// above, it needs no call.
  private static let interval = Duration.milliseconds(500)
  /// Longer than `interval`, because a removed process is rarely added again.
  private static let intervalWhileRemoved = Duration.seconds(5)
  private static let remedy: String =
    "stop it if it was removed, or see docs/recovery.md#reattach-a-site if the parent was restored"

  func run() async {
    await Worker("serving its directory", every: Self.interval).run(reportingTo: self.jobs) { round in
      if let isRemoved = await self.askParentWhetherRemoved(), isRemoved != self.removal.isRemoved {
        try Task.checkCancellation()
        await isRemoved ? self.stopServing() : self.resumeServing()
      }
      guard self.removal.isRemoved else { return }
      round.interval = Self.intervalWhileRemoved
      if !self.isRetired() {
        throw NodeError.restoreFailed("the parent cluster does not know this node; \(Self.remedy)")
      }
    }
  }

  /// Whether the parent cluster's processes refuse this one; nil when none answers.
  private func askParentWhetherRemoved() async -> Bool? {
    var directory = self.own.directory.parent
    var places: [KnownProcess] = []
    while let ancestor = directory, places.isEmpty {
      // Gateways accept every valid certificate in the handshake.
      places = self.knownProcesses.allProcesses(in: ancestor).filter { $0.mayHost(.sector) }
      directory = ancestor.parent
    }
    return await self.check.isRefused(by: places)
  }

  private func stopServing() async {
    self.removal.isRemoved = true
    self.logger.warning(
      "the parent cluster refuses this node: redirecting callers to the other nodes of its directory",
      metadata: ["process": "\(self.own.path)", "remedy": "\(Self.remedy)"])
    await self.handover.handOver(because: .removed)
    // Keep the connections of processes, because members still need messages. Other callers will connect to another
    // process.
    self.connections.closeConnections { $0.caller.credential?.kind != .process }
  }

  private func resumeServing() async {
    self.removal.isRemoved = false
    self.logger.notice("the parent cluster accepts this node again", metadata: ["process": "\(self.own.path)"])
  }
}
