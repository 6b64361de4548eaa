// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

struct TrustSimulationTests {
  @Test(
    "clients that sleep through removals, recoveries and restores accept each present node, and refuse void ones",
    arguments: Seeds.random(6))
  func worlds(seed: UInt64) throws {
    var world = try TrustWorld(seed: seed)
    for _ in 0..<40 { try world.step() }
    try world.wakeAllClients()
  }
}
