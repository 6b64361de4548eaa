// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@Suite("Holes of direct writers")
struct CountedHolesTests {
  @Test("With quotas, stored sectors count until they are truncated, even as holes", arguments: [false, true])
  func storedSectors(inTwoCommits: Bool) async throws {
    let test = try await InProcessCluster()
    let ann = test.domain.ann
    try await test.group.quotas.setQuota(ofOwner: ann.path, limit: 1 << 20)
    var inode = try await test.makeFile(sectors: [0: sector(1), 1: sector(2), 70: sector(3), 99: sector(4)])
    try inode.resize(to: 0)
    try inode.resize(to: 100)
    if inTwoCommits { try await test.apply(inode.commit(.content, by: ann), by: ann) }
    // The sectors 0, 1, 2 and 70 are on the disk afterwards.
    try inode.resize(to: 80)
    try inode.write([1: sector(5), 2: sector(6)])
    var wrong = inode
    (wrong.content.knownHoleSectorCount, inode.content.knownHoleSectorCount) = (77, 76)
    await #expect(throws: SectorError.integrity(inode.fileID, .shapeMismatch)) {
      try await test.apply(wrong.commit(.content, by: ann), by: ann)
    }
    try await test.apply(inode.commit(.content, by: ann), by: ann)
  }
}
