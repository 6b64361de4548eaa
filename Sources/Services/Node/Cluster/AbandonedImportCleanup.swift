// SPDX-License-Identifier: Apache-2.0

internal import Replication
internal import SectorStore
internal import Sectors
internal import Support

/// Frees the space of an incomplete snapshot once the member has caught up without it, from another leader's log.
struct AbandonedImportCleanup: Sendable {
  let cluster: SectorCluster
  let location: StoreLocation
  let jobs: JobMonitor

  func run() async {
    await Worker("removing an incomplete snapshot", every: .seconds(60)).run(reportingTo: self.jobs) { _ in
      guard self.location.hasIncomingData else { return }
      do throws(StoreError) { try await self.cluster.replica.catchUpForRead() } catch {
        throw SectorError(error, generation: self.cluster.generation)
      }
      try await WorkerThread.run { [location] in
        Result { try StoreFromDifferencesBuilder.discard(at: location.incomingStorePath, files: location.files) }
      }.get()
    }
  }
}
