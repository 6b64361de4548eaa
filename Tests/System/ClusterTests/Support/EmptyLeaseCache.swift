// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// Lets a `LeaseHolder` keep leases without a mount.
struct EmptyLeaseCache: LeaseUser {
  var isIdle: Bool { false }
  func leasesRenewed(until expiry: ContinuousClock.Instant, returned: [FileID], asked: ContinuousClock.Instant) {}
  func leasesLost() {}
  func directoriesToReturn() -> [FileID] { [] }
  func forget(_ recall: LeaseRecall) {}
  func finish(_ recall: LeaseRecall) async {}
}
