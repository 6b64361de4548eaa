// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import DomainSimulation

@Suite("The mix of operations in simulated domains")
struct ActivityTests {
  @Test("At least a third of the operations are permitted writes")
  func writeShare() {
    // Each person with a credential has two tasks. The owner and the resident have a third one in a mounted folder.
    let workers: [Role] = [.owner, .owner, .owner, .resident, .resident, .resident, .guest, .guest, .anonymous]
    let share = workers.map { Activity.writeShare(of: $0) }.reduce(0, +) / Double(workers.count)
    #expect(share >= 1.0 / 3)
    #expect(Activity.writeShare(of: .anonymous) == 0)
  }
}
