// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Trash rules and limits in delegations and drains")
struct TravellingSettingsTests {
  private static let sector: UInt64 = 4_096

  /// Runs `body` with a site that stores five sectors: a directory, a file and a credential.
  private func withSite(
    _ body: (DelegatedSite, _ directory: FileID) async throws -> Void
  ) async throws {
    try await DelegatedSite.with { site in
      let directory = try await site.siteFilesystem.makeDirectory("/site/d")
      try await site.siteFilesystem.put("/site/d/f", pattern(1, 3 * 4_096))
      try await site.siteFilesystem.add(site.domain.principal(.user, "/site/d/ann"))
      try await body(site, directory.fileID)
    }
  }

  /// Limits the site's directory in the parent cluster, which stores one sector below it: the site's credential.
  private func limit(_ site: DelegatedSite, sectors: UInt64) async throws {
    try await site.root.quotas.setQuota(below: site.directory, path: DelegatedSite.path, limit: sectors * Self.sector)
    while site.root.store.hasUncountedQuotas { try await site.root.quotas.countNextInodesForQuotas() }
  }

  /// Each limit as its path, used sectors and permitted sectors.
  private func limits(_ cluster: SectorCluster) async throws -> [String] {
    try await cluster.quotas.all().filter(\.isCounted).map {
      "\(String(decoding: $0.path, as: UTF8.self)) \($0.used / Self.sector)/\($0.limit / Self.sector)"
    }
  }

  /// Runs a drain one commit further each time, until a condition holds.
  private func drain(_ site: DelegatedSite, until isReached: () async throws -> Bool) async throws {
    for count in 1..<40 where try await !isReached() {
      let filesystem = try await site.anotherRootFilesystem()
      Breaker(after: count).install(in: filesystem)
      await #expect(throws: FilesystemError.taskStopped) { try await site.drain(by: filesystem) }
    }
  }

  private func expectRefusedDrain(_ site: DelegatedSite) async throws {
    do {
      try await site.drain()
      Issue.record("the limit was ignored")
    } catch FilesystemError.sector(.quotaExceeded) {}
    #expect(site.site.freeze == .open)
    #expect(try await !site.rootFilesystem.names("/").contains { $0.hasPrefix(".drain") })
    #expect(try await site.siteFilesystem.get("/site/d/f").count == 3 * 4_096)
  }

  @Test(
    "A drain that does not fit leaves no copies, and succeeds once it fits",
    arguments: ["before", "set", "lowered", "grown"])
  func refused(moment: String) async throws {
    try await self.withSite { site, _ in
      if moment != "set" { try await self.limit(site, sectors: 7) }
      if moment != "before" {
        let count = site.root.status().usedBytes
        try await self.drain(site) { site.root.status().usedBytes >= count + 4 * Self.sector }
      }
      if moment == "grown" {
        try await site.siteFilesystem.put("/site/d/more", [1])
      } else {
        try await self.limit(site, sectors: 5)
      }
      try await self.expectRefusedDrain(site)
      await #expect(throws: FilesystemError.self) {
        try await site.rootFilesystem.beginDrain(DelegatedSite.path, for: InProcessDomain.owner)
      }
      let image = try await site.image(by: site.siteFilesystem)
      try await self.limit(site, sectors: 8)
      try await site.drain()
      try await site.expectTakenBack(image)
      #expect(try await self.limits(site.root) == [moment == "grown" ? "/site 7/8" : "/site 6/8"])
    }
  }

  @Test("No limit stops a drain after its point of no return")
  func afterRetirement() async throws {
    try await self.withSite { site, directory in
      try await site.site.quotas.setQuota(below: directory, path: path("/site/d"), limit: Self.sector)
      let image = try await site.image(by: site.siteFilesystem)
      try await self.drain(site) { site.site.isRetired }
      try await site.root.quotas.setQuota(ofOwner: #require(InProcessDomain.owner.path), limit: 1)
      try await site.root.quotas.setQuota(below: .rootDirectory, path: .root, limit: 1)
      try await self.limit(site, sectors: 1)
      try await site.drain()
      try await site.expectTakenBack(image)
      #expect(try await self.limits(site.root).filter { $0.hasPrefix("/site") } == ["/site 6/1", "/site/d 4/1"])
    }
  }

  @Test("A drain takes over limits, and names those that end", arguments: [true, false])
  func limitsTravel(isByOwner: Bool) async throws {
    try await self.withSite { site, directory in
      try await site.site.quotas.setQuota(below: directory, path: path("/site/d"), limit: 2 * Self.sector)
      try await site.site.quotas.setQuota(below: site.directory, path: DelegatedSite.path, limit: 9 * Self.sector)
      try await site.site.quotas.setQuota(ofOwner: path("/bob"), limit: Self.sector)
      let task =
        isByOwner
        ? try await site.rootFilesystem.beginDrain(DelegatedSite.path, for: InProcessDomain.owner)
        : try await site.progress()
      _ = try await site.rootFilesystem.drain(DelegatedSite.path, task.record.file, from: nil, task)
      let kept = ["/site 6/9", "/site/d 4/2"] + (isByOwner ? ["/bob 0/1"] : [])
      #expect(try await self.limits(site.root) == kept)
      #expect(task.figures.notes.count { $0.contains(" ends") } == 3 - kept.count)
    }
  }

  @Test("A node reports no limit for files that another cluster stores", arguments: [false, true])
  func foreignFiles(siteOnlyStores: Bool) async throws {
    try await DelegatedSite.with(services: siteOnlyStores ? [.sector] : [.sector, .filesystem]) { root in
      try await root.makeDirectory("/site/old")
    } _: { site in
      let (filesystem, cluster) = siteOnlyStores ? (site.rootFilesystem, site.root) : (site.siteFilesystem, site.site)
      try await filesystem.makeDirectory("/site/new")
      try await cluster.quotas.setQuota(ofOwner: try #require(InProcessDomain.owner.path), limit: 99 * Self.sector)
      for (name, isOwn) in [("/site/old", siteOnlyStores), ("/site/new", !siteOnlyStores), ("/site", !siteOnlyStores)] {
        let limits = try await filesystem.statFilesystem(path(name), for: InProcessDomain.owner).limits
        #expect(limits?.count == (isOwn ? 1 : 0), "\(name)")
      }
    }
  }

  @Test("A new cluster gets only the limit of its directory and those of owners")
  func delegatedLimits() async throws {
    try await self.withSite { site, _ in
      try await site.root.quotas.setQuota(below: .rootDirectory, path: .root, limit: 1 << 30)
      try await site.root.quotas.setQuota(ofOwner: path("/bob"), limit: Self.sector)
      try await self.limit(site, sectors: 9)
      try await site.site.quotas.inheritQuotas(site.root.quotaSettings(for: site.siteFilesystem.identity))
      #expect(try await site.site.quotas.all().map(\.scope) == [.store, .owner(path("/bob").bytes)])
      let user = try site.domain.principal(.user, "/eve")
      try await site.rootFilesystem.add(user)
      await #expect(throws: SectorError.permissionDenied) { try await site.root.quotaSettings(for: user.credential) }
    }
  }

  @Test("A delegated directory follows the trash rule above unless it has its own, also after a drain")
  func trashRule() async throws {
    func keep(_ text: String, _ seconds: UInt32?, _ filesystem: Filesystem) async throws {
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: seconds)
      _ = try await filesystem.setAttributes(path(text), follow: true, change, filesystem.asOwner)
    }
    func rule(_ filesystem: Filesystem) async throws -> UInt32? {
      let place = try await filesystem.resolvedPath(of: path("/site/f"), for: InProcessDomain.owner, follow: false)
      return try await filesystem.trash.retentionSeconds(at: place)
    }
    try await DelegatedSite.with(before: { try await keep("/", 100, $0) }) { scene in
      let (root, site) = (scene.rootFilesystem, scene.siteFilesystem)
      #expect(try await rule(site) == 100)
      try await keep("/", nil, root)
      #expect(try await rule(site) == nil)
      try await keep("/site", 50, site)
      try await keep("/", 200, root)
      #expect(try await rule(site) == 50)
      try await keep("/site", nil, site)
      #expect(try await rule(site) == 50)
      try await InheritedTrashRules(filesystem: root).update(atOrBelow: .root)
      #expect(try await rule(site) == 200)
      try await scene.drain()
      try await root.removeCredential("/site/nas1")
      try await keep("/", 300, root)
      #expect(try await rule(root) == 300)
    }
  }

  @Test("A site that is cut off does not fail the job that copies trash rules")
  func trashRuleOfCutOffSite() async throws {
    var change = AttributeChange()
    change.trash = try TrashRule(keptSeconds: 100)
    try await DelegatedSite.with { [change] scene in
      let root = scene.rootFilesystem
      _ = try await root.cutOff(DelegatedSite.path, true, root.asOwner)
      _ = try await root.setAttributes(.root, follow: true, change, root.asOwner)
      let rules = InheritedTrashRules(filesystem: root)
      await #expect(throws: FilesystemError.self) { try await rules.update(DelegatedSite.path) }
      try await rules.update(atOrBelow: .root)
    }
  }
}
