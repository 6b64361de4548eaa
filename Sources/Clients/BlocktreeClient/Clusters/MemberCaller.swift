// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Links
internal import Support
internal import Transport
internal import Trust

/// Calls one particular member of a cluster: at any of its known addresses, or with the help of other processes.
///
/// It has its own connections, because those of other calls refuse answers from earlier incarnations.
struct MemberCaller: Sendable {
  /// Enough for a relayed connection through the full queue of a router.
  private static let distantTimeout: Duration = .seconds(15)

  /// The limits for `broker`. A member is asked only once, so a slow helper gets all the time that it needs.
  static var linkLimits: LinkLimits {
    var limits: LinkLimits = LinkLimits()
    limits.helperConnectTimeout = Self.distantTimeout
    return limits
  }

  let pool: ConnectionPool
  /// Nil for anonymous callers.
  let broker: LinkBroker?
  let profile: Profile

  /// Maintains the connections until the task is cancelled.
  func run() async {
    await withDiscardingTaskGroup { group in
      group.addTask { await self.pool.run() }
      group.addTask { await self.broker?.run() }
    }
  }

  /// The profile's own addresses, if the user has named other ones. They may be the only way to a member.
  static func replacedStartingPoints(of profile: Profile) async -> [Profile.StartingPoint] {
    guard profile.hasExplicitAddresses, !profile.directory.isEmpty else { return [] }
    let file: String = "\(profile.directory)/\(Profile.FileName.description)"
    return (try? await LocalFile.onThread { try ProfileDescription(readingFrom: file).startingPoints }) ?? []
  }

  /// Makes one attempt.
  ///
  /// - Parameter isThorough: whether to wait for all of `timeout`, even if a working member would answer sooner.
  /// - Throws: `deadlineExceeded` if the member may be running, but has not answered.
  func call<Answer: Sendable>(
    _ member: Blocktree_V1_ClusterMember, of cluster: ClusterCaller, timeout: Duration?, isThorough: Bool = false,
    _ body: @escaping @Sendable (NodeConnection) async throws -> Answer
  ) async throws -> Answer {
    let endpoints: [Profile.StartingPoint] = await self.endpoints(of: member, in: cluster)
    let base: Duration =
      endpoints.allSatisfy(\.address.isLoopback) && !isThorough ? ClusterClient.memberTimeout : Self.distantTimeout
    let usual: Duration = await cluster.openConnection?.patience(base) ?? base
    let limit: Duration = isThorough ? timeout ?? usual : min(timeout ?? usual, usual)
    do {
      return try await withTimeout(limit, throwing: BlocktreeError.deadlineExceeded) {
        let connection: NodeConnection = try await DialRace.connect(toAnyOf: endpoints, in: self.pool).connection
        // The connection may be dead. Use a new one for the next call.
        defer { if Task.isCancelled { connection.beginGracefulShutdown() } }
        return try await body(connection)
      }
    } catch let error as ConnectionError where error.showsRunningProcess {
      throw BlocktreeError.deadlineExceeded
    } catch {
      throw try BlocktreeError(thrown: error)
    }
  }

  private func endpoints(
    of member: Blocktree_V1_ClusterMember, in cluster: ClusterCaller
  ) async -> [Profile.StartingPoint] {
    guard let path = try? TreePath(parsing: member.process) else { return [] }
    let known: [Profile.StartingPoint] = cluster.endpoints + (await Self.replacedStartingPoints(of: self.profile))
    return Profile.StartingPoint.all(of: path, published: member.addresses, known: known)
  }
}
