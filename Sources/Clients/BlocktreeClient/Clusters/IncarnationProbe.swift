// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import NIOPosix
internal import Support
internal import Transport
internal import Trust

/// Asks a node for its incarnation without a credential, because a node from before a restore refuses newer ones.
package struct IncarnationProbe: Sendable {
  private let node: TreePath
  private let metadata: Metadata
  private let incarnations: KnownIncarnations

  /// Nil if the node does not answer. A later incarnation becomes known to the client, but not to its profile.
  package init?(_ node: String?, at address: String, _ client: Client, within limit: Duration) async {
    let path: TreePath? = try? node.map { try TreePath(parsing: $0) }
    guard let address = try? NetworkAddress(parsing: address),
      let security = try? TransportSecurity(root: client.profile.root, identity: nil)
    else { return nil }
    let dialer: Dialer = Dialer(security, group: MultiThreadedEventLoopGroup.singleton)
    let answer: (TreePath, Metadata)? = try? await withTimeout(limit) {
      try await dialer.withConnection(to: address, expecting: path) { connection in
        do {
          return (
            connection.peer.path, try await connection.cluster.getStatus(.init()) { try $0.accepted.get().metadata }
          )
        } catch let error
          as RPCError where error.code == .permissionDenied
        {
          return (connection.peer.path, error.metadata)
        }
      }
    }
    guard let (peer, metadata) = answer else { return nil }
    (self.node, self.metadata, self.incarnations) = (peer, metadata, client.core.incarnations)
    _ = self.isOutdated
  }

  package var directory: String { "\(self.node.parent ?? .root)" }

  /// Whether the client knows a later incarnation than the node's.
  package var isOutdated: Bool {
    let status: KnownIncarnations.IncarnationStatus = self.incarnations.checkAndRecordHeader(
      IncarnationHeader.text(in: self.metadata), storedGeneration: IncarnationHeader.generation(in: self.metadata),
      from: self.node.parent ?? .root)
    return if case .stale = status { true } else { false }
  }
}

extension Client {
  /// The node with which the latest known incarnation of a directory's cluster began, and when.
  package func lastRestore(of directory: String) -> (node: String, time: Timestamp, incarnation: UInt64)? {
    guard let path = try? TreePath(parsing: directory), let warrant = self.core.incarnations.warrant(of: path) else {
      return nil
    }
    let time: Timestamp = Timestamp(seconds: Int64(warrant.issuedAtMilliseconds / 1_000), fraction: 0)
    return ("\(warrant.process)", time, warrant.incarnation)
  }
}
