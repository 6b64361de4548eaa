// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Replication
internal import SectorStore
internal import Sectors
internal import Support

/// Frees the space of an incomplete snapshot once the member has caught up without it, from another leader's log.
struct AbandonedImportCleanup: PeriodicService {
  let cluster: SectorCluster
  let location: StoreLocation
  let jobs: JobMonitor
  let logger: Logger

  static let interval: Duration = .seconds(60)

  func runRound(_ round: Int) async {
    await self.jobs.attempt("removing an incomplete snapshot") {
      guard self.location.hasIncomingData, (try? await self.cluster.replica.catchUpForRead()) != nil else { return }
      try await WorkerThread.run { [location] in
        Result { try StoreFromDifferencesBuilder.discard(at: location.incomingStorePath, files: location.files) }
      }.get()
    } logFailure: {
      self.logger.info("an incomplete snapshot cannot be removed yet", metadata: ["error": "\($0)"])
    }
  }
}
