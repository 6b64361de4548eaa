// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("A household that follows the manual", .needsMake, .needs("python"), .timeLimit(.minutes(15)), .timed)
struct HouseholdTests {
  @Test("the printed steps bring the files back after each loss, from one node to everything but the backups")
  func losses() async throws {
    let programs = try Built.programs
    let script = Installed.path("Tests/System/Clients/household.py")
    let end = try await Program(Installed.python, [script, programs], environment: ["PYTHONDONTWRITEBYTECODE": "1"])
      .end(within: .seconds(12 * 60))
    #expect(end.status == 0, "\(end.lines)\n\(end.errors.suffix(4_000))")
  }
}
