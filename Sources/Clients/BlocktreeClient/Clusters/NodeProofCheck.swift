// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import GRPCCore
internal import GRPCProtobuf
private import Support
internal import SwiftProtobuf
package import Transport
package import Trust

/// Holds back each call of a connection until the node has proved its right to it. Must be the first interceptor.
///
/// It sees no messages, so the caller must compare a call's paths with the node's directory, and must use
/// ``KnownTrust/require(_:at:)`` for `Find`.
package final class NodeProofCheck: ConnectionInterceptor {
  /// One call of `GetNodeProof`, for which many calls can wait.
  private final class Fetch: Sendable {
    let end: Latch = Latch()
    let failure: Mutex<RPCError?> = Mutex(nil)
  }

  private struct Acceptance: Sendable {
    let version: Int
    let isPrivate: Bool
    let expiry: ContinuousClock.Instant
  }

  private struct State: Sendable {
    weak var connection: NodeConnection?
    var acceptance: Acceptance?
    var isWatched: Bool = false
    var isUsedPrivately: Bool = false
    var fetch: Fetch?
    var lastFetchEnd: ContinuousClock.Instant?
  }

  /// How often a refused node is asked whether it has a new credential.
  private static let refetchPause: Duration = .seconds(5)
  private static let fetchTimeout: Duration = .seconds(10)
  /// After this time, a call looks again whether the news is recent enough.
  private static let acceptanceLifetime: Duration = .seconds(5)

  let peer: VerifiedCredential
  private let trust: KnownTrust
  private let news: NewsCheck?
  private let directory: TreePath
  private let state: Mutex<State> = Mutex(State())

  package convenience init(trust: KnownTrust, peer: VerifiedCredential) {
    self.init(trust: trust, peer: peer, news: nil)
  }

  /// - Parameter news: asks the other nodes of the peer's cluster.
  init(trust: KnownTrust, peer: VerifiedCredential, news: NewsCheck?) {
    self.trust = trust
    self.peer = peer
    self.news = news
    self.directory = peer.directory
  }

  package func attach(to connection: NodeConnection) { self.state.withLock { $0.connection = connection } }

  var connection: NodeConnection? { self.state.withLock { $0.connection } }

  package func intercept<Input: Sendable, Output: Sendable>(
    request: StreamingClientRequest<Input>, context: ClientContext,
    next: @concurrent (StreamingClientRequest<Input>, ClientContext) async throws -> StreamingClientResponse<Output>
  ) async throws -> StreamingClientResponse<Output> {
    let privacy: CallPrivacy = CallPrivacy(
      service: context.descriptor.service.fullyQualifiedService, method: context.descriptor.method, paths: [],
      atNodeIn: self.directory)
    do { try await self.require(privacy) } catch let error as RPCError { return StreamingClientResponse(error: error) }
    return try await next(request, context)
  }

  // MARK: Deciding

  /// Whether such calls were accepted a moment ago, and nothing was learned since.
  func hasAccepted(privateCalls isPrivate: Bool) -> Bool {
    guard let last = self.state.withLock({ $0.acceptance }) else { return false }
    return (last.isPrivate || !isPrivate) && last.version == self.trust.version && .now < last.expiry
  }

  /// - Throws: `RPCError`; `CancellationError`.
  func require(_ privacy: CallPrivacy) async throws {
    var isPrivate: Bool = false
    switch privacy {
    case .unrestricted: return
    case .operational: break
    case .confidential(let paths):
      guard paths.allSatisfy({ self.directory.isSameOrAncestor(of: $0) }) else { throw self.refusal(.foreign) }
      isPrivate = true
    }
    if self.hasAccepted(privateCalls: isPrivate) { return }
    if isPrivate, let connection = self.connection { self.news?.beginIfDue(for: self.directory, beside: connection) }
    // A refusal from saved facts is not final: the node may have a new credential.
    let known: NodeTrust.Verdict = self.verdict(for: privacy)
    if known == .unproven || (known != .accepted && self.isRefetchDue) { try await self.fetchProof() }
    if isPrivate, self.verdict(for: privacy) == .accepted {
      try await self.news?.waitForAnswers(beforeCalling: self.peer.path)
      // Register before the last verdict, so that no later statement is missed.
      if !self.state.withLock({ exchange(&$0.isWatched, with: true) }) { self.trust.watch(self) }
    }
    try self.accept(privacy, isPrivate: isPrivate)
  }

  private func accept(_ privacy: CallPrivacy, isPrivate: Bool) throws {
    while true {
      let version: Int = self.trust.version
      let verdict: NodeTrust.Verdict = self.verdict(for: privacy)
      guard verdict == .accepted else { throw self.refusal(verdict) }
      let acceptance: Acceptance = Acceptance(
        version: version, isPrivate: isPrivate, expiry: .now + Self.acceptanceLifetime)
      self.state.withLock { state in
        state.acceptance = acceptance
        if isPrivate { state.isUsedPrivately = true }
      }
      if version == self.trust.version { return }
    }
  }

  private func verdict(for privacy: CallPrivacy) -> NodeTrust.Verdict {
    self.trust.current.verdict(for: privacy, at: self.peer.path, keyID: self.peer.keyID)
  }

  /// Ends the running calls to a node that has become void.
  func closeIfUsedPrivately() { self.state.withLock { $0.isUsedPrivately ? $0.connection : nil }?.close() }

  // MARK: The proof

  private var isRefetchDue: Bool {
    self.state.withLock { $0.lastFetchEnd }.map { $0 + Self.refetchPause <= .now } ?? true
  }

  /// Asks the node for its proof, or waits for the request that is running.
  func fetchProof() async throws {
    let new: Fetch = Fetch()
    let (fetch, connection): (Fetch, NodeConnection?) = self.state.withLock { state in
      let fetch: Fetch = state.fetch ?? new
      state.fetch = fetch
      return (fetch, state.connection)
    }
    if fetch === new {
      // Detached, because the other calls must not depend on the first one's deadline or cancellation.
      Task.detached {
        let failure: RPCError? = await self.askForProof(over: connection)
        fetch.failure.withLock { $0 = failure }
        self.state.withLock { state in
          state.fetch = nil
          if failure == nil { state.lastFetchEnd = .now }
        }
        fetch.end.set()
      }
    }
    await fetch.end.wait()
    try Task.checkCancellation()
    if let failure = fetch.failure.withLock({ $0 }) { throw failure }
  }

  /// Returns the error for the calls that wait; nil if the proof is valid.
  private func askForProof(over connection: NodeConnection?) async -> RPCError? {
    guard let connection else { return Self.notBegun("The connection has closed.") }
    var options: CallOptions = .defaults
    options.timeout = await connection.patience(Self.fetchTimeout)
    do {
      let proof: Blocktree_V1_GetNodeProofResponse = try await connection.withStallTimeout(options) {
        try await connection.discovery.getNodeProof(Blocktree_V1_GetNodeProofRequest(), options: $0)
      }
      await self.trust.giveUpDeletedWarrants(before: proof)
      return self.trust.learn(proof, from: self.peer) ? nil : self.refusal(.unproven)
    } catch {
      guard let status = error as? RPCError else { return Self.notBegun("The connection has closed.") }
      // An unproven node must not answer the waiting call by way of this error, such as with NOT_FOUND or a redirect.
      let failure: BlocktreeError = BlocktreeError(status)
      if failure.reason == .credentialRefused { return status }
      if failure.isTransient, failure.hadNoEffect, failure.reason != .notLeader { return status }
      let mayPass: Bool = [.unavailable, .deadlineExceeded, .cancelled, .resourceExhausted].contains(failure.code)
      return mayPass ? Self.notBegun("\(self.peer.path) does not answer: \(failure.message)") : self.refusal(.unproven)
    }
  }

  // MARK: Errors

  private static func notBegun(_ message: String) -> RPCError {
    RPCError(GoogleRPCStatus(.unavailable, message, reason: BlocktreeError.Reason.callNotBegun.rawValue, [:]))
  }

  private func refusal(_ verdict: NodeTrust.Verdict) -> RPCError {
    let problem: String =
      switch verdict {
      case .accepted, .unproven: "has shown no valid credential"
      case .revoked: "was removed or replaced, and its key is revoked"
      case .retired: "was certified only by an owner's profile that has been replaced"
      case .outdated: "has the data from before a recovery or restore"
      case .keyless: "only stores data, and lacks the service 'filesystem'; use a node with keys, or add a gateway"
      case .foreign: "serves another directory"
      }
    return RPCError(
      GoogleRPCStatus(
        .unavailable, "\(self.peer.path) \(problem)", reason: BlocktreeError.Reason.nodeRefused.rawValue,
        ["process": "\(self.peer.path)", "cause": verdict.rawValue]))
  }
}

extension BlocktreeError.Reason {
  /// The client has not sent the call, because the node has not proved its right to it. Metadata: `process`; and
  /// `cause`, which is `unproven`, `revoked`, `retired`, `outdated`, `keyless` or `foreign`. The client asks other
  /// nodes itself, and throws this only if there are none.
  public static let nodeRefused: BlocktreeError.Reason = BlocktreeError.Reason(rawValue: "NODE_REFUSED")
}
