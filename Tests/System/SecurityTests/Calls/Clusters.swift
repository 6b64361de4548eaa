// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import Node
import SwiftProtobuf
import Testing
import Transport
import Trust

/// Attempts to make the calls between members of a cluster, and the calls of its operators.
enum Clusters {
  private static func status(_ visit: Visit) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    try await visit.domain.withConnection(to: visit.door, as: .rootOwner) { connection in
      try await Blocktree_V1_ClusterService.Client(wrapping: connection.client).getStatus(.init())
    }
  }

  // MARK: Members

  /// Sends a consensus message from a caller that claims to be a member.
  static let deliver: Attempt = { visit in
    let status = try await Self.status(visit)
    return try await visit.ask(
      Blocktree_V1_DeliverRequest.with {
        $0.header.generation = status.generation
        $0.header.sender = .random(in: 1 ... .max)
        $0.header.receiver = status.member
        $0.header.incarnation = status.incarnation
        $0.messages = [
          .with {
            $0.incarnation = status.incarnation
            $0.term = status.term
            $0.readRequest.nonce = 1
          }
        ]
      })
  }

  static let introduce: Attempt = { visit in
    let status = try await Self.status(visit)
    return try await visit.ask(
      Blocktree_V1_IntroduceRequest.with {
        $0.caller.generation = status.generation
        $0.caller.incarnation = status.incarnation
      })
  }

  static let release: Attempt = { visit in
    let status = try await Self.status(visit)
    return try await visit.ask(Blocktree_V1_ReleaseRequest.with { $0.generation = status.generation })
  }

  /// Sends another store to replace the process's own.
  static let install: Attempt = { visit in
    let status = try await Self.status(visit)
    return try await visit.ask(
      Blocktree_V1_InstallRequest.with {
        $0.header.generation = status.generation
        $0.header.sender = .random(in: 1 ... .max)
        $0.header.receiver = status.member
        $0.header.sectorSize = 4_096
        $0.header.index = status.commitIndex + 1_000
        $0.header.term = status.term + 1
        $0.header.incarnation = status.incarnation
      }
    ).changing { try await Self.status(visit).member != status.member }
  }

  static let fetchBlocks: Attempt = { visit in
    let status = try await Self.status(visit)
    let file = try await visit.domain.fileID(of: "/safe/letter")
    return try await visit.ask(
      Blocktree_V1_FetchBlocksRequest.with {
        $0.generation = status.generation
        $0.blocks = [.with { $0.inode = file.inode }]
      })
  }

  // MARK: Operators

  static let getStatus: Attempt = { try await $0.ask(Blocktree_V1_ClusterServiceGetStatusRequest()) }
  static let listSites: Attempt = {
    try await $0.ask(Blocktree_V1_ClusterServiceGetStatusRequest.with { $0.listsSites = true })
  }
  static let listNodes: Attempt = {
    try await $0.ask(Blocktree_V1_ClusterServiceGetStatusRequest.with { $0.listsNodes = true })
  }
  static let addStatements: Attempt = { try await $0.ask(Blocktree_V1_AddStatementsRequest()) }
  static let transferLeadership: Attempt = { try await $0.ask(Blocktree_V1_TransferLeadershipRequest()) }
  static let removeMember: Attempt = {
    try await $0.ask(Blocktree_V1_RemoveMemberRequest.with { $0.process = "/vault/stranger" })
  }
  /// Removes a limit that does not exist.
  static let setQuota: Attempt = { try await $0.ask(Blocktree_V1_SetQuotaRequest.with { $0.owner = "/limited" }) }
  static let listQuotas: Attempt = { try await $0.ask(Blocktree_V1_ListQuotasRequest()) }
  static let scrub: Attempt = { try await $0.ask(Blocktree_V1_ScrubRequest()) }
  static let backup: Attempt = { try await $0.ask(Blocktree_V1_BackupRequest()) }
  /// Ends with the first offer: a caller who gets one would get the rest, too.
  static let backupPieces: Attempt = { try await $0.ask(Blocktree_V1_BackupPiecesRequest()) }

  /// Sends a warrant that is valid except for its signer.
  static let recoverForged: Attempt = { try await Self.recover($0, signedBy: SigningKey()) }

  static let recover: Attempt = { visit in
    let directory = visit.domain.cluster.directory(0)
    return try await Self.recover(visit, signedBy: try KeyFile.load(from: directory.rootKey).signing)
  }

  private static func recover(_ visit: Visit, signedBy key: SigningKey) async throws -> Outcome {
    let status = try await Self.status(visit)
    let root = try visit.domain.cluster.profile.root
    // A warrant can only be made with the key of its own root, so the forged one is made for another domain.
    let own = key.verifyingKey == root.verifyingKey ? root : try CertificateAuthority(newRoot: key, at: .now).root
    let warrant = try RecoveryWarrant(
      signedBy: key, root: own, generation: status.generation, incarnation: status.incarnation + 1,
      process: TreePath(parsing: status.process), member: status.member,
      issuedAtMilliseconds: UInt64(Date.now.timeIntervalSince1970 * 1_000))
    return try await visit.ask(Blocktree_V1_RecoverRequest.with { $0.warrant = Data(warrant.bytes) })
      .changing { try await Self.status(visit).incarnation != status.incarnation }
  }
}
