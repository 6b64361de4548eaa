// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import NIOCore
internal import NIOPosix
internal import Support
internal import Transport
internal import Trust

/// Finds the former members of a restored cluster that still run with a store. They may have newer data, and go on
/// accepting writes until they meet the restored node.
enum FormerMemberSearch {
  private static let timeout: Duration = .seconds(4)
  private static let callTimeout: Duration = .seconds(1)
  private static let countMax: Int = 64
  private static let hintCountMax: Int = 256

  /// Connects without a credential, because the members may not know that of the restored node.
  ///
  /// - Parameter hints: further addresses. A node at one of them counts if its credential is directly in `home`.
  static func answering(
    among members: [KnownProcess], or hints: [NetworkAddress], in home: TreePath, root: RootCertificate
  ) async throws -> [TreePath] {
    let dialer: Dialer = Dialer(
      try TransportSecurity(root: root, identity: nil), group: MultiThreadedEventLoopGroup.singleton
    ).admittingOlderReleases
    var seen: Set<TreePath> = []
    let distinct: [KnownProcess] = members.filter { seen.insert($0.path).inserted }.map {
      $0.addingAddresses(from: members)
    }
    return await withTaskGroup(of: TreePath?.self) { tasks in
      for member in distinct.prefix(self.countMax) {
        for address in member.addresses {
          tasks.addTask {
            let hasStore: Bool? = try? await withTimeout(self.timeout) {
              try await dialer.withConnection(to: address, expecting: member.path) { await self.mayHaveStore($0) }
            }
            return hasStore == true ? member.path : nil
          }
        }
      }
      for address in hints.prefix(self.hintCountMax) {
        tasks.addTask {
          try? await withTimeout(self.timeout) { try await self.member(at: address, in: home, dialer) }
        }
      }
      return await tasks.compactMap { $0 }.reduce(into: Set<TreePath>()) { $0.insert($1) }.sorted()
    }
  }

  private static func member(at address: NetworkAddress, in home: TreePath, _ dialer: Dialer) async throws -> TreePath?
  {
    try await dialer.withConnection(to: address) { (connection: NodeConnection) async -> TreePath? in
      guard connection.peer.path.parent == home, await self.mayHaveStore(connection) else { return nil }
      return connection.peer.path
    }
  }

  /// Gateways and nodes that wait for a store lack the cluster service. All others refuse an anonymous caller.
  private static func mayHaveStore(_ connection: NodeConnection) async -> Bool {
    var options: CallOptions = .defaults
    options.timeout = self.callTimeout
    do {
      _ = try await Blocktree_V1_ClusterService.Client(wrapping: connection.client).getStatus(.init(), options: options)
      return true
    } catch {
      return (error as? RPCError)?.code != .unimplemented
    }
  }
}
