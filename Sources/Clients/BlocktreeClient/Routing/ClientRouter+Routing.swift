// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Routes
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// One attempt of an operation, at one cluster.
struct ClusterAttempt {
  let cluster: ClusterCaller
  /// The path to request at this cluster. Symbolic links may have changed it.
  let resolvedPath: TreePath
  /// Whether symbolic links have changed the path that the caller gave.
  let hasFollowedSymbolicLinks: Bool
  /// The time left for the operation; nil for no limit.
  let timeout: Duration?
  var clusterCallState: ClusterCallState

  /// The path as text.
  var path: String { self.resolvedPath.description }

  /// Makes a call to this cluster, with retries; see ``ClusterCaller/call(timeout:isRepeatable:isReplayable:_:)``.
  mutating func call<Result>(
    isRepeatable: () -> Bool = { true }, isReplayable: () -> Bool = { true },
    _ body: (NodeConnection, CallOptions) async throws -> Result
  ) async throws -> Result {
    try await self.cluster.call(
      timeout: self.timeout, &self.clusterCallState, isRepeatable: isRepeatable, isReplayable: isReplayable, body)
  }

  /// Makes a call that changes something. All its attempts get the same new operation id; nil for anonymous callers.
  mutating func callWithOperationID<Result>(
    asFirst first: FirstChange? = nil, isRepeatable: (Blocktree_V1_OperationId?) -> Bool = { $0 != nil },
    _ body: (Blocktree_V1_OperationId?, NodeConnection, CallOptions) async throws -> Result
  ) async throws -> Result {
    let (cluster, timeout) = (self.cluster, self.timeout)
    defer { first?.switchToLeader() }
    return try await cluster.withOperationID(timeout: timeout, &self.clusterCallState, asFirst: first) {
      id, state, wasRepeated in
      state.sendsEarly = first?.hasAskedForSession == true
      var attemptCount = 0
      defer { wasRepeated = attemptCount > 1 }
      let mayRepeat = isRepeatable(id)
      return try await cluster.call(timeout: timeout, &state, isRepeatable: { mayRepeat }) { connection, options in
        attemptCount += 1
        return try await body(id, first?.route(over: connection) ?? connection, options)
      }
    }
  }
}

/// A redirect to another cluster that a process sent as a regular answer, not as an error.
struct RedirectedAnswer: Error {
  let redirection: Redirection
}

/// A step on the way to the cluster that serves an operation.
enum RouteEvent {
  /// - `isKnown`: true for a cached route; false after a redirect.
  case asking(TreePath, isKnown: Bool)
  case redirected(Redirection, by: TreePath?)
  case unreachable(BlocktreeError)
  case answered(by: TreePath?)
}

extension ClientRouter {
  /// Performs an operation on a path at the cluster that serves it, and follows redirects.
  ///
  /// If nothing was done, the operation is retried: at another cluster after a redirect or a ``RouteCheck``, or if no
  /// process could be reached; once per cluster if the session of its id was lost; and a few times if later operations
  /// have overtaken it. At most 64 redirects are followed. Only this layer knows other clusters, and whether an earlier
  /// attempt may have been carried out. ``ClusterCaller`` finds the leader within a cluster, and handles broken
  /// connections to it.
  ///
  /// - Parameters:
  ///   - levels: see ``RouteSearch/init(_:levels:)``.
  ///   - timeout: for all attempts together; nil for no limit.
  ///   - isMutation: whether the operation changes something. Then at most one cluster carries it out.
  ///   - attempt: performs the operation at one cluster. Called again with another one if nothing was done.
  func performRouted<Result>(
    _ path: String, levels: Int = 0, timeout: Duration?, isMutation: Bool,
    _ attempt: (inout ClusterAttempt) async throws -> Result
  ) async throws -> Result {
    guard let parsed = try? TreePath(parsing: path) else { throw BlocktreeError.invalidPath("malformed", path: path) }
    var search = RouteSearch(parsed, levels: levels)
    return try await self.performRouted(&search, timeout: timeout, isMutation: isMutation, attempt)
  }

  /// Performs an operation, and reports the clusters that it was sent to.
  ///
  /// - Parameters:
  ///   - search: contains the way to the serving cluster afterwards.
  ///   - observe: called for each step.
  func performRouted<Result>(
    _ search: inout RouteSearch, _ kind: RoutedService = .files, timeout: Duration?, isMutation: Bool,
    observe: (RouteEvent) -> Void = { _ in }, _ attempt: (inout ClusterAttempt) async throws -> Result
  ) async throws -> Result {
    let deadline = timeout.map { AwakeInstant.now + $0 }
    if isMutation { search.confineSymbolicLinksToCluster() }
    var hasBootstrapped = false
    /// The directory whose processes were the last to lose a session.
    var forgetful: TreePath?
    var overtakenCount = 0
    while true {
      guard let (step, cluster) = self.next(search, kind) else { throw BlocktreeError.closed }
      let remaining = deadline.map { $0 - AwakeInstant.now }
      if let remaining, remaining <= .zero { throw BlocktreeError.deadlineExceeded }
      observe(.asking(step.directory, isKnown: !search.isRedirected))
      // If DNS can name other processes, do not wait for unreachable ones.
      let mayBootstrap = !hasBootstrapped && self.canFindRootByDNS(kind)
      var now = ClusterAttempt(
        cluster: cluster, resolvedPath: search.path, hasFollowedSymbolicLinks: search.path != search.original,
        timeout: remaining,
        clusterCallState: ClusterCallState(
          waitsForProcesses: step.waitsIfUnreachable && !mayBootstrap, isMutation: isMutation))
      if kind == .files { now.clusterCallState.privatePath = search.path }
      if !now.clusterCallState.waitsForProcesses, !search.isRedirected {
        now.clusterCallState.routeCheck = RouteCheck(self, kind, directory: step.directory, path: search.path)
      }
      do {
        let result = try await attempt(&now)
        self.correctAssumedDirectory()
        if !search.isRedirected { self.extendRouteIfExpired(step, kind) }
        observe(.answered(by: now.clusterCallState.lastAskedProcess))
        return result
      } catch let answer as RedirectedAnswer {
        self.correctAssumedDirectory()
        try search.redirected(answer.redirection, by: cluster.home)
        observe(.redirected(answer.redirection, by: now.clusterCallState.lastAskedProcess))
        self.learn(answer.redirection, in: now, kind)
      } catch let error as BlocktreeError {
        self.correctAssumedDirectory()
        if mayBootstrap, now.clusterCallState.isUnreachable, !(isMutation && now.clusterCallState.mayHaveTakenEffect) {
          observe(.unreachable(error))
          hasBootstrapped = true
          self.addRootRoute(kind)
          _ = search.failed(RouteSearch.ClusterToAsk(directory: step.directory, isPatient: false))
          continue
        }
        if now.clusterCallState.canRetryWithNewID {
          if error.reason == .operationTooOld, overtakenCount < Self.operationTooOldRetriesMax {
            overtakenCount += 1
            continue
          }
          if error.reason == .sessionUnknown, forgetful != step.directory {
            forgetful = step.directory
            continue
          }
        }
        try self.continueOrThrow(after: error, at: step, kind, now, &search, observe)
      }
    }
  }

  private func learn(_ redirection: Redirection, in attempt: ClusterAttempt, _ kind: RoutedService) {
    self.learn(redirection, by: attempt.cluster.home, kind)
    guard let node = attempt.clusterCallState.lastAskedProcess else { return }
    self.shared.trust.noteRedirect(to: redirection.directory, by: node)
  }

  /// How often an operation gets a new id because a thousand later operations were faster. That happens when a program
  /// makes many changes at the same time, and one of them has much more data than the others.
  private static var operationTooOldRetriesMax: Int { 3 }

  /// Returns if there is another cluster to try; otherwise throws the final error.
  private func continueOrThrow(
    after error: BlocktreeError, at step: RouteSearch.ClusterToAsk, _ kind: RoutedService, _ attempt: ClusterAttempt,
    _ search: inout RouteSearch, _ observe: (RouteEvent) -> Void
  ) throws(BlocktreeError) {
    let mayBeDone = attempt.clusterCallState.isMutation && attempt.clusterCallState.mayHaveTakenEffect
    // A redirect with a `rule` was already found to be invalid by a nested search.
    if error.metadata["rule"] == nil, let redirection = try Redirection(error) {
      // An earlier attempt without an answer may have made the change. Do not make it at another cluster, too.
      if mayBeDone { throw BlocktreeError.unknownOutcome(search.original) }
      try search.redirected(redirection, by: attempt.cluster.home)
      observe(.redirected(redirection, by: attempt.clusterCallState.lastAskedProcess))
      return self.learn(redirection, in: attempt, kind)
    }
    if attempt.clusterCallState.isUnreachable, !mayBeDone {
      observe(.unreachable(error))
      self.dropUnreachableRoute(step, kind)
      if search.failed(step) { return }
    }
    let named = search.path == search.original ? error : error.reportingPath(search.original, insteadOf: search.path)
    let failure = attempt.clusterCallState.isUnreachable ? named.unreachable(of: attempt.cluster.home) : named
    throw attempt.clusterCallState.finalError(failure)
  }

  /// Makes a call whose request the client cannot interpret, and follows redirects.
  ///
  /// - Parameter isReplayable: whether the call can be made again. Asked after each redirect.
  func callFollowingRedirects<Result>(
    while isReplayable: () -> Bool, _ body: (ClusterCaller) async throws -> Result
  ) async throws -> Result {
    var cluster = self.defaultCluster
    var hopCount = 0
    while true {
      do { return try await body(cluster) } catch let error as BlocktreeError {
        // If symbolic links have changed the path, the request itself would have to be changed.
        guard isReplayable(), hopCount < RedirectDirection.redirectCountMax, let redirection = try Redirection(error),
          redirection.resolvedPath == nil
        else { throw error }
        hopCount += 1
        cluster = self.cluster(after: redirection, by: cluster.home)
      }
    }
  }

  /// Connects to the process that makes changes at a path, before a call that cannot be retried.
  ///
  /// - Returns: the path to request, which symbolic links may have changed.
  func resolveAndConnectForWriting(_ path: String, timeout: Duration?) async throws -> String {
    guard let parsed = try? TreePath(parsing: path) else { throw BlocktreeError.invalidPath("malformed", path: path) }
    var search = RouteSearch(parsed, isConfined: true)
    do {
      _ = try await self.performRouted(&search, timeout: timeout, isMutation: false) { attempt in
        let path = attempt.path
        attempt.clusterCallState.sendsEarly = true
        func ask() async throws {
          _ = try await attempt.call { connection, options in
            try await connection.filesystem.statFilesystem(.with { $0.path = path }, options: options)
          }
        }
        // Any member answers this. If the leader does not host the filesystem service, the second call finds another
        // one.
        try await ask()
        if try await attempt.cluster.switchToLeaderIfNeeded() { try await ask() }
      }
    } catch let error as BlocktreeError where !error.isTransient && error.code != .deadlineExceeded {
      // Any definite answer, even a refusal, means that this is the right process.
      if error.reason == .redirected { throw error }
    }
    return search.path.description
  }
}

extension BlocktreeError {
  /// Adds the directory whose processes cannot be reached.
  fileprivate func unreachable(of directory: TreePath) -> BlocktreeError {
    var metadata = self.metadata
    metadata["directory"] = "\(directory)"
    return BlocktreeError(
      code: self.code, reason: self.reason, message: "no node of \(directory) can be reached: \(self.message)",
      metadata: metadata, retry: self.retry, retryDelay: self.retryDelay)
  }

  /// The operation may have been carried out by a cluster that no longer serves the path.
  fileprivate static func unknownOutcome(_ path: TreePath) -> BlocktreeError {
    BlocktreeError(
      code: .unavailable, reason: .sessionUnknown,
      message: "The path was handed to another cluster meanwhile; the result is unknown.",
      metadata: ["path": "\(path)"])
  }

  /// Replaces the path in the metadata by the one that the caller gave.
  fileprivate func reportingPath(_ original: TreePath, insteadOf path: TreePath) -> BlocktreeError {
    guard self.metadata["path"] == "\(path)" else { return self }
    var metadata = self.metadata
    metadata["path"] = "\(original)"
    return BlocktreeError(
      code: self.code, reason: self.reason, message: self.message, metadata: metadata, retry: self.retry,
      retryDelay: self.retryDelay)
  }
}
