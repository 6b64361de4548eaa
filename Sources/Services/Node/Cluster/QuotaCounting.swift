// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import ServiceLifecycle

/// Counts existing files for new limits on space, while this process leads its cluster.
struct QuotaCounting: ServiceLifecycle.Service {
  let cluster: SectorCluster

  func run() async throws {
    await cancelWhenGracefulShutdown { await self.cluster.quotas.runQuotaCounting() }
  }
}
