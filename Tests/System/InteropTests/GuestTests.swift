// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite(
  "A guest in a private domain", .needsMake, .needs("python", "mounts", "rsync", "xz"), .timeLimit(.minutes(15)), .timed
)
struct GuestTests {
  @Test(
    "a guest of one album learns and changes nothing else",
    arguments: Quick.sample(1, of: ["root", "site", "released"]))
  func learnsNothing(place: String) async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let output: String = try await Shell(directory: scratch.path, profile: "\(scratch.path)/owner").succeed(
      """
      '\(Installed.python)' -B '\(Installed.clients)/python/guest.py' \(NodeUnderTest.newHost()) \(place)
      """)
    #expect(output == "ok\n")
  }
}
