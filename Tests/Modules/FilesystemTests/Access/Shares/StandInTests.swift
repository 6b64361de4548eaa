// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("The owner of / in the place of a removed user")
struct StandInTests: TeamSuite {
  @Test("The owner manages the user's shares, but only while the user is absent")
  func manager() async throws {
    try await self.with { ann, bob, owner, domain in
      try await ann.mkdir("/p/team/d")
      try await ann.save("/p/team/f", 1, 2)
      await expectDenial { try await owner.save("/p/team/new", 3) }
      let before = try await owner.attributes("/p/team")

      try await owner.removeCredential("/ann")
      try await owner.save("/p/team/new", 3)
      try await owner.move("/p/team/d", "/p/d")
      #expect(try await owner.kept(in: "/p/team").keys.sorted() == [1])
      try await owner.mkdir("/p/team/inner")
      try await owner.share("/p/team/inner", "/cy")
      await expectDenial { try await bob.share("/p/team", "/cy") }
      #expect(try await Person("/cy", owner.filesystem).read("/p/team/f") == nil)
      #expect(try await owner.attributes("/p/team") == before)

      try await owner.filesystem.add(domain.principal(.user, "/ann", serial: 2))
      await expectDenial { try await owner.save("/p/team/new", 4) }
      #expect(try await ann.read("/p/team/new") == 3)
    }
  }

  @Test("The owner can restore the user's items, and remove the user's automatic shares")
  func keptItems() async throws {
    try await self.with { ann, bob, owner, _ in
      try await bob.mkdir("/p/bob", "/p/team/d", mode: 0o700)
      try await ann.save("/p/team/d/f", 1)
      try await bob.move("/p/team/d", "/p/bob/d")
      try await bob.save("/p/bob/f", 2)
      try await bob.remove("/p/bob/f")
      var change = AttributeChange()
      change.owner = path("/owner")
      _ = try await owner.filesystem.setAttributes(path("/p/bob"), follow: true, change, owner.request)
      #expect(try await owner.kept(in: "/p/bob").isEmpty)

      try await owner.removeCredential("/bob")
      let item = try #require(await owner.kept(in: "/p/bob")[2])
      try await owner.move(item, "/p/bob/f")
      try await owner.remove("/p/bob")
    }
  }

  @Test("A user of another cluster counts as removed only if that cluster confirms it")
  func otherCluster() async {
    let users = RemovedUsers(
      role: .gateway,
      lookups: RemoteLookups(confirmsAbsence: { user in
        if user.parent == path("/off") { throw TestError("unreachable") }
        return user == path("/gone")
      }))
    for user in ["/off/ann", "/expired", "/gone", "/off/ann", "/expired", "/gone"] {
      #expect(await users.contains(path(user)) == (user == "/gone"))
    }
  }
}
