// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Inodes
internal import Sectors
internal import Transport
internal import Trust

// Any member can perform a unary call. It forwards the commit to the leader, unless the caller prefers to call the
// leader itself: see `LeaderOnlyHeader`. In a session, only changes to open files are forwarded. Other changes need a
// session with the leader, which clients find by the refusals of other members. A storage-only
// leader serves no clients, so its followers forward everything.
extension FilesystemServiceHandler {
  /// Whether the caller must go to the leader for a change. Read this once for each call, because an election can
  /// change it.
  func sendsToLeader(_ context: ServerContext) -> Bool {
    context.requiresLeader && !self.filesystem.role.followsKeylessLeader
  }

  /// In a streamed write: whether the caller is sent to the leader if it can resend the stream.
  var isStreamForLeader: Bool { !WriteForwardingVolume.waitsForLeader }

  /// Performs a call that only reads, or that is about open files.
  func performCall<Asked, Answer>(
    _ request: Asked, _ context: ServerContext,
    _ body: (Asked, CallerIdentity) async throws(FilesystemError) -> Answer
  ) async throws(FilesystemError) -> Answer {
    let caller = try self.caller(context)
    return try await self.forwardingCommitsToLeader(context) { () async throws(FilesystemError) in
      try await self.filesystem.role.confirmingReads { () async throws(FilesystemError) in
        try await body(request, caller)
      }
    }
  }

  /// Performs a call that changes something.
  func performChangingCall<Asked, Answer>(
    _ request: Asked, _ context: ServerContext,
    _ body: (Asked, CallerIdentity, DroppableChange?) async throws(FilesystemError) -> Answer
  ) async throws(FilesystemError) -> Answer {
    _ = try self.caller(context)
    let droppable: DroppableChange? = self.droppableChange(context)
    return try await self.forwardingCommitsToLeader(context) { () async throws(FilesystemError) in
      try await CommitPacing.working(for: context.remotePeer) { () async throws(FilesystemError) in
        try await self.filesystem.role.confirmingReads { () async throws(FilesystemError) in
          try await body(request, self.recheckedCaller(context.caller), droppable)
        }
      }
    }
  }

  /// Call this once for each call, outside of its retries.
  func droppableChange(_ context: ServerContext) -> DroppableChange? {
    DroppableChange(context.abandonment, in: self.filesystem)
  }

  /// Makes a change whose retry succeeds even if its path no longer leads to the file.
  func applyOnce(
    _ request: OperationContext, at path: FileReference, type: FileType = .file,
    _ body: (OperationContext, FileReference) async throws(FilesystemError) -> FileInfo
  ) async throws(FilesystemError) -> FileInfo {
    do throws(FilesystemError) { return try await body(request, path) } catch {
      return try await RepeatedOperation(request, at: path, type: type, in: self.filesystem).answer(insteadOf: error)
    }
  }

  /// Makes a change whose retry needs the file, for example to start a task. It follows a file that has moved.
  func followingMovedFile<Answer>(
    _ request: OperationContext, at path: TreePath,
    _ body: (OperationContext, TreePath) async throws(FilesystemError) -> Answer
  ) async throws(FilesystemError) -> Answer {
    do throws(FilesystemError) { return try await body(request, path) } catch {
      guard error.dependsOnPath,
        case let file?? = try await self.filesystem.results.find(request.identifiedOperation, at: FileReference(path))
      else { throw error }
      let moved: ResolvedPath = try await self.filesystem.resolvedPath(
        of: FileReference(path, .init(file)), for: request.caller, follow: false)
      return try await body(request, moved.path)
    }
  }

  /// Performs a call that needs several commits, and reads the latest state between them.
  func performMultiCommitCall<Answer>(
    _ context: ServerContext, _ body: (CallerIdentity) async throws(FilesystemError) -> Answer
  ) async throws(FilesystemError) -> Answer {
    _ = try self.caller(context)
    return try await self.forwardingCommitsToLeader(context) { () async throws(FilesystemError) in
      try await body(self.recheckedCaller(context.caller))
    }
  }

  /// Performs a change of rights or keys. It needs several commits, all of them by this process.
  func performAccessChange<Answer>(
    _ context: ServerContext, _ body: (CallerIdentity) async throws(FilesystemError) -> Answer
  ) async throws(FilesystemError) -> Answer {
    try await self.filesystem.role.confirmingLeadershipOnce { () async throws(FilesystemError) in
      try await self.performMultiCommitCall(context, body)
    }
  }

  /// Performs a write that this process finishes even if it is not the leader: the client may be unable to resend it.
  func performStreamedWrite<Answer>(
    _ context: ServerContext, _ body: (CallerIdentity) async throws -> Answer
  ) async throws -> Answer {
    try await self.finishingHere(context) { try await body(self.callerRecheckedByFollower(context)) }
  }

  /// Runs a streamed write, which must check its caller itself.
  func finishingHere<Answer>(_ context: ServerContext, _ body: () async throws -> Answer) async throws -> Answer {
    try await WriteForwardingVolume.withLeaderForwarding(waitsForLeader: !self.sendsToLeader(context)) {
      () async throws in
      try await CommitPacing.working(for: context.remotePeer, body)
    }
  }

  /// The caller of a change whose commit confirms a leader, which has already applied all removals of credentials.
  func callerRecheckedByFollower(_ context: ServerContext) async throws(FilesystemError) -> CallerIdentity {
    self.filesystem.role.isFollowing ? try await self.recheckedCaller(context.caller) : try self.caller(context)
  }

  /// Opens a session for the caller. A session changes no file, so a follower checks the caller meanwhile.
  func openSession(for context: ServerContext) async throws -> [UInt8] {
    let owner: TreePath = try OperationContext(caller: self.caller(context)).writingPrincipal()
    func checkCaller() async throws(FilesystemError) {
      _ = try await self.forwardingCommitsToLeader(context) { () async throws(FilesystemError) in
        try await self.callerRecheckedByFollower(context)
      }
    }
    // The check waits for the end of an election.
    if self.filesystem.role.isInElection { try await checkCaller() }
    async let opening: [UInt8] = self.forwardingCommitsToLeader(context) { () async throws(FilesystemError) in
      try await self.filesystem.openSession(owner: owner)
    }
    try await checkCaller()
    let session: [UInt8] = try await opening
    _ = try self.caller(context)
    return session
  }

  /// Forwards commits to the leader, and waits for the end of an election, unless the caller follows `NOT_LEADER`. All
  /// retries of the call share one budget.
  func forwardingCommitsToLeader<Answer>(
    _ context: ServerContext, _ body: () async throws(FilesystemError) -> Answer
  ) async throws(FilesystemError) -> Answer {
    try await Retry.untilLeaderHasKeys { () async throws(FilesystemError) -> Answer in
      try await RetryBudget.begin { () async throws(FilesystemError) -> Answer in
        try await CallCommits.tracking { () async throws(FilesystemError) -> Answer in
          if self.sendsToLeader(context) { return try await body() }
          return try await WriteForwardingVolume.withLeaderForwarding(waitsForLeader: true, body)
        }
      }
    }
  }

  /// The caller of a change. A member that may forward the change first applies all acknowledged commits, because the
  /// caller's credential may have been removed. The leader checks only this member's credential.
  func recheckedCaller(_ caller: Caller) async throws(FilesystemError) -> CallerIdentity {
    if WriteForwardingVolume.forwardsToLeader, caller.credential != nil {
      try await self.filesystem.role.waitUntilCurrent()
    }
    return try self.confirm(caller)
  }
}
