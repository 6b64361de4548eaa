// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("The owner's new keys")
struct KeyInheritanceTests {
  private let owner = path("/owner")

  private func isolate(_ directory: String, for holders: [TreePath], in filesystem: Filesystem) async throws {
    for holder in holders {
      _ = try await filesystem.grantPermission(
        path(directory), to: .principal(holder), [.read, .execute], withKey: true, filesystem.asOwner)
    }
    _ = try await filesystem.cutOff(path(directory), true, filesystem.asOwner)
  }

  private func ownerKeys(of file: FileID, in filesystem: Filesystem) async throws -> [Digest32] {
    let record = try #require(try await filesystem.newestRecord(file))
    return record.attributes.part.readcaps.filter { $0.principal == self.owner }.map(\.recipientKeyID)
  }

  /// Runs and ends the tasks that withdraw keys, and returns their problems.
  private func withdraw(in filesystem: Filesystem) async throws -> [String] {
    var problems: [String] = []
    for task in filesystem.unfinishedTasks() where task.record.revokedPrincipal != nil {
      problems.append(try await filesystem.rekey(task.record, task))
      try await filesystem.cancel(task)
    }
    return problems.filter { !$0.isEmpty }
  }

  /// Does what a site's leader does regularly.
  private func checkHolders(at filesystem: Filesystem) async throws {
    var watch = SiteKeyWatch(keys: filesystem.parts.keys)
    try await watch.checkIfDue(as: #require(filesystem.member))
    var attempted: Set<Sectors.KeyHolder> = []
    try await filesystem.parts.keyHolders.recheck(&attempted, as: #require(filesystem.member))
  }

  @Test("A review passes a readcap on only through recorded replacements", arguments: [true, false])
  func review(isOwnReplacement: Bool) async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let vault = try await filesystem.makeDirectory("/vault").fileID
      try await self.isolate("/vault", for: [self.owner, filesystem.identity.path], in: filesystem)
      var open = AttributeChange()
      open.mode = Mode(truncating: 0o777)
      _ = try await filesystem.setAttributes(path("/"), follow: false, open, filesystem.asOwner)
      let caller = isOwnReplacement ? filesystem.asOwner : OperationContext(caller: .principal(path("/eve")))
      _ = try await filesystem.addCredential(domain.principal(.user, "/owner", serial: 2).file.bytes, caller)
      let third = try domain.principal(.user, "/owner", serial: 3)
      try await filesystem.add(third)
      // As in a restored store, the first key has a readcap that no task withdraws.
      for task in filesystem.unfinishedTasks() { try await filesystem.cancel(task) }
      let epoch = try #require(try await filesystem.newestRecord(vault)).content.part.keyEpoch

      try await filesystem.parts.keyHolders.run(filesystem.beginTask(.rekey, .root, .rootDirectory))
      let problems = try await self.withdraw(in: filesystem)
      let keys = try await self.ownerKeys(of: vault, in: filesystem)
      #expect(keys == (isOwnReplacement ? [third.file.claims.agreementKeyID] : []))
      #expect(problems.count { $0.contains("the key of /vault was not passed on") } == (isOwnReplacement ? 0 : 1))
      #expect(try #require(try await filesystem.newestRecord(vault)).content.part.keyEpoch > epoch)
    }
  }

  @Test("A task passes a readcap on to the present key, even if that has replaced the task's successor")
  func replacedTwice() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      let vault = try await filesystem.makeDirectory("/vault").fileID
      try await self.isolate("/vault", for: [self.owner, filesystem.identity.path], in: filesystem)
      try await filesystem.add(domain.principal(.user, "/owner", serial: 2))
      let third = try domain.principal(.user, "/owner", serial: 3)
      try await filesystem.add(third)
      #expect(try await self.withdraw(in: filesystem) == [])
      #expect(try await self.ownerKeys(of: vault, in: filesystem) == [third.file.claims.agreementKeyID])
    }
  }

  @Test("A key-isolated site passes its readcap on")
  func isolatedSite() async throws {
    try await DelegatedSite.with { site in
      let (root, home) = (site.rootFilesystem, site.siteFilesystem.home.fileID)
      try await self.isolate("/site", for: [self.owner], in: root)
      let renewed = try site.domain.principal(.user, "/owner", serial: 2)
      try await root.add(renewed)
      #expect(try await self.withdraw(in: root) == [])
      #expect(try await self.ownerKeys(of: home, in: root) == [site.domain.person.file.claims.agreementKeyID])

      try await site.siteFilesystem.refreshAncestors()
      try await self.checkHolders(at: site.siteFilesystem)
      #expect(try await self.withdraw(in: site.siteFilesystem) == [])
      #expect(try await self.ownerKeys(of: home, in: root) == [renewed.file.claims.agreementKeyID])
    }
  }

  @Test("A key-isolated site withdraws the key of a removed user, and no other key")
  func removalReachesIsolatedSite() async throws {
    try await DelegatedSite.with { site in
      let (root, below) = (site.rootFilesystem, site.siteFilesystem)
      try await root.add(site.domain.principal(.user, "/ann"))
      try await self.isolate("/site", for: [self.owner, path("/ann")], in: root)
      try await below.refreshAncestors()
      try await self.checkHolders(at: below)
      #expect(below.unfinishedTasks().allSatisfy { $0.record.revokedPrincipal == nil })
      let before = try #require(try await root.newestRecord(below.home.fileID))

      try await root.removeCredential("/ann")
      #expect(try await self.withdraw(in: root) == [])
      try await self.checkHolders(at: below)
      #expect(try await self.withdraw(in: below) == [])
      let after = try #require(try await root.newestRecord(below.home.fileID))
      let holders = Set(after.attributes.part.readcaps.map(\.principal))
      #expect(holders.contains(self.owner) && !holders.contains(path("/ann")))
      #expect(after.content.part.keyEpoch > before.content.part.keyEpoch)
    }
  }

  @Test("A search names an isolated directory unless a user's present key opens it")
  func nodeOnlyKeys() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      for name in ["/ann", "/bob"] { try await filesystem.add(domain.principal(.user, name, serial: 2)) }
      let users = ["/kept": [self.owner], "/nodes": [], "/removed": [path("/ann")], "/replaced": [path("/bob")]]
      for (directory, holders) in users {
        try await filesystem.makeDirectory(directory)
        try await self.isolate(directory, for: holders + [filesystem.identity.path], in: filesystem)
      }
      try await filesystem.removeCredential("/ann")
      try await filesystem.add(domain.principal(.user, "/bob", serial: 3))
      var request = Blocktree_V1_FindEntriesRequest()
      (request.path, request.subject, request.checksKeys) = ("/", .credentials, true)
      var found: [String] = []
      repeat {
        var search = try await EntrySearch(request, filesystem.parts.listings, for: InProcessDomain.owner)
        let page = try await search.page()
        found += page.nodeOnlyKeyPaths
        request.cursor = page.nextCursor
      } while !request.cursor.isEmpty
      #expect(found == ["/nodes", "/removed", "/replaced"])
    }
  }
}
