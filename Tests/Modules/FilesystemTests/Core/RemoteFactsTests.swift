// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Facts about files that another node stores")
struct RemoteFactsTests: TeamSuite {
  @Test("A gateway keeps versions, and copies a file only if it may be open", arguments: [false, true])
  func versions(isRefused: Bool) async throws {
    try await self.with { ann, _, _, domain in
      let gate = Gate()
      gate.hidesFacts.withLock { $0 = isRefused }
      let remote = Person("/ann", try await self.gateway(to: ann.filesystem, gate, domain))
      try await remote.save("/p/file", 1)
      let first = try await remote.attributes("/p/file").fileID
      try await remote.save("/p/file", 2)
      let version = try #require(try await ann.kept(in: "/p", of: "file")[1])
      #expect(try await (ann.attributes(version).fileID != first) == isRefused)
    }
  }

  @Test("An older folder has the parent's space and quota, which a refusal makes unknown")
  func olderFolder() async throws {
    try await DelegatedSite.with(before: { try await $0.makeDirectory("/site/old") }) { site in
      let folder = try await Person("/owner", site.siteFilesystem).attributes("/site/old").fileID
      try await Self.limit(folder, to: 8, in: site.root)
      let info = try await site.siteFilesystem.statFilesystem(path("/site/old"), for: InProcessDomain.owner)
      #expect(info.generation == .root && info.limits?.map(\.limit) == [8 * 4_096])
      site.rootGate.hidesFacts.withLock { $0 = true }
      #expect(try await site.siteFilesystem.statFilesystem(path("/site/old"), for: InProcessDomain.owner).limits == nil)
      try await site.siteFilesystem.put("/site/old/file", [1])
    }
  }

  /// The parent's node serves a storage-only site.
  @Test("Versions never block a save in a site's top directory, and leave no marks", arguments: [false, true])
  func savesAcrossClusters(onlyStores: Bool) async throws {
    var rule = AttributeChange()
    rule.trash = try TrashRule(keptSeconds: 86_400)
    try await DelegatedSite.with(services: onlyStores ? [.sector] : [.sector, .filesystem]) {
      _ = try await $0.setAttributes(path("/site"), follow: true, rule, $0.asOwner)
    } _: { site in
      try await Self.limit(site.siteFilesystem.home.fileID, to: 50, in: site.site)
      let owner = Person("/owner", onlyStores ? site.rootFilesystem : site.siteFilesystem)
      for round in 1...12 as ClosedRange<UInt8> {
        try await owner.filesystem.put("/site/sheet", [UInt8](repeating: round, count: 10 * 4_096), as: owner.request)
        #expect(try site.markedCount == 0)
      }
      #expect(try await owner.read("/site/sheet") == 12)
      let kept = try await owner.kept(in: "/site", of: "sheet").keys.sorted()
      #expect(kept.suffix(2) == [10, 11], "\(kept)")
    }
  }

  @Test(
    "A site makes room in its parent's quota only below its directory, and only with facts", arguments: [false, true])
  func roomInOlderFolder(isRefused: Bool) async throws {
    try await DelegatedSite.with {
      try await Self.keepTrash($0)
      for directory in ["/other", "/site/old"] { try await $0.makeDirectory(directory) }
      for file in ["/other/outside", "/site/old/inside"] { try await Self.addItem(file, $0) }
    } _: { site in
      try await Self.fill(site.root, for: "/owner")
      site.rootGate.hidesFacts.withLock { $0 = isRefused }
      #expect(try await Self.fits("/site/old/first", site.siteFilesystem) == !isRefused)
      #expect(try await !Self.fits("/site/old/second", site.siteFilesystem))
      let owner = Person("/owner", site.rootFilesystem)
      #expect(try await owner.kept(in: "/other").count == 1)
    }
  }

  @Test("The parent makes room for a storage-only site with the items of the cluster that is full")
  func roomAtStorageOnlySite() async throws {
    try await DelegatedSite.with(services: [.sector]) {
      try await Self.keepTrash($0)
      try await $0.makeDirectory("/site/old")
      try await Self.addItem("/site/old/item", $0)
    } _: { site in
      let (files, owner) = (site.rootFilesystem, Person("/owner", site.rootFilesystem))
      try await owner.mkdir("/site/new")
      try await Self.addItem("/site/new/item", files)
      for cluster in [site.root, site.site] { try await Self.fill(cluster, for: "/owner") }
      #expect(try await Self.fits("/site/new/first", files))
      #expect(try await !Self.fits("/site/new/second", files))
      #expect(try await owner.kept(in: "/site/old").count == 1)
      #expect(try await Self.fits("/beside", files))
      #expect(try await owner.kept(in: "/site/old").isEmpty)
    }
  }

  @Test("A site without its uplink makes room with the items in its subfolders, and skips those in its top directory")
  func roomWithoutUplink() async throws {
    try await DelegatedSite.with {
      try await Self.keepTrash($0)
    } _: { site in
      let (files, owner) = (site.siteFilesystem, Person("/owner", site.siteFilesystem))
      try await owner.mkdir("/site/new")
      for file in ["/site/top", "/site/new/item"] { try await Self.addItem(file, files) }
      try await Self.fill(site.site, for: "/owner")
      site.rootGate.cutOff()
      #expect(try await Self.fits("/site/new/first", files))
      #expect(try await !Self.fits("/site/new/second", files))
      site.rootGate.open()
      #expect(try await owner.kept(in: "/site").count == 1)
    }
  }

  @Test("A gateway makes room for concurrent writers and long uploads")
  func roomAtGateway() async throws {
    try await self.with { ann, _, _, domain in
      let (group, gateway) = (ann.filesystem.group, try await self.gateway(to: ann.filesystem, Gate(), domain))
      let content = [UInt8](repeating: 1, count: 600 * 4_096)
      for (name, size) in [("a", 4), ("b", 4), ("large", 600)] {
        try await ann.filesystem.put("/p/\(name)", Array(content.prefix(size * 4_096)), as: ann.request)
        try await ann.remove("/p/\(name)")
      }
      try await Self.fill(group, for: "/ann")
      try await withThrowingDiscardingTaskGroup { tasks in
        for number in 0..<8 { tasks.addTask { try await gateway.put("/p/new\(number)", [2], as: ann.request) } }
      }
      var upload = try await gateway.beginUpload(
        path("/p/long"), mode: Mode(truncating: 0o644), mustBeNew: true, ann.request)
      upload.announcedByteCount = UInt64(content.count)
      try await upload.append(content)
      _ = try await upload.finish(modified: nil)
      #expect(try await ann.kept(in: "/p").isEmpty)
    }
  }

  @Test("A failure while making room reaches the caller, at whichever request it begins")
  func failureWhileMakingRoom() async throws {
    try await self.withFullQuota { ann, gateway, gate in
      var failureCount = 0
      for count in 0..<200 {
        gate.interrupt(after: count) { gate.refuse(.internalFault("injected")) }
        defer { gate.open() }
        do {
          try await gateway.put("/p/new", [2], as: ann.request)
          break
        } catch {
          #expect(error as? FilesystemError == .sector(.internalFault("injected")), "after \(count) requests")
          if gate.passed > 0 { failureCount += 1 }
        }
      }
      _ = gate.endInterruption()
      #expect(failureCount > 0)
      let content = try await ann.filesystem.get("/p/new")
      #expect(content == [2])
    }
  }

  @Test("A conflict while making room is retried")
  func conflictWhileMakingRoom() async throws {
    try await self.withFullQuota { ann, gateway, gate in
      @Sendable func failAfterRefusal() {
        gate.interrupt(after: 0) {
          guard gate.passed > 0 else { return failAfterRefusal() }
          gate.refuse(.versionGone(.rootDirectory, version: 1, current: 2))
          Task {
            try await Task.sleep(for: .milliseconds(100))
            gate.open()
          }
        }
      }
      failAfterRefusal()
      try await gateway.put("/p/new", [2], as: ann.request)
      #expect(gate.endInterruption())
      #expect(try await ann.kept(in: "/p").isEmpty)
    }
  }

  /// Runs `body` with a gateway, while Ann's quota is full and has one item in the trash.
  private func withFullQuota(_ body: (Person, _ gateway: Filesystem, Gate) async throws -> Void) async throws {
    try await self.with { ann, _, _, domain in
      try await ann.filesystem.put("/p/old", [1], as: ann.request)
      try await ann.remove("/p/old")
      try await Self.fill(ann.filesystem.group, for: "/ann")
      let gate = Gate()
      try await body(ann, try await self.gateway(to: ann.filesystem, gate, domain), gate)
    }
  }

  private static func keepTrash(_ filesystem: Filesystem) async throws {
    var rule = AttributeChange()
    rule.trash = try TrashRule(keptSeconds: 86_400)
    for directory in ["/", "/site"] {
      _ = try await filesystem.setAttributes(path(directory), follow: true, rule, filesystem.asOwner)
    }
  }

  private static func addItem(_ file: String, _ filesystem: Filesystem) async throws {
    try await filesystem.put(file, [1])
    try await Person("/owner", filesystem).remove(file)
  }

  private static func fits(_ file: String, _ filesystem: Filesystem) async throws -> Bool {
    do { try await filesystem.put(file, [2]) } catch FilesystemError.sector(.quotaExceeded) { return false }
    return true
  }

  /// Limits a user to the space in use.
  private static func fill(_ cluster: SectorCluster, for user: String) async throws {
    try await cluster.quotas.setQuota(ofOwner: path(user), limit: 1 << 40)
    try await cluster.countAll()
    try await cluster.quotas.setQuota(ofOwner: path(user), limit: #require(try await cluster.quotas.all().first).used)
  }

  private static func limit(_ directory: FileID, to sectorCount: UInt64, in cluster: SectorCluster) async throws {
    try await cluster.quotas.setQuota(below: directory, path: path("/site"), limit: sectorCount * 4_096)
    while cluster.store.hasUncountedQuotas { try await cluster.quotas.countNextInodesForQuotas() }
  }
}
