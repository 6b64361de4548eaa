// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import GRPCCore
import Links
import SwiftProtobuf
import Testing
import Transport
import Trust

/// Attempts to make the calls for discovery, connections, messages and invitations, and the calls that every gRPC
/// server has.
enum Neighbours {
  // MARK: Finding

  static func find(_ scope: String) -> Attempt {
    {
      try await $0.ask(
        Blocktree_V1_FindRequest.with {
          $0.scope = scope
          $0.kind = .contained
        })
    }
  }

  static func credential(_ path: String) -> Attempt {
    { try await $0.ask(Blocktree_V1_ReadCredentialRequest.with { $0.path = path }) }
  }

  static let proof: Attempt = { try await $0.ask(Blocktree_V1_GetNodeProofRequest()) }
  static let routes: Attempt = { try await $0.ask(Blocktree_V1_ListRoutesRequest()) }

  // MARK: Connecting

  static let links: Attempt = { try await $0.ask(Blocktree_V1_ListLinksRequest()) }
  static let drainTunnels: Attempt = { try await $0.ask(Blocktree_V1_DrainTunnelsRequest()) }

  /// Asks the process of `/vault` to connect to the caller.
  static let connect: Attempt = { try await $0.ask(try Self.offer(of: $0.identity, $0)) }

  /// Asks it to connect to another principal, whose offer the caller has intercepted.
  static let connectAnother: Attempt = {
    try await $0.ask(try Self.offer(of: $0.domain.identities[.directoryOwner], $0))
  }

  /// Claims that another process has forwarded the offer.
  static let passOn: Attempt = { visit in
    var request = try Self.offer(of: visit.domain.identities[.directoryOwner], visit)
    request.hops = 1
    return try await visit.ask(request)
  }

  static func offer(of identity: Domain.Identity?, _ visit: Visit) throws -> Blocktree_V1_ConnectRequest {
    // A caller without an identity uses another principal's certificate.
    let somebody = try #require(identity ?? visit.domain.identities[.person])
    let offer = DialBackOffer(
      to: try visit.domain.path(of: .vault), token: LinkToken(), at: [],
      nowMilliseconds: UInt64(Date.now.timeIntervalSince1970 * 1_000))
    let signed = try SignedOffer(offer, chain: somebody.chain, key: somebody.key)
    return .with {
      $0.offer = Data(offer.bytes)
      $0.signature = Data(signed.signature.bytes)
      $0.certificates = signed.chain.certificates.map { Data($0) }
    }
  }

  // MARK: Programs

  /// Calls a service that no program hosts. The process checks the caller before it looks for the program.
  static let callProgram: Attempt = {
    try await $0.ask(
      Blocktree_V1_CallRequest.with {
        $0.scope = "/"
        $0.service = "bell"
      })
  }

  static let sendProgram: Attempt = {
    try await $0.ask(
      Blocktree_V1_SendRequest.with {
        $0.scope = "/"
        $0.service = "bell"
      })
  }

  static let forward: Attempt = {
    try await $0.ask(
      Blocktree_V1_ForwardRequest.with {
        $0.sender = "/ann"
        $0.message.scope = "/"
        $0.message.service = "bell"
      })
  }

  static let listHosts: Attempt = { try await $0.ask(Blocktree_V1_ListHostsRequest.with { $0.scope = "/" }) }

  static let messageSession: Attempt = { try await $0.ask(Blocktree_V1_RelayServiceSessionRequest()) }

  /// Registers to receive the messages for a service.
  static let attach: Attempt = {
    try await $0.ask(
      Blocktree_V1_AttachRequest.with { $0.registration.services = ["bell"] }, answerCount: 1, staysOpen: true)
  }

  /// Registers only to get an address.
  static let attachWithoutServices: Attempt = {
    try await $0.ask(Blocktree_V1_AttachRequest.with { $0.registration = .init() }, answerCount: 1, staysOpen: true)
  }

  static let expose: Attempt = {
    let request = Blocktree_V1_ExposeRequest.with { ($0.service, $0.token) = ("bell", Data(count: 32)) }
    return try await $0.ask(request, answerCount: 1, staysOpen: true)
  }

  static let checkExposed: Attempt = {
    try await $0.ask(Blocktree_V1_CheckExposedRequest.with { ($0.scope, $0.service) = ("/", "bell") })
  }

  static let watch: Attempt = { visit in
    let address = try await visit.domain.withConnection(to: .front, as: .directoryOwner) { connection in
      try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
        .openFile(.with { $0.path = "/shop/list" }).openFile
    }
    return try await visit.ask(Blocktree_V1_WatchActorsRequest.with { $0.actors = [address] })
  }

  // MARK: Invitations

  static let invite: Attempt = {
    try await $0.ask(Self.invitation(InvitationCode()), answerCount: 1, staysOpen: true)
  }

  static let joinUninvited: Attempt = { try await $0.ask(Self.joining(InvitationCode())) }

  /// Joins with the code of an invitation that the owner of the directory holds open, and answers with an empty reply.
  static let joinInvited: Attempt = { visit in
    let code = InvitationCode()
    return try await visit.domain.withConnection(to: visit.door, as: .directoryOwner) { connection in
      let (replies, reply) = AsyncStream.makeStream(of: Blocktree_V1_InviteRequest.self)
      defer { reply.finish() }
      reply.yield(Self.invitation(code))
      return try await Blocktree_V1_InvitationService.Client(wrapping: connection.client).invite { writer in
        for await reply in replies { try await writer.write(reply) }
      } onResponse: { response in
        let (openings, opening) = AsyncStream.makeStream(of: Void.self)
        return try await withThrowingTaskGroup(of: Void.self) { group in
          group.addTask {
            defer { opening.finish() }
            for try await message in response.messages {
              if case .call(let call)? = message.response { reply.yield(.with { $0.reply.call = call.call }) }
              opening.yield()
            }
          }
          _ = await openings.first { true }
          defer { group.cancelAll() }
          return try await visit.ask(Self.joining(code))
        }
      }
    }
  }

  private static func invitation(_ code: InvitationCode) -> Blocktree_V1_InviteRequest {
    .with {
      $0.invitation.id = Data(code.id)
      $0.invitation.lifetimeMs = 600_000
    }
  }

  private static func joining(_ code: InvitationCode) -> Blocktree_V1_JoinRequest {
    .with { $0.invitation = Data(code.id) }
  }

  // MARK: Every gRPC server

  static let checkHealth: Attempt = { try await $0.ask(Grpc_Health_V1_HealthCheckRequest()) }
  static let watchHealth: Attempt = { try await $0.ask(Grpc_Health_V1_HealthCheckRequest(), answerCount: 1) }
  static let reflect: Attempt = {
    try await $0.ask(Grpc_Reflection_V1_ServerReflectionRequest.with { $0.listServices = "*" })
  }
}
