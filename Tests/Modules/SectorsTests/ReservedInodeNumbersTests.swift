// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Sectors

@Suite("Inode numbers reserved for principals", .timeLimit(.minutes(10)))
struct ReservedInodeNumbersTests {
  @Test("If the log refuses a reservation, the numbers belong only to the principal that gets them next")
  func refused() async throws {
    let test = try await InProcessCluster()
    let (ann, bob, group) = (test.domain.ann.path, test.domain.bob.path, try test.group)
    let last = try await group.allocateInodes(1, for: ann)
    let term = group.leaderState.withLock { $0.term }
    #expect(throws: SectorError.busy) {
      try group.assignInodeNumbers(last + 1..<last + 3, to: ann, in: term) { _ throws(SectorError) in throw .busy }
    }
    let next = try await group.allocateInodes(2, for: bob)
    #expect(next == last + 1)
    for number in next..<next + 2 {
      #expect(try group.isAssigned(InodeNumber(number), to: bob, in: term))
      #expect(try !group.isAssigned(InodeNumber(number), to: ann, in: term))
    }
    #expect(try group.isAssigned(InodeNumber(last), to: ann, in: term))
  }
}
