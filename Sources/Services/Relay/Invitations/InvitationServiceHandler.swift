// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import FoundationEssentials
package import GRPCCore
internal import Support
internal import SwiftProtobuf
internal import Transport
package import Trust

/// The gRPC invitation service: connects an inviter with a person or process that has no credential yet. It passes on
/// their messages, and cannot forge them.
package struct InvitationServiceHandler: Blocktree_V1_InvitationService.SimpleServiceProtocol {
  private let invitationBroker = InvitationBroker()
  private let hub: MessageHub
  private let permissions: MessageRelayServiceHandler.MessagePermissions
  private let own: TreePath
  private let addresses: @Sendable () async -> [NetworkAddress]?

  /// - Parameters:
  ///   - hub: invitations end when the hub stops.
  ///   - own: the path of this process.
  ///   - addresses: the addresses at which other machines reach this process.
  package init(
    _ hub: MessageHub, _ permissions: MessageRelayServiceHandler.MessagePermissions, own: TreePath,
    addresses: @escaping @Sendable () async -> [NetworkAddress]?
  ) {
    self.hub = hub
    self.permissions = permissions
    self.own = own
    self.addresses = addresses
  }

  package func invite(
    request: RPCAsyncSequence<Blocktree_V1_InviteRequest, any Error>,
    response: RPCWriter<Blocktree_V1_InviteResponse>, context: ServerContext
  ) async throws {
    guard let caller = context.caller.credential, self.permissions.confirms(caller) else {
      throw MessageError.permissionDenied
    }
    let (openings, opening) = AsyncStream.makeStream(of: OpenedInvitation.self)
    try await withThrowingTaskGroup(of: Void.self) { group in
      // Ends when the caller closes its request stream.
      group.addTask {
        var invitation: InvitationBroker.Invitation?
        defer { invitation?.close() }
        for try await message in request {
          switch (message.request, invitation) {
          case (.invitation(let wanted)?, nil):
            let opened = try self.open(wanted, for: caller)
            invitation = opened.invitation
            opening.yield(opened)
          case (.reply(let reply)?, let invitation?):
            let answer = try InvitationMessage(reply.message, max: InvitationBroker.Limits.answerByteCountMax)
            invitation.answer(reply.call, answer)
          default: throw MessageError.invalid(field: "request")
          }
        }
      }
      group.addTask {
        for await opened in openings { try await self.forwardToInviter(opened, response) }
        // Reached only on cancellation: the expiry of an invitation throws.
      }
      group.addTask {
        await self.hub.waitUntilEnding()
        throw MessageError.stopped
      }
      defer { group.cancelAll() }
      try await group.next()
    }
  }

  private struct OpenedInvitation: Sendable {
    let invitation: InvitationBroker.Invitation
    let lifetime: Duration
  }

  private func open(_ wanted: Blocktree_V1_Invitation, for caller: VerifiedCredential) throws(MessageError)
    -> OpenedInvitation
  {
    guard wanted.id.count == InvitationCode.idByteCount else { throw .invalid(field: "id") }
    let lifetime = Duration.milliseconds(Int64(wanted.lifetimeMs))
    guard lifetime > .zero, lifetime <= InvitationBroker.Limits.lifetimeMax else {
      throw .invalid(field: "lifetime_ms")
    }
    let mayUseReserve = self.permissions.mayUseReserve(caller)
    return OpenedInvitation(
      invitation: try self.invitationBroker.open(Array(wanted.id), for: caller.path, mayUseReserve: mayUseReserve),
      lifetime: lifetime)
  }

  /// Passes messages to the inviter until the invitation expires.
  private func forwardToInviter(_ opened: OpenedInvitation, _ response: RPCWriter<Blocktree_V1_InviteResponse>)
    async throws
  {
    defer { opened.invitation.close() }
    let addresses = await self.addresses() ?? []
    try await response.write(
      .with {
        $0.opened.process = self.own.description
        $0.opened.addresses = addresses.prefix(NetworkAddress.countMax).map(\.description)
      })
    try await withTimeout(opened.lifetime, throwing: MessageError.expired) {
      for await question in opened.invitation.questions {
        try await response.write(
          .with {
            $0.call.call = question.call
            $0.call.message = question.message.message
          })
      }
    }
  }

  package func join(
    request: Blocktree_V1_JoinRequest, context: ServerContext
  ) async throws -> Blocktree_V1_JoinResponse {
    let question = try InvitationMessage(request.message, max: InvitationBroker.Limits.questionByteCountMax)
    // Keeps one byte too many, so that an id that is too long matches no invitation.
    let answer = try await self.invitationBroker.ask(
      Array(request.invitation.prefix(InvitationCode.idByteCount + 1)), question)
    return .with { $0.message = answer.message }
  }
}

extension InvitationMessage {
  fileprivate init(_ message: Blocktree_V1_InvitationMessage, max byteCountMax: Int) throws(MessageError) {
    guard message.content.count <= byteCountMax else {
      throw .tooLarge(field: "content", limit: byteCountMax, found: message.content.count)
    }
    guard message.proof.count <= InvitationCode.proofByteCount else { throw .invalid(field: "proof") }
    self.init(content: Array(message.content), proof: Array(message.proof))
  }

  fileprivate var message: Blocktree_V1_InvitationMessage {
    .with {
      $0.content = Data(self.content)
      $0.proof = Data(self.proof)
    }
  }
}
