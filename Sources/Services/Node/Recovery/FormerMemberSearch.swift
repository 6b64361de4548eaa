// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOPosix
internal import Sectors
internal import Support
internal import Transport
internal import Trust

/// Finds the former members of a restored cluster that still run. They may have newer data, and go on accepting writes
/// until they meet the restored node.
enum FormerMemberSearch {
  private static let timeout: Duration = .seconds(3)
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
            try? await withTimeout(self.timeout) {
              try await dialer.withConnection(to: address, expecting: member.path) { _ in member.path }
            }
          }
        }
      }
      return await tasks.compactMap { $0 }.reduce(into: Set<TreePath>()) { $0.insert($1) }.sorted()
    }
  }
}
