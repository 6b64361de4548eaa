// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import GRPCCore
internal import Support
package import Transport
package import Trust

/// Calls the relay services of other processes.
package protocol RelayPeers: Sendable {
  func listHosts(
    _ request: Blocktree_V1_ListHostsRequest, at process: KnownProcess
  ) async throws -> Blocktree_V1_ListHostsResponse

  /// Sends the request at most once.
  ///
  /// - Parameter request: called when the connection is open.
  /// - Throws: `MessageError.unreachable` if nothing was sent; errors of `request` and of the call.
  func forward(
    to process: KnownProcess, _ request: @Sendable () throws -> Blocktree_V1_ForwardRequest
  ) async throws -> Blocktree_V1_ForwardResponse
}

/// Makes the calls over the connections of a pool.
///
/// A forwarded message occupies a stream until its program answers. So these messages use connections of their own, as
/// many as they need: a slow program delays neither other programs' messages nor the process's own calls.
package final class PooledRelayPeers: RelayPeers {
  private struct Lane: Hashable {
    let process: TreePath
    /// 1 for lists, and more for messages. Never 0, which the process's own calls use: callers decide how many of these
    /// calls are cancelled, and too many close a connection.
    var number: Int
  }

  /// Fewer than the streams of a connection.
  private static let messagesPerLaneMax: Int = 200
  /// The delay before the next address of a process is dialled, too.
  private static let dialInterval: Duration = .milliseconds(100)
  /// Added to a message's timeout, so that the other member's answer arrives first.
  private static let timeoutMargin: Duration = .seconds(1)

  private let pool: ConnectionPool
  private let connections: Mutex<[Lane: NodeConnection]> = Mutex([:])
  private let messageCounts: Mutex<[Lane: Int]> = Mutex([:])

  package init(_ pool: ConnectionPool) { self.pool = pool }

  package func listHosts(
    _ request: Blocktree_V1_ListHostsRequest, at process: KnownProcess
  ) async throws -> Blocktree_V1_ListHostsResponse {
    let connection = try await self.connection(Lane(process: process.path, number: 1), at: process.addresses)
    return try await Blocktree_V1_RelayService.Client(wrapping: connection.client).listHosts(request)
  }

  package func forward(
    to process: KnownProcess, _ request: @Sendable () throws -> Blocktree_V1_ForwardRequest
  ) async throws -> Blocktree_V1_ForwardResponse {
    let lane = self.messageCounts.withLock { counts in
      var lane = Lane(process: process.path, number: 2)
      while counts[lane, default: 0] >= Self.messagesPerLaneMax { lane.number += 1 }
      counts[lane, default: 0] += 1
      return lane
    }
    defer { self.messageCounts.withLock { counts in counts[lane] = counts[lane].flatMap { $0 > 1 ? $0 - 1 : nil } } }
    let connection = try await self.connection(lane, at: process.addresses)
    let request = try request()
    var options = CallOptions.defaults
    options.timeout =
      try (Duration(timeout: request.message.timeoutMs) ?? MessageLimits.timeoutMax) + Self.timeoutMargin
    return try await Blocktree_V1_RelayService.Client(wrapping: connection.client).forward(request, options: options)
  }

  private func connection(_ lane: Lane, at addresses: [NetworkAddress]) async throws -> NodeConnection {
    if let open = self.connections.withLock({ $0[lane] }), open.isUsable { return open }
    let opened = try? await withTimeout(MessageLimits.peerTimeout) { await self.dial(lane, at: addresses) }
    guard let opened else { throw MessageError.unreachable(lane.process) }
    self.connections.withLock { connections in
      connections = connections.filter { $0.value.isUsable }
      connections[lane] = opened
    }
    return opened
  }

  private func dial(_ lane: Lane, at addresses: [NetworkAddress]) async -> NodeConnection? {
    await withTaskGroup(of: NodeConnection?.self) { group in
      for (index, address) in addresses.enumerated() {
        group.addTask {
          guard (try? await Task.sleep(for: Self.dialInterval * index)) != nil else { return nil }
          return try? await self.pool.connection(to: address, expecting: lane.process, lane: lane.number)
        }
      }
      defer { group.cancelAll() }
      for await case let connection? in group { return connection }
      return nil
    }
  }
}
