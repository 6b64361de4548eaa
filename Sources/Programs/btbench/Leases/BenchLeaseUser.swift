// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Synchronization
internal import Trust

/// A client that holds the lease of one directory, and caches nothing.
final class BenchLeaseUser: LeaseUser {
  private struct State {
    var isRenewed = false
    var isHolding = false
    /// The number of recalls and ended streams. A grant from before one of them is void.
    var lossCount = 0
  }

  private let directory: TreePath
  private let state = Mutex(State())

  private static let pollInterval = Duration.milliseconds(200)

  init(directory: String) throws { self.directory = try TreePath(parsing: directory) }

  var isHolding: Bool { self.state.withLock { $0.isHolding } }

  /// Keeps a stream to the leader, whichever process that is, until the task is cancelled.
  ///
  /// - Parameter isAcquiring: whether to request the lease if it is not held. Not called again once it returns false.
  func run(_ client: Client, isAcquiring: @Sendable () -> Bool) async throws {
    let holder = LeaseHolder(client, at: self.directory)
    async let running: Void = holder.run(for: self)
    while isAcquiring() {
      holder.want()
      let before = self.state.withLock { $0 }
      if before.isRenewed, !before.isHolding {
        let listing = try await holder.list(PathAndFileID(self.directory), after: nil, includesInfo: true, waits: true)
        let isGranted = listing.grant?.isUsable == true
        self.state.withLock { $0.isHolding = isGranted && $0.lossCount == before.lossCount }
      }
      try await Task.sleep(for: Self.pollInterval)
    }
    await running
  }

  // MARK: LeaseUser

  var isIdle: Bool { false }

  func leasesRenewed(until expiry: ContinuousClock.Instant, returned: [FileID]) {
    self.state.withLock { $0.isRenewed = true }
  }

  func leasesLost() { self.state.withLock { $0 = State(lossCount: $0.lossCount + 1) } }

  func directoriesToReturn() -> [FileID] { [] }

  func forget(_ recall: LeaseRecall) {
    self.state.withLock { $0 = State(isRenewed: $0.isRenewed, lossCount: $0.lossCount + 1) }
  }

  func finish(_ recall: LeaseRecall) async {}
}
