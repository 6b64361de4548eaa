// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import SectorStore
import Sectors
import Testing
import Transport

@testable import Node

@Suite("The cause of a failed snapshot")
struct SnapshotRefusalTests {
  @Test("Only a full disk counts as a refusal")
  func causes() {
    let refusals: [any Error] = [StatusDetails(describing: SnapshotError.noSpace), StoreError.noSpace]
    let others: [any Error] = [
      StatusDetails(describing: SnapshotError.notNeeded), StatusDetails(code: .unavailable, message: "broken"),
      ConnectionError.closed, StoreError.closed, CancellationError(),
    ]
    for error in refusals { #expect(MembershipKeeper.isCausedByFullDisk(error), "\(error)") }
    for error in others { #expect(!MembershipKeeper.isCausedByFullDisk(error), "\(error)") }
  }
}
