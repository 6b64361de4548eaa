// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
package import Routes
internal import Support
internal import SwiftProtobuf
package import Transport
package import Trust

/// Sends discovery queries. Each call asks only the process that it is given.
package protocol DiscoveryClient: Sendable {
  /// - Throws: `UnreachableProcess`; `MalformedAnswer`; `StatusDetails`, when the process answered with an error.
  func find(_ query: FindQuery, at process: KnownProcess) async throws -> FindAnswer
  /// Throws the same errors as `find`.
  func readCredential(_ path: TreePath, at process: KnownProcess) async throws -> CredentialAnswer
}

/// Makes the calls over the connections of a pool.
package struct PooledDiscoveryClient: DiscoveryClient {
  /// Throws unless the node at a connection has proved that it may read a scope.
  package typealias ProofCheck = @Sendable (_ scope: TreePath, _ connection: NodeConnection) async throws -> Void

  /// The reason with which this node's own checks refuse a key. Another key may answer at the next address.
  private static let refusedKeyReason: String = "NODE_REFUSED"

  private let pool: ConnectionPool
  private let disclosure: FindDisclosure
  private let requireProof: ProofCheck

  package init(_ pool: ConnectionPool, _ disclosure: FindDisclosure, requireProof: @escaping ProofCheck) {
    self.pool = pool
    self.disclosure = disclosure
    self.requireProof = requireProof
  }

  package func find(_ query: FindQuery, at process: KnownProcess) async throws -> FindAnswer {
    switch self.disclosure.decision(for: query.scope, atNodeIn: process.path.parent ?? .root) {
    case .send: return try await self.send(query, to: process, needsProof: false)
    case .sendAfterProof: return try await self.send(query, to: process, needsProof: true)
    case .askUpwards(let directory): return .redirect(try await self.redirect(towards: directory, from: process))
    }
  }

  /// Asks a process which nodes are nearer to a directory above its own.
  private func redirect(towards directory: TreePath, from process: KnownProcess) async throws -> Redirect {
    let query: FindQuery = FindQuery(kind: .nearest, service: .filesystem, scope: directory)
    switch try await self.send(query, to: process, needsProof: false) {
    case .redirect(let next):
      return Redirect(directory: next.directory, processes: next.processes, lifetime: next.lifetime)
    case .found(let found):
      guard let above = found.directory else {
        throw StatusDetails(code: .unavailable, message: "it knows no node with keys at or above \(directory)")
      }
      return Redirect(directory: above, processes: found.processes, lifetime: found.lifetime)
    }
  }

  private func send(_ query: FindQuery, to process: KnownProcess, needsProof: Bool) async throws -> FindAnswer {
    try await self.withConnection(to: process) { connection, options in
      if needsProof {
        try await withTimeout(DiscoveryLimits.callTimeout) { try await self.requireProof(query.scope, connection) }
      }
      let client = Blocktree_V1_DiscoveryService.Client(wrapping: connection.client)
      return try FindAnswer(try await client.find(query.message, options: options))
    }
  }

  package func readCredential(_ path: TreePath, at process: KnownProcess) async throws -> CredentialAnswer {
    try await self.withConnection(to: process) { connection, options in
      let client = Blocktree_V1_DiscoveryService.Client(wrapping: connection.client)
      let request = Blocktree_V1_ReadCredentialRequest.with { $0.path = path.description }
      return try CredentialAnswer(try await client.readCredential(request, options: options))
    }
  }

  /// Calls the process at the first address that works. After an error of the service itself no other address is tried,
  /// because the answer would be the same.
  ///
  /// - Throws: `UnreachableProcess` when no address works; errors of the call.
  private func withConnection<Result: Sendable>(
    to process: KnownProcess, _ body: @Sendable (NodeConnection, CallOptions) async throws -> Result
  ) async throws -> Result {
    var reason = "it has no address"
    for address in process.addresses {
      let connection: NodeConnection
      do {
        connection = try await withTimeout(DiscoveryLimits.callTimeout) {
          try await self.pool.connection(to: address, expecting: process.path)
        }
      } catch {
        try Task.checkCancellation()
        reason = "\(error)"
        continue
      }
      do {
        var options = CallOptions.defaults
        options.timeout = DiscoveryLimits.callTimeout
        return try await body(connection, options)
      } catch let error as MalformedAnswer {
        throw error
      } catch {
        try Task.checkCancellation()
        let details = StatusDetails(describing: error)
        guard details.reason == nil || details.reason == Self.refusedKeyReason else { throw details }
        reason = details.message
      }
    }
    throw UnreachableProcess(path: process.path, reason: reason)
  }
}

/// A process answers at none of its addresses.
package struct UnreachableProcess: Error, Hashable, Sendable {
  package let path: TreePath
  /// For people.
  package let reason: String

  package init(path: TreePath, reason: String) {
    self.path = path
    self.reason = reason
  }
}
