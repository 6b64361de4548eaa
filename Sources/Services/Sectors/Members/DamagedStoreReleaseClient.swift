// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
package import Raft
internal import SwiftProtobuf
package import Transport
package import Trust

/// Asks the cluster's leader whether this process may give up its damaged store, and return with a new one. The client
/// side of `MemberService.Release`.
package enum DamagedStoreReleaseClient {
  package enum Answer: Hashable, Sendable {
    case granted
    /// Another process leads. Contains the leader, if known.
    case notLeader(KnownProcess?)
    /// The leader refused. Contains the reason, if known; see ``StoreReleaseError``.
    case refused(StoreReleaseError.Cause?)
  }

  /// The most leader addresses to accept from an answer.
  private static let acceptedLeaderAddressesMax = 16
  /// Timeout of one answer. The leader waits until the other members have all entries.
  private static let timeout = Duration.seconds(8)

  /// - Parameters:
  ///   - member: the id in the damaged store, or nil if unknown.
  ///   - path: the process that must answer.
  ///   - addresses: tried in turn.
  /// - Throws: the error of the last attempt if no address answers: `ConnectionError` or `StatusDetails`. Also
  ///   `StatusDetails` for any error that ``Answer`` does not cover.
  package static func ask(
    generation: UInt64, member: MemberID?, of path: TreePath, at addresses: [NetworkAddress], dialer: Dialer
  ) async throws -> Answer {
    var failure: any Error = ConnectionError.closed
    for address in addresses {
      do {
        return try await dialer.withConnection(to: address, expecting: path) { connection in
          try await self.ask(generation, member, connection)
        }
      } catch {
        try Task.checkCancellation()
        failure = error
      }
    }
    throw failure
  }

  private static func ask(
    _ generation: UInt64, _ member: MemberID?, _ connection: NodeConnection
  ) async throws -> Answer {
    let client = Blocktree_V1_MemberService.Client(wrapping: connection.client)
    var options = CallOptions.defaults
    options.timeout = self.timeout
    let request = Blocktree_V1_ReleaseRequest.with {
      $0.generation = generation
      $0.member = member?.rawValue ?? 0
    }
    do {
      _ = try await client.release(request, options: options)
      return .granted
    } catch {
      let details = StatusDetails(describing: error)
      switch details.reason {
      case "NOT_LEADER": return .notLeader(self.leader(details.metadata))
      case "RELEASE_REFUSED":
        return .refused(details.metadata["cause"].flatMap { StoreReleaseError.Cause(rawValue: $0) })
      default: throw details
      }
    }
  }

  private static func leader(_ metadata: [String: String]) -> KnownProcess? {
    guard let path = metadata["leader"].flatMap({ try? TreePath(parsing: $0) }) else { return nil }
    let texts = metadata["addresses", default: ""].split(separator: ",").prefix(self.acceptedLeaderAddressesMax)
    return KnownProcess(path: path, addresses: texts.compactMap { try? NetworkAddress(parsing: String($0)) })
  }
}
