// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Support
internal import Transport
internal import Trust

extension ClientRouter {
  /// How often to check for clusters whose members should be read.
  private static var memberListCheckInterval: Duration { .seconds(1) }
  /// How long reading the members may delay the end of a program.
  private static var finalCheckTimeout: Duration { .seconds(1) }

  /// Regularly reads the members of known clusters. The profile may name only one process, and if that one is gone, the
  /// client could not find the others any more. Other clusters can be found from there, so they are read only while
  /// they are in use. Their connections can then become idle, and close.
  func runMemberListRefresh() async {
    var schedules: [ObjectIdentifier: MemberListSchedule] = [:]
    while (try? await Task.sleep(for: Self.memberListCheckInterval)) != nil {
      // Anonymous callers may not read the members.
      let clusters = self.isAnonymous ? [] : self.clusters
      let now = ContinuousClock.now
      schedules = schedules.filter { entry in clusters.contains { ObjectIdentifier($0) == entry.key } }
      let own: Set<TreePath> = Set([self.defaultCluster.home] + self.profile.startingPoints.compactMap(\.path?.parent))
      await withTaskGroup(of: (ObjectIdentifier, MemberListSchedule.Outcome, UInt64?).self) { group in
        for cluster in clusters {
          let callCount: UInt64? = own.contains(cluster.home) ? nil : cluster.pendingCalls.snapshot.endedCount
          guard schedules[ObjectIdentifier(cluster)]?.isDue(at: now, callCount: callCount) ?? true,
            let connection = cluster.openConnection
          else { continue }
          group.addTask { (ObjectIdentifier(cluster), await cluster.learnMembers(over: connection), callCount) }
        }
        for await (cluster, outcome, callCount) in group {
          schedules[cluster, default: MemberListSchedule()].record(outcome, at: now, callCount: callCount)
        }
      }
      await self.shared.memory?.save()
    }
  }

  /// Keeps the news about the clusters in use current, even if the client only has long streams to them.
  func runNewsChecks() async {
    while (try? await Task.sleep(for: Self.memberListCheckInterval)) != nil {
      let own: Set<TreePath> = Set([self.defaultCluster.home] + self.profile.startingPoints.compactMap(\.path?.parent))
      for connection in self.shared.trust.privateConnections {
        let directory: TreePath = connection.peer.directory
        self.shared.news.beginIfDue(for: directory, beside: connection, sharesConnections: own.contains(directory))
      }
      await self.shared.trust.save()
    }
  }

  /// Reads the members beside the first calls of `body`, unless a program of the profile has done that recently. Then
  /// lets the checks for news finish.
  func checkingMembers<Result>(during body: () async throws -> Result) async throws -> Result {
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        for await _ in self.shared.newConnections.stream { await self.checkMembersIfDue() }
        // The program may have used only the nearest member.
        if !Task.isCancelled { await self.checkMembersIfDue() }
      }
      let result: Result
      do { result = try await body() } catch {
        // The error may come from a removed node.
        await self.shared.news.finishChecks(within: Self.finalCheckTimeout)
        throw error
      }
      self.shared.newConnections.continuation.finish()
      await self.shared.news.finishChecks(within: Self.finalCheckTimeout)
      return result
    }
  }

  private func checkMembersIfDue() async {
    guard !self.isAnonymous, let memory = self.shared.memory else { return }
    for cluster in self.clusters.filter({ memory.isCheckDue(for: $0.home) }) {
      guard let connection = cluster.openConnection else { continue }
      _ = await cluster.learnMembers(over: connection, within: Self.finalCheckTimeout)
    }
  }
}

extension ClusterCaller {
  private static var memberListReadTimeout: Duration { .seconds(5) }
  private static var memberCountMax: Int { 64 }

  fileprivate func learnMembers(
    over connection: NodeConnection, within timeout: Duration? = nil
  ) async -> MemberListSchedule.Outcome {
    var options = CallOptions.defaults
    options.timeout = await connection.patience(timeout ?? Self.memberListReadTimeout)
    let cluster = Blocktree_V1_ClusterService.Client(wrapping: connection.client)
    let members: [Blocktree_V1_ClusterMember]
    do {
      members = try await cluster.getStatus(.init(), options: options).members
    } catch {
      let failure: BlocktreeError? = try? BlocktreeError(thrown: error)
      // Only gateways lack this call.
      if failure?.isUnknownCall == true { await self.preferFullNodes(besideGateway: connection, options) }
      if connection.isAccepted, !Task.isCancelled { self.shared.memory?.noteMembers([], of: self.home) }
      // This is only preparation, and later calls report problems themselves.
      return failure?.isTransient == true ? .failed : .unchanged
    }
    let former = Set(self.endpoints)
    self.learnMembers(members)
    return Set(self.endpoints) == former ? .unchanged : .changed
  }

  /// Adds the members that a status names, and returns them.
  @discardableResult
  func learnMembers(_ members: [Blocktree_V1_ClusterMember]) -> [KnownProcess] {
    let processes: [KnownProcess] = members.prefix(Self.memberCountMax).compactMap { member in
      guard let path = try? TreePath(parsing: member.process) else { return nil }
      return KnownProcess(path: path, addresses: member.addresses.compactMap { try? NetworkAddress(parsing: $0) })
    }
    for process in processes { self.learn(process) }
    self.shared.memory?.noteMembers(processes, of: self.home, forgetting: self.hasEnded)
    return processes
  }

  /// Whether a statement or a warrant confirms that a node, which another one no longer lists, is gone.
  private func hasEnded(_ node: TreePath) -> Bool {
    self.shared.incarnations.hasLearnedRecovery(of: self.home) || self.shared.trust.current.hasEndedNode(at: node)
  }

  /// Turns to a node of the gateway's directory that both stores and serves files. The gateway stays as a fallback.
  private func preferFullNodes(besideGateway gateway: NodeConnection, _ options: CallOptions) async {
    let given: [NetworkAddress] = self.shared.profile.startingPoints.filter { $0.path == nil }.map(\.address)
    guard !self.endpoints.contains(where: { given.contains($0.address) }) else { return }
    let request: Blocktree_V1_FindRequest = .with {
      ($0.scope, $0.service, $0.kind) = ("\(self.home)", Service.filesystem.name, .contained)
    }
    guard case .found(let found)? = try? await gateway.discovery.find(request, options: options).answer else { return }
    let nodes: [KnownProcess] = found.processes.prefix(Self.memberCountMax).compactMap { process in
      guard process.services.contains(Service.sector.name), let path = try? TreePath(parsing: process.path) else {
        return nil
      }
      return KnownProcess(path: path, addresses: process.addresses.compactMap { try? NetworkAddress(parsing: $0) })
    }
    for node in nodes { self.learn(node) }
    self.shared.memory?.noteFullNodes(nodes, of: self.home, forgetting: self.hasEnded)
    let places: [ClusterEndpoints.Endpoint] = self.endpoints.filter { place in
      nodes.contains { $0.path == place.path }
    }
    let reached: ClusterEndpoints.Endpoint? = try? await withTimeout(ClusterEndpoints.dialTimeout) {
      try await DialRace.connect(toAnyOf: places, in: self.shared.pool).endpoint
    }
    if let reached { self.processes.prefer(reached) }
  }
}
