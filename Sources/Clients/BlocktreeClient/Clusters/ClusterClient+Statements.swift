// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
package import Trust

/// A former key of a node that no revocation covers.
package struct UnrevokedKey: Hashable, Sendable {
  package let path: TreePath
  package let keyID: Digest32
  package let serial: UInt64
  package let removed: Timestamp
}

extension ClusterClient {
  /// Signs statements for the present incarnation of this cluster, and stores them there.
  ///
  /// - Parameter contents: gets the statements and warrants that the cluster knows.
  func addStatements(
    signedBy authority: CertificateAuthority, _ contents: (NodeTrust) -> [TrustStatement.Content]
  ) async throws -> [TrustStatement] {
    let proof: Blocktree_V1_GetNodeProofResponse = try await self.cluster.call(timeout: self.timeout) {
      connection, options in
      try await connection.discovery.getNodeProof(.init(), options: options)
    }
    // A node without a store, or a gateway, names no generation.
    let generation: UInt64 = proof.generation != 0 ? proof.generation : try await self.status().generation
    var known: NodeTrust = self.core.shared.trust.current
    known.learn(NodeTrust.News(proof.news))
    var statements: [TrustStatement] = []
    for content in contents(known) {
      do throws(TrustError) {
        statements.append(try TrustStatement(content, in: known.incarnation(of: generation), signedBy: authority))
      } catch {
        throw BlocktreeError(error, "The authority for \(authority.path) cannot sign the statement")
      }
    }
    let request: Blocktree_V1_AddStatementsRequest = .with { $0.statements = statements.map { Data($0.bytes) } }
    _ = try await self.cluster.call(timeout: self.timeout) { connection, options in
      try await connection.cluster.addStatements(request, options: options)
    }
    return statements
  }

  /// The first 256 keys that need a revocation. Empty unless the caller is an owner.
  package func unrevokedKeys() async throws -> [UnrevokedKey] {
    var status: Blocktree_V1_ClusterServiceGetStatusResponse? = try await self.leaderStatus()
    if status == nil { status = try await self.status() }
    var keys: [UnrevokedKey] = []
    for key in status?.unrevokedKeys ?? [] {
      guard let path = try? TreePath(parsing: key.path), self.home.isAncestor(of: path),
        let keyID = Digest32(bytes: key.keyID)
      else { throw BlocktreeError.malformedAnswer("unrevoked_keys") }
      keys.append(
        UnrevokedKey(path: path, keyID: keyID, serial: key.serial, removed: Timestamp(nanoseconds: key.removedNs)))
    }
    return keys
  }

  /// Revokes former keys with the profile's authority.
  package func revoke(_ keys: [UnrevokedKey]) async throws {
    let statements: [TrustStatement] = try await self.addStatements(signedBy: try self.client.issuer()) { _ in
      keys.map { TrustStatement.Content.revocation(TrustStatement.Revocation(path: $0.path, serial: $0.serial)) }
    }
    await self.client.adopt(statements)
  }

  /// The nodes whose credentials this cluster stores. Needs a quorum.
  func storedNodes() async throws -> [AuthorityReset.Node] {
    let request: Blocktree_V1_ClusterServiceGetStatusRequest = .with { $0.listsNodes = true }
    let status: Blocktree_V1_ClusterServiceGetStatusResponse = try await self.cluster.call(timeout: self.timeout) {
      connection, options in
      try await connection.cluster.getStatus(request, options: options)
    }
    var nodes: [AuthorityReset.Node] = []
    for node in status.nodeKeys {
      guard let path = try? TreePath(parsing: node.path), let keyID = Digest32(bytes: node.keyID),
        let services = try? node.services.map({ try Service($0) }), services.count <= Service.countMax
      else { throw BlocktreeError.malformedAnswer("node_keys") }
      // A site has no say about its own nodes, or those outside.
      guard self.home.isRoot || self.home.isAncestor(of: path.parent ?? .root) else { continue }
      nodes.append(AuthorityReset.Node(path: path, keyID: keyID, services: services, end: node.expiresMs))
    }
    return nodes
  }
}
