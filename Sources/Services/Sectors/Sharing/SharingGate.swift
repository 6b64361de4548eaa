// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Inodes
internal import SectorStore
private import Support
package import Trust

/// The other processes of a domain, for a ``SharingGate``. Each function ends within its timeout, and throws
/// `sharingRefused`.
package protocol SharingPeers: Sendable {
  /// Returns when the parent cluster allows sharing.
  func enableParent(within timeout: Duration) async throws(SectorError)
  func perform(_ step: Blocktree_V1_SharingStep, at child: ChildCluster, within timeout: Duration)
    async throws(SectorError)
  /// Requires that a process runs, and knows shared folders and devices.
  func requireSupport(by process: KnownProcess, within timeout: Duration) async throws(SectorError)
  /// Whether a process answers, and does not know frozen items.
  func ignoresFrozenItems(_ process: KnownProcess, within timeout: Duration) async -> Bool
}

/// Keeps shared folders and devices away from earlier releases, which would ignore a share, drop it from its record,
/// and take a device for a person.
///
/// The first commit with either enables sharing for the whole domain, for good. The root's cluster checks all processes
/// and clusters, then makes each cluster lock earlier releases out, and only then allows sharing.
package final class SharingGate: Sendable {
  /// Shorter than the timeout of a gateway's commit, so that the refusal reaches the caller.
  static let timeout: Duration = .seconds(8)
  private static let concurrentCallsMax: Int = 64
  /// Releases from before the format levels would restore any backup. They take this key for a damaged lock, and
  /// refuse to lead.
  static let lockedOutFact: Change.Fact = Change.Fact("lock.out-earlier-releases", number: 1)
  private static let allowedFact: Change.Fact = Change.Fact("sharing.allowed", number: 1)

  private let log: ClusterLog
  private let credentials: CredentialIndex
  /// Nil in a cluster that does not serve, such as one that is being restored.
  private let peers: Mutex<(any SharingPeers)?> = Mutex(nil)

  init(log: ClusterLog, credentials: CredentialIndex) {
    self.log = log
    self.credentials = credentials
  }

  package func provide(_ peers: any SharingPeers) { self.peers.withLock { $0 = peers } }

  /// Whether this cluster refuses processes of earlier releases. False if the store has failed, and serves nothing.
  package var locksOutEarlierReleases: Bool { (try? self.log.fact(Self.lockedOutFact.key)) != nil }

  /// Whether this cluster knows that the whole domain does so. Needs no I/O.
  package var allowsSharing: Bool { (try? self.log.fact(Self.allowedFact.key)) != nil }

  /// Enables sharing if a commit needs it.
  func admit(_ commit: Commit) async throws(SectorError) {
    let needsSharing: Bool = commit.records.contains { record in
      record.attributes.part.share != nil
        || record.attributes.part.type == .credential && (try? CredentialFile(bytes: record.credential))?.device != nil
    }
    if needsSharing { try await self.perform(.enable, within: Self.timeout) }
  }

  /// The running gateways of this cluster that would open closed items in the trash, and write frozen ones.
  func gatewaysIgnoringFrozenItems() async -> [TreePath] {
    guard let peers = self.peers.withLock({ $0 }) else { return [] }
    let gateways: [KnownProcess] = self.credentials.all.map(\.process).filter {
      $0.hosts(.filesystem) && !$0.hosts(.sector) && self.log.home.path.isAncestor(of: $0.path)
    }
    return await withTaskGroup(of: TreePath?.self) { tasks in
      var found: [TreePath] = []
      for (number, gateway) in gateways.enumerated() {
        if number >= Self.concurrentCallsMax, case let path?? = await tasks.next() { found.append(path) }
        tasks.addTask { await peers.ignoresFrozenItems(gateway, within: Self.timeout / 4) ? gateway.path : nil }
      }
      for await case let path? in tasks { found.append(path) }
      return found
    }
  }

  /// Stores that the domain allows sharing. This member must lead.
  package func allowSharing() async throws(SectorError) {
    try await self.log.write([Self.lockedOutFact, Self.allowedFact], in: self.log.requireLeadingTerm())
  }

  /// Performs a step of `SectorService.PrepareSharing`. Idempotent. This member must lead.
  func perform(_ step: Blocktree_V1_SharingStep, within timeout: Duration) async throws(SectorError) {
    let term: UInt64 = try await self.log.requireLeadingTerm()
    let home: TreePath = self.log.home.path
    // Earlier releases cannot be members at this level.
    guard self.log.formatLevel >= .shares else {
      let members = self.credentials.processes(in: home).filter { $0.process.hosts(.sector) }
      throw .sharingRefused(SharingRefusal(.formatLevel, directory: home, processes: members.map(\.path)))
    }
    guard let peers = self.peers.withLock({ $0 }) else { return }
    switch step {
    case .check: try await self.passDown(step, to: peers, within: timeout)
    case .lockOut:
      if !self.locksOutEarlierReleases { try await self.log.write([Self.lockedOutFact], in: term) }
      // Ask the processes again: one may have been added or downgraded since the check.
      try await self.passDown(step, to: peers, within: timeout)
    case .enable:
      if self.allowsSharing { return }
      if home.isRoot {
        let deadline: ContinuousClock.Instant = self.log.monotonicNow() + timeout
        try await self.perform(.check, within: timeout)
        try await self.perform(.lockOut, within: max(deadline - self.log.monotonicNow(), .zero))
      } else {
        try await peers.enableParent(within: timeout)
      }
      try await self.allowSharing()
    case .unspecified, .UNRECOGNIZED: throw .invalid(field: "step")
    }
  }

  /// Passes a step to the clusters below, and asks the processes that are members of no cluster.
  private func passDown(
    _ step: Blocktree_V1_SharingStep, to peers: any SharingPeers, within timeout: Duration
  ) async throws(SectorError) {
    let children: [ChildCluster] = try await ChildCluster.all(self.log, self.credentials)
    var calls: [@Sendable () async throws -> Void] = []
    for child in children { calls.append { try await peers.perform(step, at: child, within: timeout) } }
    let homes: Set<TreePath> = Set(children.map(\.path) + [self.log.home.path])
    // The parent cluster asks the processes whose credentials are only copies here.
    for entry in self.credentials.all where entry.fileID.generation == self.log.generation {
      let process: KnownProcess = entry.process
      guard process.hosts(.sector) ? !homes.contains(process.path.parent ?? .root) : process.hosts(.filesystem)
      else { continue }
      calls.append { try await peers.requireSupport(by: process, within: timeout) }
    }
    do {
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        for (number, call) in calls.enumerated() {
          if number >= Self.concurrentCallsMax { try await tasks.next() }
          tasks.addTask { try await call() }
        }
        for try await _ in tasks {}
      }
    } catch {
      throw error as? SectorError ?? .busy
    }
  }
}
