// SPDX-License-Identifier: Apache-2.0

public import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

extension ClusterClient {
  /// Makes a member verify all its stored data, and repair damage with data from other members. Returns when this has
  /// started; ``status(of:)`` reports the progress.
  ///
  /// - Parameters:
  ///   - member: a member from ``ClusterOverview``.
  ///   - rate: bytes per second; 0 for the process's own setting.
  /// - Returns: the number of this pass. It is done when the last finished pass has this number or a higher one.
  public func beginScrub(of member: Blocktree_V1_ClusterMember, rate: UInt64 = 0) async throws -> UInt64 {
    let request = Blocktree_V1_ScrubRequest.with { $0.rate = rate }
    return try await self.ask(member) { connection, options in
      try await connection.cluster.scrub(request, options: options)
    }.pass
  }

  /// The status of a process, even if its store was replaced and it is a different member now.
  public func status(
    of member: Blocktree_V1_ClusterMember
  ) async throws -> Blocktree_V1_ClusterServiceGetStatusResponse {
    let status = try await self.ask(member) { connection, options in
      try await connection.cluster.getStatus(.init(), options: options)
    }
    try Self.requireWellFormed(status)
    return status
  }

  /// Calls one process over a separate connection. Each address may take up to ``memberTimeout``.
  private func ask<Answer: Sendable>(
    _ member: Blocktree_V1_ClusterMember,
    _ call: @escaping @Sendable (NodeConnection, CallOptions) async throws -> Answer
  ) async throws -> Answer {
    let dialer = try self.dialer()
    var error = BlocktreeError(
      code: .unavailable, reason: .peerUnreachable, message: "No address of the process is known.", retry: .never)
    guard let path = try? TreePath(parsing: member.process) else { throw error }
    var options = CallOptions.defaults
    options.timeout = min(self.timeout ?? Self.memberTimeout, Self.memberTimeout)
    let callOptions = options
    for text in member.addresses.prefix(Self.addressesPerMemberMax) {
      guard let address = try? NetworkAddress(parsing: text) else { continue }
      do {
        return try await dialer.withConnection(to: address, expecting: path) { connection in
          try await call(connection, callOptions)
        }
      } catch let thrown {
        error = try BlocktreeError(thrown: thrown)
      }
    }
    throw error
  }
}
