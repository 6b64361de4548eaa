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

@Suite("Exchanging two names")
struct ExchangeTests {
  private static func exchange(
    _ filesystem: Filesystem, _ first: String, _ second: String, as caller: CallerIdentity = InProcessDomain.owner
  ) async throws {
    _ = try await filesystem.rename(
      path(first), to: path(second), noReplace: true, exchanges: true, OperationContext(caller: caller))
  }

  @Test("An exchange swaps the targets of two names, for files and directories")
  func exchange() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      for directory in ["/a", "/b", "/a/c"] { try await filesystem.makeDirectory(directory) }
      try await filesystem.put("/a/file", Array("one".utf8))
      try await filesystem.put("/b/file", Array("two".utf8))
      try await filesystem.put("/a/c/deep", Array("deep".utf8))
      try await Self.exchange(filesystem, "/a/file", "/b/file")
      #expect(try await filesystem.get("/a/file") == Array("two".utf8))
      #expect(try await filesystem.get("/b/file") == Array("one".utf8))
      // Also a file and a directory that is not empty.
      try await Self.exchange(filesystem, "/b/file", "/a/c")
      #expect(try await filesystem.get("/a/c") == Array("one".utf8))
      #expect(try await filesystem.get("/b/file/deep") == Array("deep".utf8))
      // Both names in one directory.
      try await Self.exchange(filesystem, "/a/file", "/a/c")
      #expect(try await filesystem.get("/a/file") == Array("one".utf8))
      #expect(try await filesystem.get("/a/c") == Array("two".utf8))
      #expect(try await filesystem.names("/a").sorted() == ["c", "file"])
      try await Self.exchange(filesystem, "/a", "/b")
      #expect(try await filesystem.get("/b/c") == Array("two".utf8))
      for name in ["/b/c", "/b/file", "/a/file/deep", "/a/file", "/a", "/b"] { try await filesystem.remove(name) }
    }
  }

  @Test("Both names must exist, and neither may contain the other")
  func refusals() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await filesystem.makeDirectory("/a")
      try await filesystem.makeDirectory("/a/b")
      try await filesystem.put("/file", [1])
      await #expect(throws: FilesystemError.notFound) { try await Self.exchange(filesystem, "/file", "/nothing") }
      await #expect(throws: FilesystemError.notFound) { try await Self.exchange(filesystem, "/nothing", "/file") }
      await #expect(throws: FilesystemError.loop) { try await Self.exchange(filesystem, "/a", "/a/b") }
      await #expect(throws: FilesystemError.loop) { try await Self.exchange(filesystem, "/a/b", "/a") }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await Self.exchange(filesystem, "/file", "/a/b", as: .principal(path("/ann")))
      }
      try await filesystem.add(domain.principal(.user, "/a/ann"))
      await #expect(throws: FilesystemError.containsCredential) { try await Self.exchange(filesystem, "/file", "/a") }
      #expect(try await filesystem.get("/file") == [1])
    }
  }
}

@Suite("Links, free space and modes")
struct SmallThingsTests {
  @Test("Only the owner of a file can link it, with any mode")
  func links() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/open", mode: 0o777)
      try await filesystem.put("/file", [1], mode: 0o444)
      _ = try await filesystem.makeLink(path("/file"), as: path("/open/own"), filesystem.asOwner)
      #expect(try await filesystem.get("/open/own") == [1])
      let ann = OperationContext(caller: .principal(path("/ann")))
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.makeLink(path("/file"), as: path("/open/hers"), ann)
      }
    }
  }

  @Test("The free space includes a number of free inodes")
  func room() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let room = try await filesystem.statFilesystem(.root, for: InProcessDomain.owner)
      #expect(room.freeInodes > 0 && room.freeInodes <= room.freeBytes / UInt64(room.sectorSize))
    }
  }

  @Test("Free slots for tree nodes do not count as free space")
  func freeTreeNodes() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.put("/large", pattern(1, 1 << 20))
      let cluster = try #require(filesystem.member)
      let (slots, status) = (cluster.store.status(), cluster.status())
      #expect(slots.nodeSlotsFree > 0)
      let reusable = UInt64(slots.sectorSlotsFree + slots.sectorSlotsReclaimable) * 4_096
      #expect(VolumeUsage(status).freeBytes == status.bytesAvailableForData + reusable)
    }
  }

  @Test("The sum of used and free inodes cannot overflow, whatever another process reports")
  func reportedRoom() {
    let usage = VolumeUsage(usedBytes: 0, allocatedBytes: .max, diskFreeBytes: .max, inodes: .max)
    #expect(!usage.inodes.addingReportingOverflow(usage.freeBytes / 4_096).overflow)
  }

  @Test("A mode of 0 is used if it is set explicitly; otherwise the default applies")
  func mode() throws {
    #expect(try Mode(request: 0, exact: nil, default: 0o644).rawValue == 0o644)
    #expect(try Mode(request: 0o600, exact: nil, default: 0o644).rawValue == 0o600)
    #expect(try Mode(request: 0o600, exact: 0, default: 0o644).rawValue == 0)
    #expect(throws: FilesystemError.invalid(field: "exact_mode")) {
      try Mode(request: 0, exact: 0o10000, default: 0o644)
    }
  }
}
