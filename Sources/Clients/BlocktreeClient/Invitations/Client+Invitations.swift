// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import Support
internal import SwiftProtobuf
internal import Transport
package import Trust

/// The purpose of an invitation, and how long it is valid.
package struct InvitationTerms: Sendable {
  package var kind: CredentialKind
  /// The path of the new credential.
  package var path: String
  /// How long the invitation is valid.
  package var lifetime: Duration
  /// How long the credential is valid; nil for as long as the authority.
  package var credentialLifetime: Duration?
  /// Whether to replace an existing credential, or use the path of a removed principal.
  package var replaces: Bool
  /// Set if a device is invited.
  package var device: DeviceClaim?
  /// False if the user has named the address for the code, which belongs to the usual process.
  package var choosesMeetingPoint: Bool = true

  package init(
    _ kind: CredentialKind, at path: String, lifetime: Duration, credentialLifetime: Duration? = nil,
    replaces: Bool = false
  ) {
    self.kind = kind
    self.path = path
    self.lifetime = lifetime
    self.credentialLifetime = credentialLifetime
    self.replaces = replaces
  }
}

/// An invitation that waits for the other side.
package struct OpenInvitation: Sendable {
  package let code: InvitationCode
  /// The process through which both sides communicate.
  package let meetingPoint: String
  /// The addresses of the meeting point; those that work only on its own machine come last.
  package let meetingPointAddresses: [NetworkAddress]
}

extension Client {
  /// Extra time after the invitation has expired, in which the other side can store its credential.
  private static var confirmationGracePeriod: Duration { .seconds(60) }

  /// Invites a person or process: waits at a process for a caller that has the code, and issues a credential to the
  /// first one, as ``issueCredential(_:at:request:lifetime:replaces:refusesFormerPath:)`` does. The authority's key
  /// stays on this machine. Returns when the other side has stored the credential. Cancelling the task withdraws the
  /// invitation.
  ///
  /// - Parameter opened: called once, when the code can be used.
  /// - Returns: the issued credential.
  /// - Throws: `InvitationError`, and the errors of issuing a credential.
  package func invite(
    _ terms: InvitationTerms, opened: @escaping @Sendable (OpenInvitation) throws -> Void
  ) async throws -> JoinPackage {
    // Check this now, before the other side waits at another machine.
    let path = try await self.issuablePath(for: terms)
    if terms.choosesMeetingPoint { await self.preferPublicMember() }
    let invitation = HostedInvitation(self, terms, path, opened)
    return try await race {
      try await invitation.run(within: terms.lifetime + Self.confirmationGracePeriod)
    } against: {
      await invitation.waitUntilOpen()
      try await Task.sleep(for: terms.lifetime)
      if invitation.hasCredentialRequest { try await Task.sleep(for: Self.confirmationGracePeriod) }
      throw invitation.wasCredentialIssued ? InvitationError.unconfirmed(path) : InvitationError.expired
    }
  }

  /// Sends the next calls to a member with a public address, if one can be dialled and the user has chosen none.
  /// A machine without a credential cannot use a relay.
  private func preferPublicMember() async {
    guard !self.profile.hasExplicitAddresses else { return }
    let cluster: ClusterCaller = self.core.defaultCluster
    let paths: [TreePath?] = cluster.endpoints.filter { !$0.address.isPrivate }.map(\.path)
    let places: [Profile.StartingPoint] = cluster.endpoints.filter { paths.contains($0.path) }
    let reached: (endpoint: Profile.StartingPoint, connection: NodeConnection)? = try? await withTimeout(.seconds(3)) {
      try await DialRace.connect(toAnyOf: places, in: cluster.shared.pool)
    }
    if let reached, reached.connection.kind == .dialled { cluster.processes.prefer(reached.endpoint) }
  }

  /// Returns the path if a credential can be issued for it.
  private func issuablePath(for terms: InvitationTerms) async throws -> String {
    let path = try self.treePath(terms.path)
    if !terms.replaces, try await self.exists(path) {
      throw BlocktreeError(
        code: .alreadyExists, reason: .alreadyExists, message: "The name is taken.", metadata: ["path": path])
    }
    try self.requireIssuable(terms.kind, at: path, lifetime: terms.credentialLifetime)
    if let directory = (try? TreePath(parsing: path))?.parent, !directory.isRoot {
      _ = try await self.stat("\(directory)")
    }
    // Only operators get this answer. The node checks the path again when the other side joins.
    if case .user = terms.kind, terms.device == nil, !terms.replaces,
      (try? await self.credentialAnswer(at: path))?.hasFormerUser_p == true
    {
      throw BlocktreeError(
        code: .failedPrecondition, reason: .formerPrincipal, message: "This path belonged to a removed user.",
        metadata: ["path": path])
    }
    return path
  }
}

/// One invitation from start to end.
private final class HostedInvitation: Sendable {
  private struct State {
    var host: InvitationHost?
    var package: JoinPackage?
    /// The reason why no credential was issued.
    var failure: (any Error)?
    var isDone = false
  }

  /// After these errors, an open invitation counts as interrupted, and its code is useless: the process may have
  /// stopped, or the connection may have failed.
  private static let fatalConnectionCodes: Set<BlocktreeError.Code> = [.unavailable, .aborted, .cancelled]

  private let client: Client
  private let terms: InvitationTerms
  private let path: String
  private let opened: @Sendable (OpenInvitation) throws -> Void
  private let code = InvitationCode()
  private let state = Mutex(State())
  private let (openings, opening) = AsyncStream.makeStream(of: Void.self)

  init(
    _ client: Client, _ terms: InvitationTerms, _ path: String,
    _ opened: @escaping @Sendable (OpenInvitation) throws -> Void
  ) {
    self.client = client
    self.terms = terms
    self.path = path
    self.opened = opened
  }

  /// Waits until the code can be used. The lifetime of the invitation starts then.
  func waitUntilOpen() async { _ = await self.openings.first { true } }

  var hasCredentialRequest: Bool { self.state.withLock { $0.host?.hasCredentialRequest ?? false } }
  var wasCredentialIssued: Bool { self.state.withLock { $0.package != nil } }

  func run(within limit: Duration) async throws -> JoinPackage {
    let (requests, outgoing) = AsyncStream.makeStream(of: Blocktree_V1_InviteRequest.self)
    let source = OutgoingRequests(requests)
    outgoing.yield(
      .with {
        $0.invitation.id = Data(self.code.id)
        // Processes accept at most one day.
        $0.invitation.lifetimeMs = UInt32(clamping: min(limit.components.seconds, 86_400) * 1_000)
      })
    let call: ByteCall = ByteCall(
      timeout: nil, next: { try await source.next()?.serializedBytes() },
      answered: { bytes in
        let response: Blocktree_V1_InviteResponse = try Blocktree_V1_InviteResponse(serializedBytes: bytes)
        switch response.response {
        case .opened(let place): try self.handleOpened(place)
        case .call(let call):
          let answer = try await self.answer(call.message)
          outgoing.yield(
            .with {
              $0.reply.call = call.call
              $0.reply.message = answer
            })
          // Messages that were already sent still reach the process before the stream ends.
          if self.state.withLock({ $0.isDone || $0.failure != nil }) { outgoing.finish() }
        case nil: throw BlocktreeError.malformedAnswer("response")
        }
      })
    do {
      try await RoutedAPI(self.client).call(Blocktree_V1_InvitationService.Method.Invite.descriptor, call)
    } catch let error as BlocktreeError where error.isUnknownCall {
      throw InvitationError.noMeetingPoint
    } catch {
      // The other side has confirmed that it stored everything, so it has joined, even if it did not get the answer.
      if let package = self.state.withLock({ $0.isDone ? $0.package : nil }) { return package }
      if self.wasCredentialIssued, !(error is CancellationError) { throw InvitationError.unconfirmed(self.path) }
      let wasOpen = self.state.withLock { $0.host != nil }
      if wasOpen, let error = error as? BlocktreeError, Self.fatalConnectionCodes.contains(error.code) {
        throw InvitationError.interrupted
      }
      throw error
    }
    return try self.state.withLock { state in
      if let failure = state.failure { throw failure }
      guard let package = state.package, state.isDone else { throw InvitationError.expired }
      return package
    }
  }

  private func handleOpened(_ place: Blocktree_V1_InvitationOpened) throws {
    guard self.state.withLock({ $0.host == nil }) else { throw BlocktreeError.malformedAnswer("opened") }
    let isProcess = if case .process = self.terms.kind { true } else { false }
    let host = InvitationHost(
      self.code, root: self.client.profile.root, path: self.path, isProcess: isProcess, meetingPoint: place.process)
    self.state.withLock { $0.host = host }
    let addresses = place.addresses.prefix(NetworkAddress.countMax).compactMap { try? NetworkAddress(parsing: $0) }
    let others = addresses.filter { !$0.isLoopback }
    try self.opened(
      OpenInvitation(
        code: self.code, meetingPoint: place.process, meetingPointAddresses: others + addresses.filter(\.isLoopback)))
    self.opening.yield()
  }

  private func answer(
    _ message: Blocktree_V1_InvitationMessage
  ) async throws -> Blocktree_V1_InvitationMessage {
    let said = InvitationMessage(content: Array(message.content), proof: Array(message.proof))
    switch self.state.withLock({ $0.host?.received(said) }) {
    case .answer(let answer)?: return answer.message
    case .issue(let request)?: return try await self.issue(request).message
    case .finish(let answer)?:
      self.state.withLock { $0.isDone = true }
      return answer.message
    case .withdraw?: throw InvitationError.attacked
    case nil: throw BlocktreeError.malformedAnswer("call")
    }
  }

  /// Issues the credential. If that fails, informs both sides.
  private func issue(_ request: String) async throws -> InvitationMessage {
    do {
      let package = try await self.client.issueCredential(
        self.terms.kind, at: self.path, request: request, lifetime: self.terms.credentialLifetime,
        replaces: self.terms.replaces, refusesFormerPath: !self.terms.replaces, device: self.terms.device)
      return try self.state.withLock { state in
        state.package = package
        return try state.host?.issued(package) ?? .empty
      }
    } catch {
      let why = try BlocktreeError(thrown: error).message
      return self.state.withLock { state in
        state.failure = error
        return state.host?.refused(why) ?? .empty
      }
    }
  }
}

/// Returns the messages to send, one at a time.
private actor OutgoingRequests {
  private var iterator: AsyncStream<Blocktree_V1_InviteRequest>.Iterator

  init(_ requests: AsyncStream<Blocktree_V1_InviteRequest>) { self.iterator = requests.makeAsyncIterator() }

  func next() async -> Blocktree_V1_InviteRequest? {
    var iterator = self.iterator
    defer { self.iterator = iterator }
    return await iterator.next(isolation: #isolation)
  }
}

extension NetworkAddress {
  /// Whether other machines cannot use this address.
  package var isLoopback: Bool { self.host == "localhost" || self.host == "::1" || self.host.hasPrefix("127.") }
}

extension InvitationMessage {
  fileprivate var message: Blocktree_V1_InvitationMessage {
    .with {
      $0.content = Data(self.content)
      $0.proof = Data(self.proof)
    }
  }
}
