// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Extended attributes")
struct ExtendedAttributesTests {
  private static func change(
    _ filesystem: Filesystem, _ file: String, _ name: String, _ change: ExtendedAttributes.Change,
    as caller: CallerIdentity = InProcessDomain.owner
  ) async throws {
    _ = try await filesystem.changeExtendedAttribute(
      name, of: path(file), follow: true, change, OperationContext(caller: caller))
  }

  private static func values(
    _ filesystem: Filesystem, _ file: String, as caller: CallerIdentity = InProcessDomain.owner
  ) async throws -> [String: [UInt8]] {
    try await filesystem.extendedAttributes(of: path(file), follow: true, for: caller).valuesByFullName
  }

  @Test("Attributes of files and directories can be set, created, replaced and removed")
  func changes() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.put("/file", [1])
      try await filesystem.makeDirectory("/directory")
      for file in ["/file", "/directory", "/"] {
        #expect(try await Self.values(filesystem, file).isEmpty)
        try await Self.change(filesystem, file, "user.one", .set([1]))
        try await Self.change(filesystem, file, "user.one", .set([2]))
        try await Self.change(filesystem, file, "user.two", .create([]))
        await #expect(throws: FilesystemError.alreadyExists) {
          try await Self.change(filesystem, file, "user.two", .create([3]))
        }
        try await Self.change(filesystem, file, "user.one", .replace([4]))
        #expect(try await Self.values(filesystem, file) == ["user.one": [4], "user.two": []])
        try await Self.change(filesystem, file, "user.one", .remove)
        for change in [ExtendedAttributes.Change.remove, .replace([5])] {
          await #expect(throws: FilesystemError.noSuchAttribute) {
            try await Self.change(filesystem, file, "user.one", change)
          }
        }
        #expect(try await Self.values(filesystem, file) == ["user.two": []])
      }
      #expect(try await filesystem.get("/file") == [1])
    }
  }

  @Test("Attributes follow the permissions of the file, even after it was renamed")
  func permission() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let ann = CallerIdentity.principal(path("/ann"))
      try await filesystem.put("/file", [1], mode: 0o644)
      try await Self.change(filesystem, "/file", "user.note", .set([1]))
      #expect(try await Self.values(filesystem, "/file", as: ann) == ["user.note": [1]])
      await #expect(throws: FilesystemError.permissionDenied) {
        try await Self.change(filesystem, "/file", "user.note", .remove, as: ann)
      }
      let process = OpenFilesTests.Process(filesystem)
      let file = try await process.open("/file")
      try await filesystem.remove("/file")
      _ = try await process.files.changeExtendedAttribute("user.note", of: file, .replace([2]), filesystem.asOwner)
      #expect(
        try await process.files.extendedAttributes(of: file, for: InProcessDomain.owner).valuesByFullName == [
          "user.note": [2]
        ])
      await process.end()
    }
  }

  @Test("Descriptions tell only the readers of a file whether it has attributes, and ignore the service's own")
  func presence() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let (owner, ann) = (InProcessDomain.owner, CallerIdentity.principal(path("/ann")))
      func expect(_ expected: Bool?, for caller: CallerIdentity, line: Int = #line) async throws {
        let info = try await filesystem.stat(path("/file"), follow: true, for: caller)
        let page = try await filesystem.list(path("/"), after: [], count: 100, withInfo: true, for: caller)
        let listed = try #require(page.entries.first { $0.fileID == info.fileID }?.info)
        #expect([info, listed].map(\.hasExtendedAttributes) == [expected, expected], "line \(line)")
      }
      try await filesystem.put("/file", [1], mode: 0o600)
      try await expect(false, for: owner)
      try await expect(nil, for: ann)
      var change = AttributeChange()
      change.unix = UnixAttributes(uid: 5)
      _ = try await filesystem.setAttributes(path("/file"), follow: true, change, filesystem.asOwner)
      try await expect(false, for: owner)
      try await Self.change(filesystem, "/file", "user.note", .set([]))
      try await expect(true, for: owner)
      try await expect(nil, for: ann)
      try await Self.change(filesystem, "/file", "user.note", .remove)
      try await expect(false, for: owner)
    }
  }

  @Test("Attribute names begin with \"user.\", and all attributes share 16 KiB")
  func limits() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.put("/file", [1])
      for name in ["", "user", "user.", "security.capability", "user.\0", "user." + String(repeating: "a", count: 251)]
      {
        await #expect(throws: FilesystemError.invalid(field: "name")) {
          try await Self.change(filesystem, "/file", name, .set([]))
        }
      }
      let limit = RecordLimits.extendedAttributesByteCountMax
      await #expect(throws: FilesystemError.tooLarge("value", limit: limit, found: limit + 1)) {
        try await Self.change(filesystem, "/file", "user.a", .set([UInt8](repeating: 1, count: limit + 1)))
      }
      let half = [UInt8](repeating: 1, count: limit / 2)
      try await Self.change(filesystem, "/file", "user.a", .set(half))
      await #expect(throws: FilesystemError.limitReached("extended attributes")) {
        try await Self.change(filesystem, "/file", "user.b", .set(half))
      }
      #expect(try await Self.values(filesystem, "/file") == ["user.a": half])
      _ = try await filesystem.makeSymbolicLink(path("/link"), target: Array("file".utf8), filesystem.asOwner)
      await #expect(throws: FilesystemError.wrongType) {
        try await filesystem.extendedAttributes(of: path("/link"), follow: false, for: InProcessDomain.owner)
      }
    }
  }

  @Test("Attributes survive new keys, renaming and changes of the contents")
  func kept() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/directory")
      try await filesystem.put("/directory/file", [1])
      let values: [String: [UInt8]] = ["user.note": [1, 2, 3]]
      for file in ["/directory", "/directory/file"] {
        try await Self.change(filesystem, file, "user.note", .set([1, 2, 3]))
      }
      _ = try await filesystem.rekey(path("/directory"), filesystem.asOwner)
      // This write gives the file its new key.
      _ = try await filesystem.write([4], to: path("/directory/file"), at: 1, filesystem.asOwner)
      #expect(try await Self.values(filesystem, "/directory/file") == values)
      // This creates a new inode.
      try await filesystem.put("/directory/file", [5])
      try await filesystem.move("/directory", to: "/moved")
      for file in ["/moved", "/moved/file"] { #expect(try await Self.values(filesystem, file) == values) }
    }
  }

  @Test("Attributes survive replaced contents while another cluster stores the key", arguments: 0..<3)
  func replacedAcrossClusters(commitCount: Int) async throws {
    try await DelegatedSite.with { site in
      let (root, below) = (site.rootFilesystem, site.siteFilesystem)
      try await below.put("/site/file", [1])
      try await Self.change(below, "/site/file", "user.note", .set([1]))
      _ = try await root.rekey(path("/site"), root.asOwner)
      try await below.refreshAncestors()
      // The write begins to replace the file's key. The parent cluster accepts only this many of the commits.
      site.rootGate.close(after: commitCount)
      _ = try? await below.write([2], to: path("/site/file"), at: 0, below.asOwner)
      site.rootGate.open()
      try await site.anotherSiteFilesystem().put("/site/file", [3])
      #expect(try await Self.values(below, "/site/file") == ["user.note": [1]])
    }
  }

  @Test("Attributes survive a drain of their directory")
  func drained() async throws {
    try await DelegatedSite.with { site in
      try await site.siteFilesystem.put("/site/file", [1])
      try await Self.change(site.siteFilesystem, "/site/file", "user.note", .set([1]))
      try await site.drain()
      #expect(try await Self.values(site.rootFilesystem, "/site/file") == ["user.note": [1]])
    }
  }
}
