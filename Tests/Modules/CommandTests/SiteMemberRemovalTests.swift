// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import SwiftProtobuf
import Testing
import Trust

@testable import Administration

@Suite("A site's status decides a removal if the site cannot")
struct SiteMemberRemovalTests {
  @Test(
    "Most of the other voters must be running",
    arguments: [
      ([0, 0], [], true), ([0, 0, 0], [], true), ([9_000, 0, 0], [], true), ([0, 0, 9_000], [], false),
      ([0, 9_000], [], false), ([0], [], false), ([0], [0], false), ([0, 0, 0, 9_000], [], true),
    ] as [([UInt64], [UInt64], Bool)])
  func quorum(voterSilences: [UInt64], learnerSilences: [UInt64], mayRemoveFirst: Bool) throws {
    var status = SiteMemberRemoval.Status()
    status.members = (voterSilences + learnerSilences).enumerated().map { number, silence in
      .with {
        ($0.process, $0.progress.silenceMs) = ("/site/n\(number)", silence)
        $0.vote = number < voterSilences.count ? .voter : .learner
      }
    }
    let first = try TreePath(parsing: "/site/n0")
    #expect(SiteMemberRemoval.hasQuorum(without: first, status) == mayRemoveFirst)
    status.membershipIsChanging = true
    #expect(!SiteMemberRemoval.hasQuorum(without: first, status))
  }
}
