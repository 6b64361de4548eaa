// SPDX-License-Identifier: Apache-2.0

import Filesystem
import Inodes
import Sectors
import Testing

@testable import Node

@Suite("The errors of background jobs")
struct JobErrorTextTests {
  @Test(
    "An election, a start, load or a missing network is not a failure",
    arguments: [SectorError.notLeader(nil), .leadershipLost, .notServing, .busy, .unreachable(.root), .frozen(.root)])
  func temporary(error: SectorError) {
    #expect(JobErrorText.of(error) == nil)
    #expect(JobErrorText.of(FilesystemError.sector(error)) == nil)
  }

  @Test("Other errors are described for people")
  func lasting() {
    #expect(JobErrorText.of(FilesystemError.notFound) == "The file does not exist.")
    #expect(JobErrorText.of(FilesystemError.sector(.internalFault("the cause"))) == "the cause")
  }
}
