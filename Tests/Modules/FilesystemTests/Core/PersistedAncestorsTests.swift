// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import Sectors
import TestClusters
import Testing
import Trust

@testable import Filesystem

@Suite("Cached copies of the directories above")
struct PersistedAncestorsTests {
  private static func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

  /// Runs `body` with a site that has some files, and with the copies that its service stores of the directories
  /// above.
  private static func with(_ body: (DelegatedSite, PersistedAncestors) async throws -> Void) async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.makeDirectory("/site/d")
      try await filesystem.put("/site/d/deep", Self.bytes("deep"))
      try await filesystem.put("/site/direct", Self.bytes("direct"))
      // More names than fit into four sectors, so that the directory has an integrity tree.
      for number in 0..<300 { try await filesystem.put("/site/n\(number)", []) }
      try await filesystem.refreshAncestors()
      try await body(site, try #require(await AncestorPersistence(filesystem).fetch()))
    }
  }

  @Test("A restarted service serves its files from the copies while the clusters above are unreachable")
  func restored() async throws {
    try await Self.with { site, copies in
      #expect(copies.homeAndAncestorRecords.count == 2 && copies.homeContent?.nodes.isEmpty == false)
      site.rootGate.cutOff()
      let without = try await site.anotherSiteFilesystem()
      await #expect(throws: FilesystemError.self) { try await without.get("/site/d/deep") }
      let filesystem = try await site.anotherSiteFilesystem()
      try AncestorPersistence(filesystem).restore(copies)
      #expect(try await filesystem.get("/site/d/deep") == Self.bytes("deep"))
      #expect(try await filesystem.get("/site/direct") == Self.bytes("direct"))
      try await filesystem.put("/site/d/new", Self.bytes("new"))
      #expect(try await filesystem.get("/site/d/new") == Self.bytes("new"))
      // Without the cluster above, a name cannot be known to be missing, and no new one can be created.
      await #expect(throws: FilesystemError.self) { try await filesystem.get("/site/unknown") }
      await #expect(throws: FilesystemError.self) { try await filesystem.makeDirectory("/site/other") }
      site.rootGate.open()
      try await filesystem.makeDirectory("/site/other")
    }
  }

  @Test("The cluster above is not asked for a cached name when a file is added to that directory")
  func unasked() async throws {
    try await Self.with { site, copies in
      site.rootGate.cutOff()
      let filesystem = try await site.anotherSiteFilesystem()
      try AncestorPersistence(filesystem).restore(copies)
      // Do not refresh the copies meanwhile.
      filesystem.ancestors.noteFailure()
      site.rootGate.interrupt(after: 0) {}
      try await filesystem.put("/site/d/new", Self.bytes("new"))
      #expect(!site.rootGate.endInterruption(), "It was asked.")
    }
  }

  @Test("Cached names are used only while they are valid")
  func names() async throws {
    try await Self.with { site, _ in
      let filesystem = site.siteFilesystem
      #expect(try await filesystem.get("/site/direct") == Self.bytes("direct"))
      #expect(try await filesystem.get("/site/n1") == Self.bytes(""))
      try await filesystem.refreshAncestors()
      let copies = try #require(await AncestorPersistence(filesystem).fetch())
      #expect(!copies.homeEntryLinkVersions.isEmpty)
      try await filesystem.move("/site/direct", to: "/site/renamed")
      site.rootGate.cutOff()
      let another = try await site.anotherSiteFilesystem()
      try AncestorPersistence(another).restore(copies)
      let names = Set(another.names.all.keys.map(\.description))
      #expect(names.contains("n1") && names.count == copies.homeEntryLinkVersions.count)
      site.rootGate.open()
      // The service asks again, because the inode says that the directory has changed.
      #expect(try await another.get("/site/renamed") == Self.bytes("direct"))
      await #expect(throws: FilesystemError.notFound) { try await another.get("/site/direct") }
    }
  }

  @Test("A refresh reads only what has changed")
  func incremental() async throws {
    try await Self.with { site, former in
      let filesystem = site.siteFilesystem
      try await filesystem.put("/site/one-more", [])
      try await filesystem.refreshAncestors()
      let copies = try #require(await AncestorPersistence(filesystem).fetch())
      let (old, new) = (try #require(former.homeContent).sectors, try #require(copies.homeContent).sectors)
      let changed = new.count { old[$0.key] != $0.value }
      #expect(changed == 1 && new.count >= old.count)
      #expect(await AncestorPersistence(filesystem).fetch() == copies)
    }
  }

  @Test("Copies of other directories and changed copies are refused")
  func refused() async throws {
    try await Self.with { site, copies in
      site.rootGate.cutOff()
      var shortened = copies
      shortened.homeAndAncestorRecords.removeLast()
      var swapped = copies
      swapped.homeAndAncestorRecords.reverse()
      var damaged = copies
      for index in damaged.homeContent?.sectors.keys.sorted().prefix(1) ?? [] {
        damaged.homeContent?.sectors[index]?[7] ^= 1
      }
      var incomplete = copies
      incomplete.homeContent?.nodes = [:]
      for copies in [shortened, swapped, damaged, incomplete] {
        let filesystem = try await site.anotherSiteFilesystem()
        #expect(throws: FilesystemError.self) { try AncestorPersistence(filesystem).restore(copies) }
        await #expect(throws: FilesystemError.self) { try await filesystem.get("/site/d/deep") }
      }
    }
  }

  @Test("After a failed refresh, callers do not wait for another one")
  func stale() async throws {
    try await Self.with { site, copies in
      site.rootGate.cutOff()
      let filesystem = try await site.anotherSiteFilesystem()
      try AncestorPersistence(filesystem).restore(copies)
      #expect(filesystem.ancestors.use() == .mustBeRead)
      await #expect(throws: FilesystemError.self) { try await filesystem.refreshAncestors() }
      #expect(filesystem.ancestors.use() == .usable)
      site.rootGate.open()
      try await filesystem.refreshAncestors()
      #expect(filesystem.ancestors.use() == .usable)
    }
  }
}
