// SPDX-License-Identifier: Apache-2.0

internal import Replication

extension SectorCluster {
  /// Registers a reader of ``changeFeed``. While a follower has one, its feed gets changes within a few milliseconds
  /// instead of at the next heartbeat. Balance each call with ``removeWatcher()``.
  package func addWatcher() { self.replica.addWatcher() }

  package func removeWatcher() { self.replica.removeWatcher() }
}
