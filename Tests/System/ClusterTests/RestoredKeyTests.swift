// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("Keys after restores", .needsMake, .needs("python"), .timeLimit(.minutes(20)), .timed)
struct RestoredKeyTests {
  private func run(_ name: String, _ arguments: String...) async throws {
    let programs = try Built.programs
    let script = Installed.path("Tests/System/Clients/\(name)")
    let end = try await Program(
      Installed.python, [script, programs] + arguments, environment: ["PYTHONDONTWRITEBYTECODE": "1"]
    ).end(within: .seconds(8 * 60))
    #expect(end.status == 0, "\(arguments): \(end.lines)\n\(end.errors.suffix(4_000))")
  }

  @Test("present users can work, and the keys of removed ones open no new file")
  func seeded() async throws {
    for seed in 1...usually(1, soak: 10) { try await self.run("restores.py", "\(seed)") }
  }

  @Test("after two lost machines, the owner reads key-isolated files that were written in between")
  func lostTwice() async throws { try await self.run("lost_twice.py") }

  @Test("the root key stays off the node, a check names what it cannot open, and doctor explains a split")
  func split() async throws { try await self.run("split.py") }

  @Test(
    "a restore keeps the newer data of other members, and each printed way on works",
    arguments: Quick.sample(1, of: ["accept", "give_up", "storage_only"]))
  func leftOut(_ scenario: String) async throws { try await self.run("left_out.py", scenario) }
}
