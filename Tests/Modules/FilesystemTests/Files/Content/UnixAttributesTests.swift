// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Inodes
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Unix attributes of files")
struct UnixAttributesTests {
  private static func unix(_ filesystem: Filesystem, _ file: String) async throws -> UnixAttributes? {
    try await filesystem.stat(path(file), follow: false, for: InProcessDomain.owner).unix
  }

  private static func set(
    _ filesystem: Filesystem, _ file: String, _ unix: UnixAttributes? = nil, clearsSetID: Bool = false,
    as caller: CallerIdentity = InProcessDomain.owner
  ) async throws -> FileInfo {
    var change = AttributeChange()
    (change.unix, change.clearsSetID) = (unix, clearsSetID)
    return try await filesystem.setAttributes(path(file), follow: false, change, OperationContext(caller: caller))
  }

  private static func mode(_ bits: UInt32) -> Mode { Mode(truncating: bits) }

  /// Creates one inode of each possible kind.
  private static func make(_ filesystem: Filesystem, in directory: String, _ unix: UnixAttributes) async throws {
    let request = filesystem.asOwner
    _ = try await filesystem.makeDirectory(
      path("\(directory)/directory"), mode: self.mode(0o700), unix: unix, parents: false, request)
    _ = try await filesystem.makeSymbolicLink(path("\(directory)/link"), target: [1], unix: unix, request)
    try await filesystem.makeFile(path("\(directory)/file"), mode: self.mode(0o600), unix: unix, request)
    let process = OpenFilesTests.Process(filesystem)
    let creation = OpenFiles.Creation(mode: self.mode(0o600), unix: unix)
    let opened = try await process.files.open(
      path("\(directory)/open"), writes: true, creation: creation, for: InProcessDomain.owner)
    #expect(opened.info.unix != nil)
    #expect(try await process.files.stat(opened.address, for: InProcessDomain.owner).unix == opened.info.unix)
    await process.end()
  }

  private static let names = ["directory", "link", "file", "open"]

  @Test("Unix attributes are set at creation and returned with the file's information")
  func making() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let unix = UnixAttributes(uid: 7, gid: 8, mode: Self.mode(0o4751), kind: .characterDevice, device: 0x103)
      try await filesystem.makeDirectory("/d")
      try await Self.make(filesystem, in: "/d", unix)
      for name in Self.names { #expect(try await Self.unix(filesystem, "/d/\(name)") == unix, "\(name)") }
      let page = try await filesystem.list(
        path("/d"), after: [], count: 10, withInfo: true, for: InProcessDomain.owner)
      #expect(page.entries.count == 4 && page.entries.allSatisfy { $0.info?.unix == unix })
      let link = try await filesystem.makeLink(path("/d/file"), as: path("/other"), filesystem.asOwner)
      #expect(link.unix == unix && link.message.unix.device == 0x103)
      #expect(try await filesystem.write([1], to: path("/d/file"), at: 0, filesystem.asOwner).unix == unix)
      #expect(try await Self.unix(filesystem, "/d") == nil)
    }
  }

  @Test("New files inherit the group of a set-group-id directory")
  func groups() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/d")
      _ = try await Self.set(filesystem, "/d", UnixAttributes(uid: 1, gid: 2, mode: Self.mode(0o2755)))
      try await Self.make(filesystem, in: "/d", UnixAttributes(uid: 7, gid: 8, mode: Self.mode(0o751)))
      for name in Self.names {
        let mode = Self.mode(name == "directory" ? 0o2751 : 0o751)
        #expect(
          try await Self.unix(filesystem, "/d/\(name)") == UnixAttributes(uid: 7, gid: 2, mode: mode), "\(name)")
      }
    }
  }

  @Test("The owner can change single Unix attributes, and set-id bits are cleared on request")
  func changes() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.put("/file", [1], mode: 0o6766)
      #expect(try await Self.set(filesystem, "/file", UnixAttributes(uid: 7)).unix == UnixAttributes(uid: 7))
      _ = try await Self.set(filesystem, "/file", UnixAttributes(mode: Self.mode(0o6711)))
      let kept = UnixAttributes(uid: 7, mode: Self.mode(0o6711))
      #expect(try await Self.unix(filesystem, "/file") == kept)
      for change in [UnixAttributes(uid: 8), UnixAttributes()] {
        await #expect(throws: FilesystemError.permissionDenied) {
          try await Self.set(filesystem, "/file", change, as: .principal(path("/ann")))
        }
      }
      let changed = try await Self.set(filesystem, "/file", UnixAttributes(gid: 9), clearsSetID: true)
      #expect(changed.unix == UnixAttributes(uid: 7, gid: 9, mode: Self.mode(0o711)))
      // If the group may not execute the file, the set-group-id bit has another meaning and stays.
      #expect(changed.rules.mode == Self.mode(0o2766))
    }
  }

  @Test("Unix attributes are hidden from extended attributes, but share their space")
  func hidden() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let unix = UnixAttributes(uid: 7, gid: 8, mode: Self.mode(0o600))
      try await filesystem.makeFile(path("/file"), mode: Self.mode(0o600), unix: unix, filesystem.asOwner)
      let request = filesystem.asOwner
      func values() async throws -> ExtendedAttributes {
        try await filesystem.extendedAttributes(of: path("/file"), follow: true, for: InProcessDomain.owner)
      }
      #expect(try await values().messages.isEmpty)
      await #expect(throws: FilesystemError.invalid(field: "name")) {
        try await filesystem.changeExtendedAttribute(
          "blocktree.unix", of: path("/file"), follow: true, .remove, request)
      }
      let full = [UInt8](repeating: 1, count: RecordLimits.extendedAttributesByteCountMax - 80)
      let info = try await filesystem.changeExtendedAttribute(
        "user.a", of: path("/file"), follow: true, .set(full), request)
      #expect(info.unix == unix)
      #expect(try await values().messages.map(\.name) == ["user.a"])
      _ = try await filesystem.changeExtendedAttribute("user.a", of: path("/file"), follow: true, .remove, request)
      #expect(try await Self.unix(filesystem, "/file") == unix)
      try await filesystem.put("/full", [1])
      let most = full + [UInt8](repeating: 1, count: 30)
      _ = try await filesystem.changeExtendedAttribute("user.a", of: path("/full"), follow: true, .set(most), request)
      await #expect(throws: FilesystemError.limitReached("extended attributes")) {
        try await Self.set(filesystem, "/full", UnixAttributes(uid: 4_000_000_000, gid: 4_000_000_000))
      }
    }
  }

  @Test("Unix attributes survive new keys, names and contents; a replaced file loses its set-id bits")
  func kept() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/d")
      try await Self.make(filesystem, in: "/d", UnixAttributes(uid: 7, gid: 8, mode: Self.mode(0o6711), kind: .fifo))
      _ = try await filesystem.rekey(path("/d"), filesystem.asOwner)
      // This write gives the file its new key.
      _ = try await filesystem.write([4], to: path("/d/file"), at: 0, filesystem.asOwner)
      try await filesystem.move("/d", to: "/e")
      for name in Self.names { #expect(try await Self.unix(filesystem, "/e/\(name)")?.uid == 7, "\(name)") }
      let replaced = try await filesystem.put("/e/file", [5])
      #expect(replaced.unix == UnixAttributes(uid: 7, gid: 8, mode: Self.mode(0o711)))
      #expect(try await filesystem.put("/e/new", [5]).unix == nil)
    }
  }

  @Test("The change time is updated when a file gets or loses a name")
  func times() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      func change(_ file: String) async throws -> Int64 {
        try await filesystem.stat(path(file), follow: false, for: InProcessDomain.owner).changed
      }
      let written = try await filesystem.put("/a", [1]).changed
      _ = try await filesystem.makeLink(path("/a"), as: path("/b"), filesystem.asOwner)
      let linked = try await change("/a")
      #expect(linked > written)
      try await filesystem.remove("/b")
      let unlinked = try await change("/a")
      #expect(unlinked > linked)
      _ = try await filesystem.makeLink(path("/a"), as: path("/b"), filesystem.asOwner)
      let before = try await change("/a")
      try await filesystem.put("/c", [2])
      try await filesystem.move("/c", to: "/b")
      #expect(try await change("/a") > before)
    }
  }

  @Test("Unix attributes survive a drain of their directory")
  func drained() async throws {
    try await DelegatedSite.with { site in
      let unix = UnixAttributes(uid: 7, gid: 8, mode: Self.mode(0o600))
      try await Self.make(site.siteFilesystem, in: "/site", unix)
      try await site.drain()
      for name in Self.names { #expect(try await Self.unix(site.rootFilesystem, "/site/\(name)") == unix, "\(name)") }
    }
  }
}
