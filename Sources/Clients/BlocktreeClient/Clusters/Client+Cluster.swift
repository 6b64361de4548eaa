// SPDX-License-Identifier: Apache-2.0

public import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
package import Trust

/// The state of a cluster: the view of its leader, and the status of each member.
public struct ClusterOverview: Sendable {
  /// A member, and its own answer.
  public struct Member: Sendable {
    public let member: Blocktree_V1_ClusterMember
    /// The member's own status, or the reason why it could not be asked.
    public let own: Result<Blocktree_V1_ClusterServiceGetStatusResponse, BlocktreeError>

    package init(
      _ member: Blocktree_V1_ClusterMember, own: Result<Blocktree_V1_ClusterServiceGetStatusResponse, BlocktreeError>
    ) {
      self.member = member
      self.own = own
    }
  }

  /// The leader's status. If no leader was reached: the status of the member with the latest term, which does not know
  /// the progress of the other members.
  public let view: Blocktree_V1_ClusterServiceGetStatusResponse
  /// In the order of the view; at most 64.
  public let members: [Member]

  package init(view: Blocktree_V1_ClusterServiceGetStatusResponse, members: [Member]) {
    self.view = view
    self.members = members
  }

  /// Whether the view comes from a leader.
  public var hasLeader: Bool { self.view.role == .leader }
}

/// Administers one cluster: its status, leadership and limits on space. Uses the messages of the schema.
public struct ClusterClient: Sendable {
  let client: Client
  let cluster: ClusterCaller
  /// Time limit for each operation; nil for no limit.
  public var timeout: Duration?

  var core: ClientRouter { self.client.core }
  /// The directory that the cluster serves.
  package var home: TreePath { self.cluster.home }

  /// Time limit to connect to a member on the loopback interface and get its answer. Other members get 15 seconds.
  /// Both limits grow with the round trip to the cluster.
  public static let memberTimeout = Duration.seconds(2)
  /// The schema's limit for the members in one answer. An answer with more members is refused.
  private static let membersPerAnswerMax = 64
  /// The schema's limit for the addresses of one member.
  static let addressesPerMemberMax = 16

  /// The state of the cluster, as seen by the first process that is reached.
  public func status() async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    let status = try await self.cluster.call(timeout: self.timeout) { connection, options in
      try await connection.cluster.getStatus(.init(), options: options)
    }
    try Self.requireWellFormed(status)
    return status
  }

  /// Asks the first process that is reached, and then every member. A member that does not answer delays this; see
  /// ``memberTimeout``.
  ///
  /// - Throws: if no process answers.
  public func overview() async throws -> ClusterOverview {
    let first = try await self.status()
    var answers: [UInt64: Result<Blocktree_V1_ClusterServiceGetStatusResponse, BlocktreeError>] = [
      first.member: .success(first)
    ]
    var leader = Blocktree_V1_ClusterMember()
    leader.member = first.leader.member
    leader.process = first.leader.process
    leader.addresses = first.leader.addresses
    let others = first.members.filter { $0.member != leader.member } + (first.hasLeader ? [leader] : [])
    await self.ask(others, into: &answers)
    let view = Self.leaderOrLatestStatus(of: answers) ?? first
    // Also ask the members that only this status names: the first process may have had an old list.
    await self.ask(view.members, into: &answers)
    let unreachable = BlocktreeError(code: .unavailable, reason: .peerUnreachable, message: "It was not asked.")
    return ClusterOverview(
      view: view,
      members: view.members.map { .init($0, own: answers[$0.member] ?? .failure(unreachable)) })
  }

  /// Transfers leadership to another process. Retried after a lost answer only if `path` is given.
  ///
  /// - Parameter path: the new leader; nil for the voter with the most complete log.
  /// - Returns: the new leader and its term.
  /// - Throws: with the reason ``BlocktreeError/Reason/transferFailed`` if no process took over; metadata: `cause`,
  ///   which is `UNDER_WAY`, `UNFIT`, `TIMEOUT` or `LEADERSHIP_LOST`.
  public func transferLeadership(to path: String? = nil) async throws -> Blocktree_V1_TransferLeadershipResponse {
    var request = Blocktree_V1_TransferLeadershipRequest()
    if let path { request.to = try self.client.treePath(path) }
    let message = request
    return try await self.cluster.call(timeout: self.timeout, isRepeatable: { path != nil }) { connection, options in
      try await connection.cluster.transferLeadership(message, options: options)
    }
  }

  /// The leader's status; nil if no leader answers. Usually faster than ``overview()``, which waits for every member.
  package func leaderStatus() async throws -> Blocktree_V1_ClusterServiceGetStatusResponse? {
    let first: Blocktree_V1_ClusterServiceGetStatusResponse = try await self.status()
    if first.role == .leader { return first }
    if let leader = first.members.first(where: { $0.member == first.leader.member }),
      let status = try? await self.status(of: leader, isThorough: false), status.role == .leader
    {
      return status
    }
    let overview: ClusterOverview = try await self.overview()
    return overview.hasLeader ? overview.view : nil
  }

  // MARK: Limits on space

  /// Limits the space for everything below a directory. Durable on return. The limit applies once existing files are
  /// counted.
  ///
  /// - Parameters:
  ///   - path: a directory that this cluster stores, or the directory that it serves. To remove a limit: the path in
  ///     ``spaceLimits()``, also if the directory was removed or renamed since.
  ///   - byteCountMax: in bytes; nil to remove the limit.
  /// - Throws: with the reason ``BlocktreeError/Reason/wrongGeneration`` if another cluster stores the directory.
  public func setSpaceLimit(below path: String, to byteCountMax: UInt64?) async throws {
    var request = Blocktree_V1_SetQuotaRequest()
    request.directoryPath = try self.client.treePath(path)
    do {
      let info = try await self.client.stat(path)
      guard info.type == .directory else {
        throw BlocktreeError(
          code: .failedPrecondition, reason: .notDirectory, message: "This is not a directory.", retry: .never)
      }
      request.directory = .with {
        $0.generation = info.id.generation
        $0.inode = info.id.inode
      }
    } catch let error as BlocktreeError
      where byteCountMax == nil && [.notFound, .notDirectory].contains(error.reason)
    {
      // The directory was removed or renamed. Its limit can remain, because the trash may have the directory.
      let listed = SpaceLimit.Scope.directory(request.directoryPath)
      guard try await self.spaceLimits().contains(where: { $0.scope == listed }) else { throw error }
    }
    try await self.setSpaceLimit(request, byteCountMax)
  }

  /// Limits the space for all files of an owner in this cluster. Otherwise as ``setSpaceLimit(below:to:)``.
  public func setSpaceLimit(ofOwner path: String, to byteCountMax: UInt64?) async throws {
    let owner = try self.client.treePath(path)
    try await self.setSpaceLimit(.with { $0.owner = owner }, byteCountMax)
  }

  private func setSpaceLimit(_ request: Blocktree_V1_SetQuotaRequest, _ byteCountMax: UInt64?) async throws {
    var request = request
    if let byteCountMax { request.limitBytes = byteCountMax }
    let complete = request
    _ = try await self.cluster.call(timeout: self.timeout) { connection, options in
      try await connection.cluster.setQuota(complete, options: options)
    }
  }

  /// All limits on space in this cluster: first those of directories, then those of owners, sorted by path.
  public func spaceLimits() async throws -> [SpaceLimit] {
    try await self.cluster.call(timeout: self.timeout) { connection, options in
      try await connection.cluster.listQuotas(.init(), options: options)
    }.limits.compactMap(SpaceLimit.init)
  }

  // MARK: Members

  typealias Answer = Result<Blocktree_V1_ClusterServiceGetStatusResponse, BlocktreeError>

  static func requireWellFormed(_ status: Blocktree_V1_ClusterServiceGetStatusResponse) throws(BlocktreeError) {
    guard status.member != 0 else { throw .malformedAnswer("member") }
    guard status.members.count <= Self.membersPerAnswerMax else { throw .malformedAnswer("members") }
  }

  /// Selects the status of the leader with the latest term, or else the most recent status.
  private static func leaderOrLatestStatus(of answers: [UInt64: Answer])
    -> Blocktree_V1_ClusterServiceGetStatusResponse?
  {
    let known = answers.values.compactMap { try? $0.get() }
    func rank(_ status: Blocktree_V1_ClusterServiceGetStatusResponse) -> (UInt64, Int, UInt64, UInt64) {
      // The incarnation comes first: a leader of an earlier incarnation does not count.
      (status.incarnation, status.role == .leader ? 1 : 0, status.term, status.lastLogIndex)
    }
    return known.max { rank($0) < rank($1) }
  }

  /// Asks all members at the same time, and gives each the whole ``timeout``.
  ///
  /// - Parameter first: a status that is already known. Its member is not asked.
  func ask(
    _ members: [Blocktree_V1_ClusterMember], knowing first: Blocktree_V1_ClusterServiceGetStatusResponse
  ) async -> [UInt64: Answer] {
    var answers: [UInt64: Answer] = [first.member: .success(first)]
    await self.ask(members, isThorough: true, into: &answers)
    return answers
  }

  /// Asks all members without an answer at the same time.
  private func ask(
    _ members: [Blocktree_V1_ClusterMember], isThorough: Bool = false, into answers: inout [UInt64: Answer]
  ) async {
    await withTaskGroup(of: (UInt64, Answer).self) { tasks in
      var asked = Set(answers.keys)
      for member in members where asked.insert(member.member).inserted {
        tasks.addTask { (member.member, await self.ask(member, isThorough: isThorough)) }
      }
      for await (member, answer) in tasks { answers[member] = answer }
    }
    // An outdated member that this client cannot reach may still call the others.
    let outdated: [String] = answers.values.flatMap { (try? $0.get())?.nodesToUpgrade ?? [] }
    for member in members where outdated.contains(member.process) {
      guard case .failure? = answers[member.member], let path = try? TreePath(parsing: member.process) else { continue }
      answers[member.member] = .failure(BlocktreeError(ConnectionError.olderRelease(path)))
    }
  }

  private func ask(_ member: Blocktree_V1_ClusterMember, isThorough: Bool) async -> Answer {
    do {
      let status: Blocktree_V1_ClusterServiceGetStatusResponse = try await self.status(
        of: member, isThorough: isThorough)
      // A process whose store was replaced is a different member.
      guard status.member == member.member else {
        throw BlocktreeError(
          code: .failedPrecondition, reason: .wrongMember, message: "The node has another store now.",
          metadata: ["member": "\(status.member)"])
      }
      return .success(status)
    } catch {
      return .failure(error as? BlocktreeError ?? .deadlineExceeded)
    }
  }

  func status(
    of member: Blocktree_V1_ClusterMember, isThorough: Bool
  ) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    let status: Blocktree_V1_ClusterServiceGetStatusResponse = try await self.core.shared.members.call(
      member, of: self.cluster, timeout: self.timeout, isThorough: isThorough
    ) { try await $0.cluster.getStatus(.init()) }
    try Self.requireWellFormed(status)
    return status
  }
}

extension BlocktreeError.Reason {
  /// Leadership was not transferred. Metadata: `cause`.
  public static let transferFailed = BlocktreeError.Reason(rawValue: "TRANSFER_FAILED")
  /// The process is not the expected member of its cluster.
  public static let wrongMember = BlocktreeError.Reason(rawValue: "WRONG_MEMBER")
}

extension NodeConnection {
  var cluster: some Blocktree_V1_ClusterService.ClientProtocol {
    Blocktree_V1_ClusterService.Client(wrapping: self.client)
  }
}

extension Client {
  /// Calls to operate the cluster of the profile's first process.
  public var cluster: ClusterClient {
    ClusterClient(client: self, cluster: self.core.defaultCluster, timeout: self.timeout)
  }

  /// Calls to operate the cluster that serves a directory: the nearest processes at or above it that store files.
  public func cluster(serving path: String) async throws -> ClusterClient {
    guard let directory = try? TreePath(parsing: try self.treePath(path)) else {
      throw BlocktreeError.invalidPath("malformed", path: path)
    }
    let cluster: ClusterCaller = try await ClusterLookup(client: self, directory: directory).run()
    return ClusterClient(client: self, cluster: cluster, timeout: self.timeout)
  }
}
