// SPDX-License-Identifier: Apache-2.0

internal import Links
internal import Support
internal import Transport
internal import Trust

/// Finds out which processes answer at the addresses of `cluster.seeds`. Members that have all moved meet there, and
/// then have the majority that they need to publish their new addresses.
///
/// The addresses are not trusted: each process proves its path on every connection.
struct SeedSearch: Sendable {
  let seeds: [NetworkAddress]
  let broker: LinkBroker
  let knownProcesses: KnownProcesses

  /// One address for each member of the largest cluster.
  static let seedCountMax: Int = 64
  private static let interval: Duration = .seconds(2)

  /// Follows each address until the task is cancelled.
  func run() async {
    await withDiscardingTaskGroup { group in
      for seed in Set(self.seeds) { group.addTask { await self.follow(seed) } }
    }
  }

  private func follow(_ seed: NetworkAddress) async {
    await Worker("finding members at a seed", every: Self.interval, startsAtOnce: true).run { _ in
      let connection: NodeConnection? =
        self.broker.ownAddresses.contains(seed) ? nil : try? await self.broker.pool.connection(to: seed)
      self.knownProcesses.setProcess(connection?.peer.path, atSeed: seed)
    }
  }
}
