// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import NIOCore
internal import NIOPosix
internal import Sectors
internal import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Finds the former members of a restored cluster that still run with a store. They may have newer data, and go on
/// accepting writes until they meet the restored node.
enum FormerMemberSearch {
  private static let timeout: Duration = .seconds(4)
  private static let callTimeout: Duration = .seconds(1)
  private static let countMax: Int = 64

  /// Connects without a credential, because the members may not know that of the restored node.
  static func answering(among members: [KnownProcess], root: RootCertificate) async throws -> [TreePath] {
    let dialer: Dialer = Dialer(
      try TransportSecurity(root: root, identity: nil), group: MultiThreadedEventLoopGroup.singleton
    ).admittingOlderReleases
    return await withTaskGroup(of: TreePath?.self) { tasks in
      for member in members.prefix(self.countMax) {
        for address in member.addresses {
          tasks.addTask {
            let hasStore: Bool? = try? await withTimeout(self.timeout) {
              try await dialer.withConnection(to: address, expecting: member.path) { await self.mayHaveStore($0) }
            }
            return hasStore == true ? member.path : nil
          }
        }
      }
      return await tasks.compactMap { $0 }.reduce(into: Set<TreePath>()) { $0.insert($1) }.sorted()
    }
  }

  /// A node that waits for a store lacks the cluster service. All others refuse an anonymous caller.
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
