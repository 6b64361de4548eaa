// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// The folder with `btnode` and `btrpc` of the previous release.
private let formerPrograms: String? = ProcessInfo.processInfo.environment["BLOCKTREE_FORMER_PROGRAMS"]

@Suite(
  "An upgrade from the previous release", .needsMake, .timeLimit(.minutes(30)), .timed,
  .enabled("Only 'make test-upgrade' runs it.") { formerPrograms != nil })
struct UpgradeTests {
  @Test(
    "upgrading the nodes in turn loses no write, lock or offline copy, and a site keeps serving its users",
    .needs("fuse"))
  func nodeByNode() async throws {
    let former = try #require(formerPrograms)
    try await Program.succeed(Installed.path("Tests/System/ReleasedData/upgrade"), [Built.programs, former])
  }
}
