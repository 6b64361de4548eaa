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

  /// The parent's node serves a storage-only site, and cannot make room there.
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
      #expect(onlyStores ? kept == [1, 2, 3] : kept.suffix(2) == [10, 11], "\(kept)")
    }
  }

  private static func limit(_ directory: FileID, to sectorCount: UInt64, in cluster: SectorCluster) async throws {
    try await cluster.formatLevels.raiseAsOnlyMember(to: .quotas)
    try await cluster.quotas.setQuota(below: directory, path: path("/site"), limit: sectorCount * 4_096)
    while cluster.store.hasUncountedQuotas { try await cluster.quotas.countNextInodesForQuotas() }
  }
}
