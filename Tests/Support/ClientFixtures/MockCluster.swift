// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Dispatch
import Foundation
import GRPCCore
import GRPCProtobuf
import Logging
import NIOCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import TestDomains
import Testing
import Transport
import Trust

/// A cluster of processes on loopback that serve one tree: real servers with mutual TLS. All members share one value
/// in memory instead of a replicated store. Members that do not lead decline requests.
final class MockCluster: Sendable {
  struct File {
    var inode: UInt64
    var version: UInt64 = 1
    var bytes: [UInt8]
    /// Attributes that were set explicitly.
    var attributes = Blocktree_V1_WrittenAttributes()
    var contentToken: String = ""

    mutating func set(_ attributes: Blocktree_V1_WrittenAttributes) {
      if attributes.hasMode { self.attributes.mode = attributes.mode }
      if attributes.hasAccessed { self.attributes.accessed = attributes.accessed }
      if attributes.hasModified { self.attributes.modified = attributes.modified }
    }
  }

  /// A failure that occurs once the leader has received or sent this many bytes of a file.
  struct Disaster {
    enum Kind {
      /// The leader is killed, and its connections break.
      case death
      /// The leader loses its leadership and declines pending requests.
      case deposition
    }

    var kind: Kind
    var byteCount: Int
  }

  /// An attempt that is still under way when its retry is refused.
  struct LateAttempt {
    enum Ending { case cancelled, applied, cannotBeCancelled }

    let ending: Ending
    /// Nil until the attempt has arrived.
    var request: Blocktree_V1_MakeDirectoryRequest?
  }

  /// The cluster that serves a path instead.
  struct Redirect {
    var directory: String
    var processes: String
    var lifetime = 30_000
    var path: String?

    var message: Blocktree_V1_Redirect {
      var message = Blocktree_V1_Redirect()
      message.directory = self.directory
      message.lifetimeMs = UInt32(self.lifetime)
      for process in self.processes.split(separator: ";") {
        let parts: [String] = process.split(separator: "=").map { String($0) }
        message.processes.append(.with { ($0.path, $0.addresses) = (parts[0], Array(parts.dropFirst())) })
      }
      return message
    }
  }

  struct State {
    /// Whether reads send the whole file, whatever range was requested.
    var ignoresReadRanges = false
    /// A directory whose creation is held back, and how often it was requested.
    var held: (path: String, count: Int)?
    /// The redirect for a path, if another cluster serves it.
    var redirect: (@Sendable (String) -> Redirect?)?
    /// All requested paths, redirected or not.
    var askedPaths: [String] = []
    var findings: (@Sendable (Blocktree_V1_FindRequest) -> Blocktree_V1_FindResponse)?
    /// Number of further calls of ``TestLostAnswers`` that fail. Nil if the members do not know these calls.
    var lostCallCount: Int?
    var credentials: [[UInt8]] = []
    /// Refuses credentials up to this serial, for this reason.
    var refusedCredentials: (detail: String, serial: UInt64)?
    var renames: [String] = []
    /// Changes of keys and permissions.
    var changes: [String] = []
    var tasks: [Blocktree_V1_Task] = []
    /// Whether the caller may not list tasks.
    var hidesTasks = false
    /// The limits on space, or the error for a request to list them; nil for a release that has no limits.
    var spaceLimits: Result<[Blocktree_V1_SpaceLimit], Declined>?
    /// Number of further calls that are refused because the cluster is frozen for a drain.
    var frozenCount = 0
    /// The error with which all members answer queries, calls with a path, and requests for a session.
    var refusal: Declined?
    /// Prepared answers about files, by path.
    var infos: [String: Blocktree_V1_FileInfo] = [:]
    /// The data of the sector service.
    var sealed: SealedStore?
    /// Nil during an election.
    var leader: Int? = 0
    /// Members that answer Stat although they do not lead.
    var readingFollowers: Set<Int> = []
    /// Whether members that do not lead open sessions and make directories for calls without the leader header.
    var forwards = false
    /// Whether members stop before they accept or refuse a client's certificate.
    var holdsHandshakes = false
    /// Members at which Stat and forwarded calls wait, as if they had to catch up.
    var lagging: Set<Int> = []
    /// The members that GetStatus lists.
    var listedMembers: [Int] = []
    var statusCallCount: Int = 0
    /// The number of proofs that each member was asked for.
    var proofCallCounts: [Int: Int] = [:]
    /// The statements that each member passes on.
    var statements: [Int: [TrustStatement]] = [:]
    /// Credential files that members show instead of their own.
    var shownCredentials: [Int: [UInt8]] = [:]
    /// The scopes of all queries.
    var askedScopes: [String] = []
    /// The members that have received a call of Stat.
    var statMembers: Set<Int> = []
    /// Whether members that decline name the leader.
    var namesLeader = true
    /// Members that refuse every credential, like those of the former release before they have a store.
    var refusing: Set<Int> = []
    /// A false leader that declining members name.
    var rumour: (path: String, addresses: String)?
    /// Whether members that do not lead report the free space, like real ones.
    var anyoneTellsRoom = false
    /// The member that becomes leader after this many further declined calls.
    var election: (declinations: Int, winner: Int)?
    var declinations: [Int]
    var files: [String: File] = [:]
    var lastInode: UInt64 = 1
    var sessions: Set<Data> = []
    /// Applied operations, by session and sequence number.
    var results: [String: Blocktree_V1_FileInfo] = [:]
    var disaster: Disaster?
    /// A change of the file at the time of the failure.
    var disasterChanges: (path: String, bytes: [UInt8])?
    /// Whether the leader dies after applying the next change, before it answers.
    var diesAfterApplying = false
    /// Whether all sessions are forgotten at that time.
    var forgetsWhenDying = false
    /// The outcome of the next directory's creation: the leader dies before it answers, and the retry is refused.
    var lateAttempt: LateAttempt?
    /// Whether the answer to the first change is lost, and all later calls fail with PARENT_UNREACHABLE.
    var losesParentAfterApplying: Bool = false
    var cancelledOperations: [Blocktree_V1_OperationId] = []
    /// The headers of all received uploads.
    var uploadHeaders: [Blocktree_V1_WriteHeader] = []
    var appliedCount = 0
    var winner = 1
    /// Number of further changes of open files whose answers are lost.
    var lostAnswerCount = 0
    /// Whether open files are closed after the next change of one, as when a process restarts.
    var losesOpenFiles = false
    /// Number of further changes with an operation id that are refused because later ones overtook them.
    var overtakenCount = 0
    /// Number of further changes of open files that are refused as out of order.
    var outOfOrderCount = 0
    /// Number of further changes of open files that are refused because the member is busy.
    var busyCount = 0
    /// Whether writes to open files wait. They go on when this is false again.
    var holdsWrites = false
    /// The answers to each further call of Watch. All but the last end with an error, like a stopping process.
    var watchAnswers: [[Blocktree_V1_WatchResponse]] = []
    var watchRequests: [Blocktree_V1_WatchRequest] = []
    /// The paths of open files, by address.
    var openFiles: [String: String] = [:]
    /// The address of the open file that has the lock. All files share one lock.
    var lockHolder: String?
    /// Number of further requests for the lock after which the process loses the open file. The first of them gets the
    /// lock, but not the answer.
    var lostLockRequestCount = 0
    /// The lease of open files, in milliseconds.
    var leaseMs: UInt32 = 5_000
    /// The address of an open file whose renewals succeed without extending its lease.
    var expiringFile: String?
    /// Number of renewals of each open file, by address.
    var keptFiles: [String: Int] = [:]
    /// Number of calls that renewed open files.
    var keepingCount = 0
    /// Number of session streams opened.
    var streamCount = 0
    /// Number of single calls about open files.
    var openFileCallCount = 0
  }

  final class Member: Sendable {
    let address: NetworkAddress
    let path: String
    private let server: GRPCServer<NodeServerTransport>
    private let transport: NodeServerTransport
    private let task: Task<Void, Never>
    private let group: MultiThreadedEventLoopGroup
    private let stop = DispatchSemaphore(value: 0)
    private let isStopped = Atomic(false)

    init(
      address: NetworkAddress, path: String, server: GRPCServer<NodeServerTransport>, transport: NodeServerTransport,
      task: Task<Void, Never>, group: MultiThreadedEventLoopGroup
    ) {
      self.transport = transport
      self.address = address
      self.path = path
      self.server = server
      self.task = task
      self.group = group
    }

    /// Stops responding, as after SIGSTOP: connections stay open, and the kernel accepts new ones.
    /// Returns when the event loop has stopped. While it is still reading, it would answer the next call.
    func freeze() {
      guard !self.isStopped.exchange(true, ordering: .relaxed) else { return }
      let (stop, loop, hasStopped) = (self.stop, self.group.next(), DispatchSemaphore(value: 0))
      loop.execute {
        hasStopped.signal()
        stop.wait()
      }
      if !loop.inEventLoop { _ = hasStopped.wait(timeout: .now() + 30) }
    }

    func thaw() { if self.isStopped.exchange(false, ordering: .relaxed) { self.stop.signal() } }

    /// Closes the port and all connections at once.
    ///
    /// Does not cancel the server, because grpc-swift crashes if a call arrives at that moment.
    func kill() {
      self.transport.connections.closeConnections { _ in true }
      self.server.beginGracefulShutdown()
      self.transport.connections.closeConnections { _ in true }
    }

    /// Accepts nothing more, and ends after all pending answers.
    func leave() { self.server.beginGracefulShutdown() }

    var isConnected: Bool { self.transport.connections.counts.open > 0 }

    func end() async {
      if self.isStopped.exchange(false, ordering: .relaxed) {
        self.stop.signal()
        // Data that arrived meanwhile must still be read.
        self.server.beginGracefulShutdown()
      } else {
        self.kill()
      }
      await self.task.value
      try? await self.group.shutdownGracefully()
    }
  }

  let domain: TestDomain
  /// The directory that contains the members' credentials.
  let directory: String
  /// The cluster's incarnation, as members report it.
  let incarnation: RecoveryWarrant?
  let state: Mutex<State>
  private let running = Mutex<[Member]>([])

  var members: [Member] { self.running.withLock { $0 } }

  init(
    count: Int, in directory: String = "/", of domain: TestDomain? = nil, incarnation: RecoveryWarrant? = nil
  ) throws {
    self.domain = try domain ?? TestDomain()
    self.directory = directory
    self.incarnation = incarnation
    self.state = Mutex(State(declinations: Array(repeating: 0, count: count)))
  }

  /// Runs the members while `body` runs.
  ///
  /// - Parameter storageOnly: the members whose credentials lack the filesystem service. They answer its calls, too.
  static func run(
    _ count: Int = 3, in directory: String = "/", of domain: TestDomain? = nil, incarnation: RecoveryWarrant? = nil,
    storageOnly: Set<Int> = [], _ body: (MockCluster) async throws -> Void
  ) async throws {
    let cluster = try MockCluster(
      count: count, in: directory, of: domain, incarnation: incarnation)
    let result: Result<Void, any Error>
    do {
      for index in 0..<count {
        try await cluster.start(index, services: storageOnly.contains(index) ? [.sector] : [.sector, .filesystem])
      }
      try await body(cluster)
      result = .success(())
    } catch {
      result = .failure(error)
    }
    for member in cluster.members { await member.end() }
    try result.get()
  }

  private func start(_ index: Int, services: [Service]) async throws {
    let path = (self.directory == "/" ? "" : self.directory) + "/node\(index + 1)"
    let process = try self.domain.principal(.process, path, services: services)
    let security = try TransportSecurity(
      root: self.domain.root, identity: .init(chain: process.chain, key: process.key),
      admits: { _ in
        while self.state.withLock({ $0.holdsHandshakes }) { usleep(1_000) }
        return !self.state.withLock { $0.refusing.contains(index) }
      })
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    var policy = ServerCallHooks()
    policy.answerMetadata = IncarnationHeader.metadata(self.incarnation, generation: 1)
    let transport = try NodeServerTransport(
      security: security, listeningOn: [ListenAddress(host: "127.0.0.1", port: 0)], group: group,
      policy: policy, logger: logger)
    let server = GRPCServer(
      transport: transport,
      services: [
        TestFilesystem(cluster: self, index: index),
        TestDiscovery(cluster: self, index: index, credential: process.file),
        TestSectors(cluster: self, index: index), TestMember(cluster: self), TestLostAnswers(cluster: self),
      ])
    let task = Task<Void, Never> { try? await server.serve() }
    let address = try #require(try await transport.listeningAddresses.first)
    let member = Member(
      address: address, path: path, server: server, transport: transport, task: task, group: group)
    self.running.withLock { $0.append(member) }
  }

  /// Runs `body` with a person's profile that has these members as starting points.
  func withProfile(_ known: [Int], _ body: (Profile) async throws -> Void) async throws {
    let members = self.members
    try await withDirectory { directory in
      try self.domain.makeProfile(
        at: "\(directory)/profile", path: "/ann", authority: nil,
        processes: known.map { .init(path: members[$0].path, addresses: ["\(members[$0].address)"]) })
      try await body(Profile(contentsOf: "\(directory)/profile"))
    }
  }

  func withClient(
    knowing known: [Int] = [0, 1, 2], configuration: ClientConfiguration = ClientConfiguration(),
    _ body: (Client) async throws -> Void
  ) async throws {
    try await self.withProfile(known) { profile in
      try await BlocktreeClient.withClient(profile, configuration: configuration, body)
    }
  }

  /// A statement that revokes a member's credential.
  func revocation(of index: Int) throws -> TrustStatement {
    try TrustStatement(
      .revocation(.init(path: TreePath(parsing: self.members[index].path), serial: 1)),
      in: IncarnationID(generation: 1, warrant: self.incarnation), signedBy: self.domain.authority)
  }

  /// The processes as text, in the format of error metadata.
  var processes: String { self.members.map { "\($0.path)=\($0.address)" }.joined(separator: ";") }

  /// Redirects requests for these paths to another cluster.
  func redirect(
    to other: MockCluster, lifetime: Int = 30_000, _ paths: @escaping @Sendable (String) -> Bool
  ) {
    let redirect = Redirect(directory: other.directory, processes: other.processes, lifetime: lifetime)
    self.state.withLock { $0.redirect = { paths($0) ? redirect : nil } }
  }

  // MARK: Members

  /// Throws unless this cluster serves the path.
  func requireHere(_ path: String) throws(Declined) {
    let (redirect, isFrozen) = self.state.withLock { state in
      state.askedPaths.append(path)
      defer { state.frozenCount = max(0, state.frozenCount - 1) }
      return (state.redirect?(path), state.frozenCount > 0)
    }
    if self.state.withLock({ $0.losesParentAfterApplying && $0.appliedCount > 0 }) {
      throw Declined(reason: "PARENT_UNREACHABLE")
    }
    if let refusal = self.state.withLock({ $0.refusal }) { throw refusal }
    if isFrozen { throw Declined(reason: "GENERATION_FROZEN", retryDelay: .milliseconds(20)) }
    guard let redirect else { return }
    throw Declined(reason: "REDIRECTED", code: .failedPrecondition, redirect: redirect)
  }

  /// Throws unless this member leads.
  func requireLeader(_ index: Int) throws(Declined) {
    let (leads, leader, rumour) = self.state.withLock { state in
      if state.leader == index { return (true, nil as Int?, state.rumour) }
      state.declinations[index] += 1
      let leader = state.namesLeader ? state.leader : nil
      if var election = state.election {
        election.declinations -= 1
        state.election = election.declinations > 0 ? election : nil
        if election.declinations <= 0 { state.leader = election.winner }
      }
      return (false, leader, state.rumour)
    }
    if leads { return }
    if let rumour { throw Declined(leader: rumour.path, addresses: rumour.addresses) }
    guard let leader else { throw Declined() }
    let member = self.members[leader]
    throw Declined(leader: member.path, addresses: "\(member.address)")
  }

  /// Counts transferred bytes, and triggers the prepared failure.
  func passed(_ index: Int, byteCount: Int) async throws {
    let disaster = self.state.withLock { state -> Disaster? in
      guard let disaster = state.disaster, byteCount >= disaster.byteCount else { return nil }
      state.disaster = nil
      state.leader = nil
      state.election = (declinations: 3, winner: state.winner)
      if let change = state.disasterChanges {
        state.files[change.path]?.bytes = change.bytes
        state.files[change.path]?.version += 1
      }
      return disaster
    }
    guard let disaster else { return }
    switch disaster.kind {
    case .death: try await self.die(index)
    case .deposition: throw Declined()
    }
  }

  func die(_ index: Int) async throws {
    let member = self.members[index]
    member.kill()
    // Send no answer any more.
    while member.isConnected { try await Task.sleep(for: .milliseconds(1)) }
    throw CancellationError()
  }

  /// Applies a change once for each operation id.
  func apply(
    _ operation: Blocktree_V1_OperationId?, _ change: (inout State) -> Blocktree_V1_FileInfo
  ) throws(Declined) -> Blocktree_V1_FileInfo {
    let isOvertaken = self.state.withLock { state in
      guard operation != nil, state.overtakenCount > 0 else { return false }
      state.overtakenCount -= 1
      return true
    }
    if isOvertaken { throw Declined(reason: "OPERATION_TOO_OLD", code: .failedPrecondition) }
    let result = self.state.withLock { state -> Blocktree_V1_FileInfo? in
      let id = operation.map { "\($0.session.base64EncodedString()):\($0.sequence)" }
      if let operation, !state.sessions.contains(operation.session) { return nil }
      if let id, let former = state.results[id] { return former }
      let info = change(&state)
      state.appliedCount += 1
      if let id { state.results[id] = info }
      return info
    }
    guard let result else { throw Declined(reason: "SESSION_UNKNOWN", code: .failedPrecondition) }
    return result
  }

  static func task(_ kind: Blocktree_V1_TaskKind, _ path: String, _ state: Blocktree_V1_TaskState) -> Blocktree_V1_Task
  {
    .with {
      $0.id = "\(kind) \(path)"
      $0.kind = kind
      $0.path = path
      $0.fileID = .with {
        $0.generation = 1
        $0.inode = 9
      }
      $0.state = state
    }
  }

  static func info(_ file: File, isDirectory: Bool = false) -> Blocktree_V1_FileInfo {
    .with {
      $0.fileID = .with {
        $0.generation = 1
        $0.inode = file.inode
      }
      $0.type = isDirectory ? .directory : .file
      $0.size = UInt64(file.bytes.count)
      $0.version = file.version
      $0.contentToken = file.contentToken
      $0.linkCount = 1
      $0.mode = file.attributes.hasMode ? file.attributes.mode : 0o644
      if file.attributes.hasAccessed { $0.accessed = file.attributes.accessed }
      if file.attributes.hasModified { $0.modified = file.attributes.modified }
      $0.owner = "/ann"
      $0.group = "/"
    }
  }
}

/// The error of a member that does not lead.
struct Declined: Error, StatusConvertible {
  var leader: String?
  var addresses: String?
  var reason = "NOT_LEADER"
  var code = RPCError.Code.unavailable
  var redirect: MockCluster.Redirect?
  var retryDelay: Duration?
  var cause: String?
  /// Why a credential is refused, and up to which serial.
  var refusedCredentials: (detail: String, serial: UInt64)?

  var metadata: [String: String] {
    var metadata: [String: String] = [:]
    if let redirect {
      metadata["directory"] = redirect.directory
      metadata["processes"] = redirect.processes
      metadata["lifetime_ms"] = "\(redirect.lifetime)"
      metadata["path"] = redirect.path
    }
    metadata["leader"] = self.leader
    metadata["addresses"] = self.addresses
    metadata["cause"] = self.cause
    metadata["detail"] = self.refusedCredentials?.detail
    metadata["serial"] = self.refusedCredentials.map { "\($0.serial)" }
    metadata["retry_delay_ms"] = self.retryDelay.map { "\(Int($0 / .milliseconds(1)))" }
    return metadata
  }

  var status: GoogleRPCStatus {
    GoogleRPCStatus(
      self.code, "Another one leads.", reason: self.reason, self.metadata, retryAfter: self.retryDelay)
  }
}

/// The filesystem service of a member, with the calls that the tests make.
struct TestFilesystem: Blocktree_V1_FilesystemService.SimpleServiceProtocol {
  typealias Writer<Message: Sendable> = RPCWriter<Message>
  typealias Requests<Message: Sendable> = RPCAsyncSequence<Message, any Error>

  let cluster: MockCluster
  let index: Int

  private var unimplemented: RPCError { RPCError(code: .unimplemented, message: "not in these tests") }

  func stat(request: Blocktree_V1_StatRequest, context: ServerContext) async throws -> Blocktree_V1_StatResponse {
    self.cluster.state.withLock { _ = $0.statMembers.insert(self.index) }
    try self.cluster.requireHere(request.path)
    try await self.catchUp()
    if !self.cluster.state.withLock({ $0.readingFollowers.contains(self.index) }) {
      try self.cluster.requireLeader(self.index)
    }
    let info = self.cluster.state.withLock { $0.infos[request.path] }
    return .with { $0.info = info ?? MockCluster.info(self.file(request.path)) }
  }

  private func catchUp() async throws {
    while self.cluster.state.withLock({ $0.lagging.contains(self.index) }) {
      try await Task.sleep(for: .milliseconds(20))
    }
  }

  private func leadOrForward(_ context: ServerContext) async throws {
    if let refusal = self.cluster.state.withLock({ $0.refusal }) { throw refusal }
    if !context.requiresLeader, self.cluster.state.withLock({ $0.forwards }) { return try await self.catchUp() }
    try self.cluster.requireLeader(self.index)
  }

  private func file(_ path: String) -> MockCluster.File {
    self.cluster.state.withLock { $0.files[path] } ?? MockCluster.File(inode: 1, bytes: [])
  }

  func statFilesystem(
    request: Blocktree_V1_StatFilesystemRequest, context: ServerContext
  ) async throws -> Blocktree_V1_StatFilesystemResponse {
    try self.cluster.requireHere(request.path)
    if !self.cluster.state.withLock({ $0.anyoneTellsRoom }) { try self.cluster.requireLeader(self.index) }
    return .with { $0.generation = UInt64(self.index + 1) }
  }

  func holdLeases(
    request: RPCAsyncSequence<Blocktree_V1_HoldLeasesRequest, any Error>,
    response: Writer<Blocktree_V1_HoldLeasesResponse>, context: ServerContext
  ) async throws {
    throw self.unimplemented
  }

  func watch(
    request: Blocktree_V1_WatchRequest, response: Writer<Blocktree_V1_WatchResponse>, context: ServerContext
  ) async throws {
    try self.cluster.requireHere(request.path)
    try self.cluster.requireLeader(self.index)
    let answers = self.cluster.state.withLock { state in
      state.watchRequests.append(request)
      return state.watchAnswers.isEmpty ? [] : state.watchAnswers.removeFirst()
    }
    for answer in answers { try await response.write(answer) }
    if self.cluster.state.withLock({ !$0.watchAnswers.isEmpty }) { throw Declined(reason: "NOT_SERVING") }
  }

  func readFiles(
    request: Blocktree_V1_ReadFilesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ReadFilesResponse { throw self.unimplemented }

  func transact(
    request: Blocktree_V1_TransactRequest, context: ServerContext
  ) async throws -> Blocktree_V1_TransactResponse {
    _ = try self.change(request.directory, "transact", request.hasOperation ? request.operation : nil)
    return .init()
  }

  func findFileLock(
    request: Blocktree_V1_FindFileLockRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FindFileLockResponse { throw self.unimplemented }

  func readExtendedAttributes(
    request: Blocktree_V1_ReadExtendedAttributesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ReadExtendedAttributesResponse {
    // Like a cluster whose leader is a storage-only node.
    if self.cluster.state.withLock({ $0.leader }) == self.index { throw self.unimplemented }
    try self.cluster.requireLeader(self.index)
    throw self.unimplemented
  }

  func changeExtendedAttribute(
    request: Blocktree_V1_ChangeExtendedAttributeRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ChangeExtendedAttributeResponse { throw self.unimplemented }

  func openSession(
    request: Blocktree_V1_FilesystemServiceOpenSessionRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FilesystemServiceOpenSessionResponse {
    try await self.leadOrForward(context)
    let session = Data((0..<16).map { _ in UInt8.random(in: .min ... .max) })
    self.cluster.state.withLock { state in _ = state.sessions.insert(session) }
    return .with { $0.session = session }
  }

  func cancelOperation(
    request: Blocktree_V1_CancelOperationRequest, context: ServerContext
  ) async throws -> Blocktree_V1_CancelOperationResponse {
    try self.cluster.requireLeader(self.index)
    let late = self.cluster.state.withLock { $0.lateAttempt }
    if late?.ending == .cannotBeCancelled { throw Declined(reason: "PERMISSION_DENIED", code: .permissionDenied) }
    self.cluster.state.withLock { state in
      state.lateAttempt = nil
      state.cancelledOperations.append(request.cancelled)
    }
    guard late?.ending == .applied, let attempt = late?.request else { return .init() }
    _ = try await self.makeDirectory(attempt)
    return .with { $0.wasApplied = true }
  }

  func makeDirectory(
    request: Blocktree_V1_MakeDirectoryRequest, context: ServerContext
  ) async throws -> Blocktree_V1_MakeDirectoryResponse {
    try self.cluster.requireHere(request.path)
    try await self.leadOrForward(context)
    let info = try await self.makeDirectory(request)
    return .with { $0.info = info }
  }

  private func makeDirectory(_ request: Blocktree_V1_MakeDirectoryRequest) async throws -> Blocktree_V1_FileInfo {
    if let late = self.cluster.state.withLock({ $0.lateAttempt }) {
      guard late.request == nil else { throw Declined(reason: "ALREADY_EXISTS", code: .alreadyExists) }
      self.cluster.state.withLock { state in
        state.lateAttempt?.request = request
        state.leader = state.winner
      }
      try await self.cluster.die(self.index)
    }
    self.cluster.state.withLock { if $0.held?.path == request.path { $0.held?.count += 1 } }
    while self.cluster.state.withLock({ $0.held?.path == request.path }) {
      try await Task.sleep(for: .milliseconds(5))
    }
    let info = try self.cluster.apply(request.hasOperation ? request.operation : nil) { state in
      state.lastInode += 1
      let file = MockCluster.File(inode: state.lastInode, bytes: [])
      state.files[request.path] = file
      return MockCluster.info(file, isDirectory: true)
    }
    try await self.dieAfterApplyingIfPrepared()
    return info
  }

  private func dieAfterApplyingIfPrepared() async throws {
    if self.cluster.state.withLock({ $0.losesParentAfterApplying }) {
      throw RPCError(code: .unavailable, message: "Stream unexpectedly closed.")
    }
    let dies = self.cluster.state.withLock { state in
      defer { state.diesAfterApplying = false }
      if state.diesAfterApplying {
        state.leader = state.winner
        if state.forgetsWhenDying { state.sessions = [] }
      }
      return state.diesAfterApplying
    }
    if dies { try await self.cluster.die(self.index) }
  }

  func read(
    request: Blocktree_V1_ReadRequest, response: Writer<Blocktree_V1_ReadResponse>, context: ServerContext
  ) async throws {
    try self.cluster.requireHere(request.path)
    try self.cluster.requireLeader(self.index)
    let file = self.file(request.path)
    try await response.write(.with { $0.info = MockCluster.info(file) })
    var (start, end) = (0, file.bytes.count)
    if !self.cluster.state.withLock({ $0.ignoresReadRanges }) {
      start = min(Int(request.offset), file.bytes.count)
      end = request.length == 0 ? file.bytes.count : min(start + Int(request.length), file.bytes.count)
    }
    for offset in stride(from: start, to: end, by: 64 << 10) {
      try await self.cluster.passed(self.index, byteCount: offset)
      try await response.write(.with { $0.data = Data(file.bytes[offset..<min(offset + 64 << 10, end)]) })
    }
  }

  func write(
    request: Requests<Blocktree_V1_WriteRequest>, context: ServerContext
  ) async throws -> Blocktree_V1_WriteResponse {
    let info = try await self.receive(request) { ($0.hasHeader ? $0.header : nil, $0.data) }
    return .with { $0.info = info }
  }

  /// Gives out no tokens, so an interrupted upload starts again.
  func upload(
    request: Requests<Blocktree_V1_UploadRequest>, response: Writer<Blocktree_V1_UploadResponse>, context: ServerContext
  ) async throws {
    let info = try await self.receive(request) { ($0.hasHeader ? $0.header : nil, $0.data) }
    try await response.write(.with { $0.info = info })
  }

  /// Receives a streamed write of a whole file, or of a range of an open file.
  private func receive<Message: Sendable>(
    _ request: Requests<Message>, _ parts: (Message) -> (Blocktree_V1_WriteHeader?, Data)
  ) async throws -> Blocktree_V1_FileInfo {
    try self.cluster.requireLeader(self.index)
    var header: Blocktree_V1_WriteHeader?
    var bytes: [UInt8] = []
    for try await message in request {
      let (first, data) = parts(message)
      if let first {
        header = first
        self.cluster.state.withLock { $0.uploadHeaders.append(first) }
        if first.openFile.isEmpty { try self.cluster.requireHere(first.path) }
      }
      bytes.append(contentsOf: data)
      try await self.cluster.passed(self.index, byteCount: bytes.count)
    }
    let (how, content) = (try #require(header), bytes)
    guard how.openFile.isEmpty else {
      return try await self.write(Blocktree_V1_WriteRequest.with { ($0.header, $0.data) = (how, Data(content)) })
    }
    let info = try self.cluster.apply(how.hasOperation ? how.operation : nil) { state in
      state.lastInode += 1
      let file = MockCluster.File(inode: state.lastInode, bytes: content)
      state.files[how.path] = file
      return MockCluster.info(file)
    }
    try await self.dieAfterApplyingIfPrepared()
    return info
  }

  func session(
    request: Requests<Blocktree_V1_FilesystemServiceSessionRequest>,
    response: Writer<Blocktree_V1_FilesystemServiceSessionResponse>, context: ServerContext
  ) async throws {
    self.cluster.state.withLock { $0.streamCount += 1 }
    for try await message in request {
      var results: [Blocktree_V1_FilesystemResult] = []
      for operation in message.operations { results.append(try await self.result(of: operation)) }
      let answered = results
      try await response.write(.with { $0.results = answered })
    }
  }

  /// Performs an operation of a session. A thrown error breaks the stream.
  func result(of operation: Blocktree_V1_FilesystemOperation) async throws -> Blocktree_V1_FilesystemResult {
    var result = Blocktree_V1_FilesystemResult()
    result.id = operation.id
    do { result.result = try await self.answer(operation.operation) } catch let declined as Declined {
      result.failure = .with {
        $0.code = Int32(declined.code.rawValue)
        $0.reason = declined.reason
        $0.metadata = declined.metadata
      }
    }
    return result
  }

  /// Performs an operation of a session and returns its result.
  private func answer(
    _ operation: Blocktree_V1_FilesystemOperation.OneOf_Operation?
  ) async throws -> Blocktree_V1_FilesystemResult.OneOf_Result {
    switch operation {
    case .makeDirectory(let request)?:
      try self.cluster.requireHere(request.path)
      try self.cluster.requireLeader(self.index)
      return .info(try await self.makeDirectory(request))
    case .write(let request)?: return .info(try await self.write(request))
    case .truncate(let request)?: return .info(try await self.truncate(request))
    case .setAttributes(let request)?: return .info(try await self.setAttributes(request))
    case .openFile(let request)?: return .opened(try self.openFile(request))
    case .keepFiles(let request)?: return .kept(self.keepFiles(request))
    case .closeFiles?: return .closed(.init())
    case .lockFile(let request)?: return .locked(try self.lockFile(request))
    default: throw self.unimplemented
    }
  }

  private var leaseMs: UInt32 { self.cluster.state.withLock { $0.leaseMs } }

  private func noteOpenFileCall() { self.cluster.state.withLock { $0.openFileCallCount += 1 } }

  /// Writes to an open file.
  private func write(_ request: Blocktree_V1_WriteRequest) async throws -> Blocktree_V1_FileInfo {
    let header = request.header
    while self.cluster.state.withLock({ $0.holdsWrites }) { try await Task.sleep(for: .milliseconds(10)) }
    return try await self.change(header.openFile, header.hasOperation ? header.operation : nil) { file in
      let start = header.writeMode == .append ? file.bytes.count : Int(header.offset)
      file.bytes.replaceSubrange(start..<min(start + request.data.count, file.bytes.count), with: request.data)
      file.set(header.attributes)
    }
  }

  /// Changes an open file. Depending on the test, the answer is lost or the member dies.
  private func change(
    _ address: String, _ operation: Blocktree_V1_OperationId?, _ body: (inout MockCluster.File) -> Void
  ) async throws -> Blocktree_V1_FileInfo {
    guard address.hasPrefix("\(self.cluster.members[self.index].path)@"),
      let path = self.cluster.state.withLock({ $0.openFiles[address] })
    else { throw Declined(reason: "NO_SUCH_ACTOR", code: .notFound) }
    let isOutOfOrder = self.cluster.state.withLock { state in
      defer { state.outOfOrderCount = max(0, state.outOfOrderCount - 1) }
      return state.outOfOrderCount > 0
    }
    if isOutOfOrder { throw Declined(reason: "OUT_OF_ORDER", code: .failedPrecondition) }
    let isBusy = self.cluster.state.withLock { state in
      defer { state.busyCount = max(0, state.busyCount - 1) }
      return state.busyCount > 0
    }
    if isBusy { throw Declined(reason: "BUSY", code: .aborted, retryDelay: .milliseconds(50)) }
    let info = try self.cluster.apply(operation) { state in
      var file = state.files[path] ?? MockCluster.File(inode: 1, bytes: [])
      body(&file)
      file.version += 1
      state.files[path] = file
      return MockCluster.info(file)
    }
    let (isLost, dies) = self.cluster.state.withLock { state in
      defer { (state.lostAnswerCount, state.diesAfterApplying) = (max(0, state.lostAnswerCount - 1), false) }
      if state.diesAfterApplying { state.leader = state.winner }
      if state.losesOpenFiles { (state.openFiles, state.losesOpenFiles) = ([:], false) }
      return (state.lostAnswerCount > 0, state.diesAfterApplying)
    }
    if dies { try await self.cluster.die(self.index) }
    if isLost { throw RPCError(code: .unavailable, message: "Stream unexpectedly closed.") }
    return info
  }

  func list(request: Blocktree_V1_ListRequest, context: ServerContext) async throws -> Blocktree_V1_ListResponse {
    try self.cluster.requireHere(request.path)
    return .init()
  }

  func copy(
    request: Blocktree_V1_CopyRequest, response: Writer<Blocktree_V1_CopyResponse>, context: ServerContext
  ) async throws { throw self.unimplemented }

  func cancelUpload(
    request: Blocktree_V1_CancelUploadRequest, context: ServerContext
  ) async throws -> Blocktree_V1_CancelUploadResponse { throw self.unimplemented }

  func makeSymbolicLink(
    request: Blocktree_V1_MakeSymbolicLinkRequest, context: ServerContext
  ) async throws -> Blocktree_V1_MakeSymbolicLinkResponse { throw self.unimplemented }

  func readSymbolicLink(
    request: Blocktree_V1_ReadSymbolicLinkRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ReadSymbolicLinkResponse { throw self.unimplemented }

  func makeLink(
    request: Blocktree_V1_MakeLinkRequest, context: ServerContext
  ) async throws -> Blocktree_V1_MakeLinkResponse { throw self.unimplemented }

  func truncate(
    request: Blocktree_V1_TruncateRequest, context: ServerContext
  ) async throws -> Blocktree_V1_TruncateResponse {
    self.noteOpenFileCall()
    let info = try await self.truncate(request)
    return .with { $0.info = info }
  }

  private func truncate(_ request: Blocktree_V1_TruncateRequest) async throws -> Blocktree_V1_FileInfo {
    try await self.change(request.openFile, request.hasOperation ? request.operation : nil) { file in
      file.bytes = Array(file.bytes.prefix(Int(request.size)))
    }
  }

  func rename(
    request: Blocktree_V1_RenameRequest, context: ServerContext
  ) async throws -> Blocktree_V1_RenameResponse {
    try self.cluster.requireHere(request.from)
    try self.cluster.requireHere(request.to)
    try self.cluster.requireLeader(self.index)
    let info = try self.cluster.apply(request.hasOperation ? request.operation : nil) { state in
      state.renames.append("\(request.from) \(request.to)")
      return MockCluster.info(MockCluster.File(inode: 9, bytes: []))
    }
    return .with { $0.info = info }
  }

  func remove(
    request: Blocktree_V1_RemoveRequest, context: ServerContext
  ) async throws -> Blocktree_V1_RemoveResponse {
    try self.cluster.requireHere(request.path)
    try self.cluster.requireLeader(self.index)
    _ = try self.cluster.apply(request.hasOperation ? request.operation : nil) { state in
      state.changes.append("\(request.path): \(request.toTrash ? "discarded" : "removed")")
      return MockCluster.info(state.files.removeValue(forKey: request.path) ?? MockCluster.File(inode: 1, bytes: []))
    }
    return .init()
  }

  func setAttributes(
    request: Blocktree_V1_SetAttributesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_SetAttributesResponse {
    self.noteOpenFileCall()
    let info = try await self.setAttributes(request)
    return .with { $0.info = info }
  }

  private func setAttributes(_ request: Blocktree_V1_SetAttributesRequest) async throws -> Blocktree_V1_FileInfo {
    var attributes = Blocktree_V1_WrittenAttributes()
    if request.hasMode { attributes.mode = request.mode }
    if request.hasAccessedNs { attributes.accessed.nanoseconds = UInt32(request.accessedNs) }
    if request.hasModifiedNs { attributes.modified.nanoseconds = UInt32(request.modifiedNs) }
    let asked = attributes
    return try await self.change(request.openFile, request.hasOperation ? request.operation : nil) { file in
      file.set(asked)
    }
  }

  func openFile(
    request: Blocktree_V1_OpenFileRequest, context: ServerContext
  ) async throws -> Blocktree_V1_OpenFileResponse {
    self.noteOpenFileCall()
    return try self.openFile(request)
  }

  private func openFile(_ request: Blocktree_V1_OpenFileRequest) throws(Declined) -> Blocktree_V1_OpenFileResponse {
    try self.cluster.requireLeader(self.index)
    let process = self.cluster.members[self.index].path
    let address = self.cluster.state.withLock { state in
      let address = "\(process)@1.\(state.keptFiles.count + 1)"
      state.keptFiles[address] = 0
      state.openFiles[address] = request.path
      return address
    }
    return .with {
      $0.openFile = address
      $0.leaseMs = self.leaseMs
      $0.info = MockCluster.info(self.file(request.path))
      $0.holder = Data(address.utf8)
    }
  }

  func keepFiles(
    request: Blocktree_V1_KeepFilesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_KeepFilesResponse {
    self.noteOpenFileCall()
    return self.keepFiles(request)
  }

  private func keepFiles(_ request: Blocktree_V1_KeepFilesRequest) -> Blocktree_V1_KeepFilesResponse {
    self.cluster.state.withLock { state in
      for address in request.openFiles { state.keptFiles[address, default: 0] += 1 }
      state.keepingCount += 1
    }
    let expiring: String? = self.cluster.state.withLock { $0.expiringFile }
    let leases: [UInt32] = request.openFiles.map { $0 == expiring ? 1 : self.leaseMs }
    return .with { $0.files = leases.map { lease in .with { $0.leaseMs = lease } } }
  }

  func lockFile(
    request: Blocktree_V1_LockFileRequest, context: ServerContext
  ) async throws -> Blocktree_V1_LockFileResponse { try self.lockFile(request) }

  private func lockFile(_ request: Blocktree_V1_LockFileRequest) throws(Declined) -> Blocktree_V1_LockFileResponse {
    let former = String(decoding: request.formerHolder, as: UTF8.self)
    try self.cluster.state.withLock { state throws(Declined) in
      if state.lostLockRequestCount > 0 {
        state.lostLockRequestCount -= 1
        state.lockHolder = state.lockHolder ?? request.openFile
        throw Declined(reason: "NO_SUCH_ACTOR", code: .notFound)
      }
      if !former.isEmpty, state.lockHolder != former { throw Declined(reason: "FENCED", code: .failedPrecondition) }
      if former.isEmpty, let holder = state.lockHolder, holder != request.openFile {
        throw Declined(reason: "LOCKED", code: .failedPrecondition)
      }
      state.lockHolder = request.openFile
    }
    return .with {
      $0.token = 1
      $0.leaseMs = self.leaseMs
      $0.holder = Data(request.openFile.utf8)
    }
  }

  func closeFiles(
    request: Blocktree_V1_CloseFilesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_CloseFilesResponse {
    self.noteOpenFileCall()
    return .init()
  }

  func cutOff(
    request: Blocktree_V1_CutOffRequest, context: ServerContext
  ) async throws -> Blocktree_V1_CutOffResponse {
    let info = try self.change(
      request.path, "cut off \(request.isCutOff)", request.hasOperation ? request.operation : nil)
    return .with { $0.info = info }
  }

  func grant(request: Blocktree_V1_GrantRequest, context: ServerContext) async throws -> Blocktree_V1_GrantResponse {
    let what = "grant \(request.principal) \(request.permission) \(request.isGroup) \(request.withKey)"
    let info = try self.change(request.path, what, request.hasOperation ? request.operation : nil)
    return .with { $0.info = info }
  }

  func revoke(
    request: Blocktree_V1_RevokeRequest, context: ServerContext
  ) async throws -> Blocktree_V1_RevokeResponse {
    let what = "revoke \(request.principal) \(request.isGroup)"
    let info = try self.change(request.path, what, request.hasOperation ? request.operation : nil)
    return .with { $0.info = info }
  }

  func changeShare(
    request: Blocktree_V1_ChangeShareRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ChangeShareResponse { throw self.unimplemented }

  func rekey(request: Blocktree_V1_RekeyRequest, context: ServerContext) async throws -> Blocktree_V1_RekeyResponse {
    let info = try self.change(request.path, "rekey", request.hasOperation ? request.operation : nil)
    return .with {
      $0.info = info
      $0.task = MockCluster.task(.rekey, request.path, .running)
    }
  }

  func drain(request: Blocktree_V1_DrainRequest, context: ServerContext) async throws -> Blocktree_V1_DrainResponse {
    _ = try self.change(request.path, "drain \(request.cancel)", nil)
    return .with { $0.task = MockCluster.task(.drain, request.path, request.cancel ? .cancelled : .running) }
  }

  func listShares(
    request: Blocktree_V1_ListSharesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ListSharesResponse { .init() }

  func findEntries(
    request: Blocktree_V1_FindEntriesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FindEntriesResponse { .init() }

  func listTasks(
    request: Blocktree_V1_ListTasksRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ListTasksResponse {
    try self.cluster.requireLeader(self.index)
    if self.cluster.state.withLock({ $0.hidesTasks }) {
      throw Declined(reason: "PERMISSION_DENIED", code: .permissionDenied)
    }
    let tasks = self.cluster.state.withLock { state in
      state.askedPaths.append(request.path)
      return state.tasks
    }
    return .with { $0.tasks = tasks }
  }

  /// Records a change of a file's keys or permissions.
  private func change(
    _ path: String, _ what: String, _ operation: Blocktree_V1_OperationId?
  ) throws(Declined) -> Blocktree_V1_FileInfo {
    try self.cluster.requireHere(path)
    try self.cluster.requireLeader(self.index)
    return try self.cluster.apply(operation) { state in
      state.changes.append("\(path): \(what)\(operation == nil ? "" : ", numbered")")
      return MockCluster.info(MockCluster.File(inode: 9, bytes: []), isDirectory: true)
    }
  }

  func addCredential(
    request: Blocktree_V1_AddCredentialRequest, context: ServerContext
  ) async throws -> Blocktree_V1_AddCredentialResponse {
    let file = try CredentialFile(bytes: Array(request.credential))
    try self.cluster.requireHere(file.claims.domainPath.path.description)
    if let refused = self.cluster.state.withLock({ $0.refusedCredentials }), file.claims.serial <= refused.serial {
      throw Declined(reason: "BAD_SIGNATURE", code: .invalidArgument, refusedCredentials: refused)
    }
    self.cluster.state.withLock { $0.credentials.append(Array(request.credential)) }
    let root = Data(self.cluster.domain.root.der)
    return .with {
      $0.joinPackage.rootCertificate = root
      $0.joinPackage.credential = request.credential
      $0.joinPackage.directory.generation = 1
      $0.joinPackage.directory.inode = 5
    }
  }
}

/// The discovery service of all members.
struct TestDiscovery: RegistrableRPCService {
  let cluster: MockCluster
  let index: Int
  let credential: CredentialFile

  func registerMethods<Transport: ServerTransport>(with router: inout RPCRouter<Transport>) {
    router.answer(Blocktree_V1_DiscoveryService.Method.GetNodeProof.descriptor) {
      (_: Blocktree_V1_GetNodeProofRequest) -> Blocktree_V1_GetNodeProofResponse in
      let (statements, shown): ([TrustStatement], [UInt8]?) = self.cluster.state.withLock { state in
        state.proofCallCounts[self.index, default: 0] += 1
        return (state.statements[self.index] ?? [], state.shownCredentials[self.index])
      }
      var proof = Blocktree_V1_GetNodeProofResponse()
      proof.credential = Data(shown ?? self.credential.bytes)
      proof.generation = self.cluster.incarnation?.generation ?? (self.cluster.directory == "/" ? 1 : 2)
      proof.news.statements = statements.map { Data($0.bytes) }
      if let warrant = self.cluster.incarnation { proof.news.warrants = [Data(warrant.bytes)] }
      return proof
    }
    router.answer(Blocktree_V1_DiscoveryService.Method.Find.descriptor) {
      (request: Blocktree_V1_FindRequest) -> Blocktree_V1_FindResponse in
      if let refusal = self.cluster.state.withLock({ $0.refusal }) { throw refusal }
      self.cluster.state.withLock { $0.askedScopes.append(request.scope) }
      guard let findings = self.cluster.state.withLock({ $0.findings }) else {
        if let redirect = self.cluster.state.withLock({ $0.redirect })?(request.scope) {
          return .with { $0.redirect = redirect.message }
        }
        throw RPCError(code: .unimplemented, message: "not in this test")
      }
      return findings(request)
    }
  }
}
