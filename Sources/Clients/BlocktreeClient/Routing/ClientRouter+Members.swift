// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Transport
internal import Trust

extension ClientRouter {
  /// How often to check for clusters whose members should be read. Short-lived programs do not need them.
  private static var memberListCheckInterval: Duration { .seconds(1) }

  /// Regularly reads the members of known clusters. The profile may name only one process, and if that one is gone, the
  /// client could not find the others any more.
  func runMemberListRefresh() async {
    // Anonymous callers may not read the members.
    guard !self.isAnonymous else { return }
    var schedules: [ObjectIdentifier: MemberListSchedule] = [:]
    while (try? await Task.sleep(for: Self.memberListCheckInterval)) != nil {
      let clusters = self.clusters
      let now = ContinuousClock.now
      schedules = schedules.filter { entry in clusters.contains { ObjectIdentifier($0) == entry.key } }
      await withTaskGroup(of: (ObjectIdentifier, MemberListSchedule.Outcome).self) { group in
        for cluster in clusters {
          guard schedules[ObjectIdentifier(cluster)]?.isDue(at: now) ?? true, let connection = cluster.openConnection
          else { continue }
          group.addTask { (ObjectIdentifier(cluster), await cluster.learnMembers(over: connection)) }
        }
        for await (cluster, outcome) in group {
          schedules[cluster, default: MemberListSchedule()].record(outcome, at: now)
        }
      }
    }
  }
}

extension ClusterCaller {
  private static var memberListReadTimeout: Duration { .seconds(5) }
  private static var memberCountMax: Int { 64 }

  fileprivate func learnMembers(over connection: NodeConnection) async -> MemberListSchedule.Outcome {
    var options = CallOptions.defaults
    options.timeout = Self.memberListReadTimeout
    let cluster = Blocktree_V1_ClusterService.Client(wrapping: connection.client)
    let members: [Blocktree_V1_ClusterMember]
    do {
      members = try await cluster.getStatus(.init(), options: options).members
    } catch {
      // This is only preparation, and later calls report problems themselves.
      return (try? BlocktreeError(thrown: error))?.isTransient == true ? .failed : .unchanged
    }
    let former = Set(self.endpoints)
    for member in members.prefix(Self.memberCountMax) {
      guard let path = try? TreePath(parsing: member.process) else { continue }
      self.learn(KnownProcess(path: path, addresses: member.addresses.compactMap { try? NetworkAddress(parsing: $0) }))
    }
    return Set(self.endpoints) == former ? .unchanged : .changed
  }
}
