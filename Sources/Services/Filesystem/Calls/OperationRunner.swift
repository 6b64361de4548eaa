// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Support
internal import Transport
internal import Trust

/// The innermost stage of the transport's `CallPipeline`: runs an operation of the ``OperationTable``, and confirms the
/// state that it reads. The operation's kind decides how.
///
/// Any member can perform an operation. It forwards the commit to the leader, unless the caller prefers to call the
/// leader itself. A storage-only leader serves no clients, so its followers forward every change.
struct OperationRunner: Sendable {
  enum Kind {
    /// Changes nothing. A leader confirms its reads afterwards.
    case read
    /// One commit, which confirms the reads before it. It is dropped if its client has gone.
    case change
    /// A change of an open file, which only this node can make.
    case changeOfOpenFile
    /// Several commits, which cannot run twice. Each read is confirmed in advance.
    case steps
    /// Like `steps`, but a leader confirms only once: a change of rights or keys.
    case accessChange
    /// Begins or lists the leader's tasks, so the caller must go there.
    case leaderTask
    /// A part of an upload that has begun at this node: see ``OperationRunner/writing(_:checksCallerFirst:_:)``.
    case partOfUpload
    /// Confirms what it needs itself, or reads no stored state.
    case unconfirmed
  }

  let core: Filesystem

  func run<Answer>(_ kind: Kind, _ call: Invocation, _ body: (Invocation) async throws(FilesystemError) -> Answer)
    async throws(FilesystemError) -> Answer
  {
    try self.confirmCaller(call)
    let role: Role = self.core.role
    var call: Invocation = call
    // The retries of a call share it.
    if kind == .change { call.droppable = DroppableChange(call.abandonment, in: self.core) }
    // A member that forwards a change for a client that chose this node must know whether the client was removed.
    func runChecked(_ forwardsForClient: Bool) async throws(FilesystemError) -> Answer {
      try await self.confirmCaller(call, afterCatchingUp: forwardsForClient)
      return try await body(call)
    }
    return try await self.beginning(kind, call) { (forwardsForClient: Bool) async throws(FilesystemError) in
      switch kind {
      case .read:
        return try await role.confirmingReads { () async throws(FilesystemError) in
          let answer: Answer = try await body(call)
          await call.otherReadsBegun?.wait()
          return answer
        }
      case .change, .changeOfOpenFile:
        return try await role.confirmingReads { () async throws(FilesystemError) in
          try await runChecked(forwardsForClient)
        }
      case .steps: return try await runChecked(forwardsForClient)
      case .accessChange:
        return try await role.confirmingLeadershipOnce { () async throws(FilesystemError) in
          try await runChecked(forwardsForClient)
        }
      case .partOfUpload: return try await runChecked(role.isFollowing)
      case .leaderTask, .unconfirmed: return try await body(call)
      }
    }
  }

  /// Sets the task's ``Call``, and begins again while the operation needs a leader with keys.
  private func beginning<Answer>(
    _ kind: Kind, _ call: Invocation, _ body: (_ forwardsForClient: Bool) async throws(FilesystemError) -> Answer
  ) async throws(FilesystemError) -> Answer {
    try await Retry.untilLeaderHasKeys { () async throws(FilesystemError) in
      // Operations on open files must begin in the order of their session, so they never wait for the leader.
      let staysHere: Bool =
        kind != .leaderTask && (kind == .change || !call.isInSession) && !self.sendsToLeader(call)
      let isBoundHere: Bool = kind == .changeOfOpenFile || kind == .partOfUpload
      return try await Call.operation(
        forwarding: staysHere ? .commitsAndWaitsForLeader : isBoundHere ? .commits : .never, client: call.client,
        sharesBudget: kind != .leaderTask
      ) { () async throws(FilesystemError) in try await body(staysHere) }
    }
  }

  /// Whether the caller must go to the leader for a change. An election can change the answer.
  func sendsToLeader(_ call: Invocation) -> Bool { call.requiresLeader && !self.core.role.followsKeylessLeader }

  // MARK: Streams

  /// Runs a stream that changes nothing. It can be of any length, so it runs each of its reads as an operation.
  func reading(_ call: Invocation, _ body: (Invocation) async throws -> Void) async throws {
    try self.confirmCaller(call)
    try await body(call)
  }

  /// Runs a streamed write. This node finishes it even if it does not lead: the client may be unable to resend it.
  ///
  /// - Parameter checksCallerFirst: false if `body` calls ``confirmWriter(_:)`` before it commits.
  func writing<Answer>(
    _ call: Invocation, checksCallerFirst: Bool = true, _ body: (Invocation) async throws -> Answer
  ) async throws -> Answer {
    try self.confirmCaller(call)
    var call: Invocation = call
    call.droppable = DroppableChange(call.abandonment, in: self.core)
    let forwarding: Call.Forwarding = self.sendsToLeader(call) ? .commits : .commitsAndWaitsForLeader
    return try await Call.stream(forwarding: forwarding, client: call.client) {
      if checksCallerFirst { try await self.confirmWriter(call) }
      return try await body(call)
    }
  }

  /// Runs one commit of a streamed write, with the reads before it.
  func step<Value>(_ body: () async throws(FilesystemError) -> Value) async throws(FilesystemError) -> Value {
    try await Call.step { () async throws(FilesystemError) in try await self.core.role.confirmingReads(body) }
  }

  // MARK: The caller

  /// Throws `permissionDenied` unless the caller is anonymous, or its credential is in the tree with the same key.
  func confirmCaller(_ call: Invocation) throws(FilesystemError) {
    if let credential = call.credential, !self.core.isConfirmed(credential) { throw .permissionDenied }
  }

  /// Confirms the caller of a change whose commit confirms a leader, which has applied all removals of credentials.
  func confirmWriter(_ call: Invocation) async throws(FilesystemError) {
    try await self.confirmCaller(call, afterCatchingUp: Call.current.forwardsCommits && self.core.role.isFollowing)
  }

  /// The leader checks only the credential of the member that forwards a commit. So that member must first apply all
  /// acknowledged commits, and then check the caller.
  private func confirmCaller(_ call: Invocation, afterCatchingUp: Bool) async throws(FilesystemError) {
    if afterCatchingUp, call.credential != nil { try await self.core.role.waitUntilCurrent() }
    try self.confirmCaller(call)
  }
}

/// The facts about a request that come from its connection, and never from its message.
struct Invocation: Sendable {
  let caller: CallerIdentity
  /// The credential that the caller has proved to hold; nil for an anonymous caller.
  var credential: VerifiedCredential?
  /// The address of the connection.
  var client: String?
  /// Whether the caller follows `NOT_LEADER`: see `LeaderOnlyHeader`. The clients of sessions always do.
  var requiresLeader: Bool = false
  var isInSession: Bool = false
  var abandonment: CallAbandonment?
  var deadline: ContinuousClock.Instant?
  /// Nil unless this is a change by path.
  var droppable: DroppableChange?
  /// Set when all reads of the session's message have begun. They wait for it, and then share their confirmation,
  /// which costs a message to each member. Nil outside such a message.
  var otherReadsBegun: Latch?
}

extension Invocation {
  init(_ context: ServerContext) {
    let credential: VerifiedCredential? = context.caller.credential
    self.init(
      caller: credential?.identity ?? .anonymous, credential: credential, client: context.remotePeer,
      requiresLeader: context.requiresLeader, abandonment: context.abandonment, deadline: context.deadline)
  }
}
