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

@Suite("The versions of emptied files")
struct EmptyingTests: TeamSuite {
  enum Route: CaseIterable { case path, openFile, gateway }

  private static let file = "/p/team/f"

  private static func bytes(sectors: Int) -> [UInt8] { [UInt8](repeating: 1, count: sectors * 4_096) }

  /// Limits Bob to the space that he uses, and some more sectors.
  private func fillQuotaOfBob(in group: SectorCluster, spare: UInt64 = 0) async throws {
    try await group.quotas.setQuota(ofOwner: path("/bob"), limit: 1 << 40)
    try await group.countAll()
    let used = try #require(try await group.quotas.all().first).used
    try await group.quotas.setQuota(ofOwner: path("/bob"), limit: used + spare * 4_096)
  }

  /// The content of a file's only version, which must be Bob's.
  private func version(of name: String = "f", in directory: String = "/p/team", _ bob: Person) async throws -> [UInt8] {
    let item = try #require(try await bob.kept(in: directory, of: name)[1])
    #expect(try await bob.attributes(item).rules.owner == path("/bob"))
    return try await bob.filesystem.get(item, as: bob.request.caller)
  }

  @Test("A version needs no spare space in its owner's quota", arguments: Route.allCases, [1, 600])
  func fullQuota(route: Route, sectors: Int) async throws {
    try await self.with { ann, bob, _, domain in
      let (filesystem, content) = (ann.filesystem, Self.bytes(sectors: sectors))
      try await bob.save("/p/team/old", 7)
      try await bob.remove("/p/team/old")
      try await filesystem.put(Self.file, content, as: bob.request)
      try await self.fillQuotaOfBob(in: filesystem.group)
      let emptied: FileInfo
      if route == .openFile {
        let process = OpenFilesTests.Process(filesystem)
        let opened = try await process.files.open(path(Self.file), writes: true, for: ann.request.caller)
        emptied = try await process.files.truncate(opened.address, to: 0, ann.request)
        await process.end()
      } else {
        let server = route == .path ? filesystem : try await self.gateway(to: filesystem, Gate(), domain)
        emptied = try await server.truncate(path(Self.file), to: 0, ann.request)
      }
      #expect(emptied.size == 0 && emptied.rules.owner == path("/ann"))
      #expect(try await self.version(bob) == content)
      #expect(try await bob.kept(in: "/p/team").keys.sorted() == [1, 7])
      #expect(EarlyDeletionRecord(recentIn: filesystem) == nil)
    }
  }

  @Test("The version of a file with holes or other names needs no spare space either", arguments: [false, true])
  func special(isLinked: Bool) async throws {
    try await self.with { ann, bob, _, _ in
      let filesystem = ann.filesystem
      try await filesystem.put(Self.file, Self.bytes(sectors: 1), as: bob.request)
      _ = try await filesystem.truncate(path(Self.file), to: 1 << 20, bob.request)
      if isLinked { try await bob.link(Self.file, "/p/team/g") }
      let content = try await filesystem.get(Self.file, as: bob.request.caller)
      try await self.fillQuotaOfBob(in: filesystem.group)
      if isLinked {
        try await ann.save(Self.file, 2)
      } else {
        _ = try await filesystem.truncate(path(Self.file), to: 0, ann.request)
      }
      #expect(try await self.version(bob) == content)
    }
  }

  @Test("A version that does not fit a directory's quota is logged and counted, and the save succeeds")
  func dropped() async throws {
    try await self.with { ann, bob, _, domain in
      let (filesystem, content) = (ann.filesystem, Self.bytes(sectors: 4))
      for name in ["a", "b", "c"] { try await filesystem.put("/p/team/\(name)", content, as: bob.request) }
      let team = try await ann.attributes("/p/team").fileID
      try await filesystem.group.quotas.setQuota(below: team, path: path("/p/team"), limit: 13 * 4_096)
      try await filesystem.group.countAll()
      let gateway = try await self.gateway(to: filesystem, Gate(), domain)
      let logged = Mutex<[TreePath?]>([])
      for (server, name) in [(filesystem, "a"), (gateway, "b"), (gateway, "c")] {
        server.trashKeeper.state.earlyDeletions.setReporter { deletion in logged.withLock { $0.append(deletion.writer) }
        }
        _ = try await server.truncate(path("/p/team/\(name)"), to: 0, ann.request)
        _ = try await server.write(content[...], to: path("/p/team/\(name)"), at: 0, ann.request)
      }
      try await filesystem.put("/p/team/a", content, as: bob.request)
      #expect(try await bob.kept(in: "/p/team").isEmpty)
      #expect(logged.withLock { $0 } == ["/ann", "/ann", "/ann", "/bob"].map { path($0) })
      #expect(EarlyDeletionRecord(recentIn: filesystem)?.itemCount == 4)
    }
  }

  @Test("Each concurrent write is in the version or in the file")
  func concurrentWrites() async throws {
    try await self.with { ann, bob, _, _ in
      try await bob.save(Self.file, 1)
      try await self.fillQuotaOfBob(in: bob.filesystem.group)
      try await withThrowingTaskGroup(of: Void.self) { group in
        for writer in UInt8(1)...4 {
          group.addTask {
            for number in writer * 10..<writer * 10 + 10 {
              _ = try await bob.filesystem.write([number], to: path(Self.file), at: nil, bob.request)
              if number == 13 { _ = try await ann.filesystem.truncate(path(Self.file), to: 0, ann.request) }
            }
          }
        }
        group.addTask { for number in 0..<10 { try await ann.save("/p/team/other-\(number)", 2) } }
        try await group.waitForAll()
      }
      let all = try await self.version(bob) + bob.filesystem.get(Self.file, as: bob.request.caller)
      #expect(all.sorted() == [1] + Array(10..<50))
    }
  }

  @Test("A write through another node is in the version, at whichever step it arrives")
  func interrupted() async throws {
    try await self.with { ann, bob, _, domain in
      let gate = Gate()
      let gateway = try await self.gateway(to: ann.filesystem, gate, domain)
      for count in 0..<1_000 {
        let (directory, file) = ("/p/team/\(count)", "/p/team/\(count)/f")
        try await ann.mkdir(directory)
        try await bob.save(file, 1)
        gate.interrupt(after: count) { _ = try? await bob.filesystem.write([2], to: path(file), at: nil, bob.request) }
        _ = try await gateway.truncate(path(file), to: 0, ann.request)
        guard gate.endInterruption() else { return #expect(count > 5) }
        let all = try await self.version(in: directory, bob) + bob.filesystem.get(file, as: bob.request.caller)
        #expect(all == [1, 2], "after \(count) requests")
      }
    }
  }

  @Test(
    "At a site, a version needs only the sector that the empty file counts", arguments: ["/site", "/site/d"],
    [0, 1, 100] as [UInt64])
  func site(directory: String, spare: UInt64) async throws {
    func prepare(_ filesystem: Filesystem) async throws {
      var change = AttributeChange()
      (change.mode, change.trash) = (Mode(truncating: 0o777), try TrashRule(keptSeconds: 86_400))
      _ = try await filesystem.setAttributes(path("/site"), follow: true, change, filesystem.asOwner)
    }
    try await DelegatedSite.with(before: prepare) { site in
      let (filesystem, content) = (site.siteFilesystem, Self.bytes(sectors: 4))
      let (ann, bob) = (Person("/ann", filesystem), Person("/bob", filesystem))
      try await ann.mkdir("/site/d")
      try await filesystem.put("\(directory)/f", content, mode: 0o666, as: bob.request)
      try await self.fillQuotaOfBob(in: site.site, spare: spare)
      #expect(try await filesystem.truncate(path("\(directory)/f"), to: 0, ann.request).size == 0)
      if spare > 0 {
        #expect(try await self.version(in: directory, bob) == content)
      } else {
        #expect(try await bob.kept(in: directory).isEmpty)
      }
      #expect(EarlyDeletionRecord(recentIn: filesystem)?.itemCount == (spare > 0 ? nil : 1))
      #expect(try site.markedCount == 0)
    }
  }
}
