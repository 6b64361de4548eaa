// SPDX-License-Identifier: Apache-2.0

import Actors
import BlocktreeSchema
import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Removing a file that the caller has read")
struct RemovedFileTests {
  /// - Parameter version: the expected version; nil for that of the description.
  private func remove(
    _ text: String, ifStill read: FileInfo, at version: Version? = nil, of filesystem: Filesystem,
    keeping: TrashPolicy = .nothing, _ request: OperationContext? = nil
  ) async throws {
    try await filesystem.remove(
      path(text), expecting: .unchanged(ExpectedFile(read.fileID, at: version ?? read.version)), keeping: keeping,
      request ?? filesystem.asOwner)
  }

  @Test("A file stays if its content or attributes have changed, or if another file has its name")
  func changed() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let first = try await filesystem.put("/f", [1])
      let written = try await filesystem.write([2], to: path("/f"), at: 0, filesystem.asOwner)
      await #expect(throws: FilesystemError.fileChanged) {
        try await self.remove("/f", ifStill: first, of: filesystem)
      }
      var closed = AttributeChange()
      closed.mode = Mode(truncating: 0o600)
      let last = try await filesystem.setAttributes(path("/f"), follow: false, closed, filesystem.asOwner)
      await #expect(throws: FilesystemError.fileChanged) {
        try await self.remove("/f", ifStill: written, of: filesystem)
      }
      // A version that the file never had.
      await #expect(throws: FilesystemError.fileChanged) {
        try await self.remove("/f", ifStill: last, at: Version(1_000), of: filesystem)
      }
      _ = try await filesystem.move("/f", to: "/old")
      try await filesystem.put("/f", [3])
      await #expect(throws: FilesystemError.fileChanged) {
        try await self.remove("/f", ifStill: last, of: filesystem)
      }
      #expect(try await filesystem.get("/f") == [3])
      // Only the name has changed.
      try await self.remove("/old", ifStill: last, of: filesystem)
      #expect(try await filesystem.names("/").contains("old") == false)
    }
  }

  @Test("A new key does not count as a change")
  func newKey() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/d")
      let read = try await filesystem.put("/d/f", [1])
      let task = try await filesystem.rekey(path("/d"), filesystem.asOwner).task
      #expect(try await filesystem.rekey(task.record, task) == "")
      let present = try #require(try await filesystem.newestRecord(read.fileID))
      #expect(present.version > read.version)
      try await self.remove("/d/f", ifStill: read, of: filesystem)
      #expect(try await filesystem.names("/d").isEmpty)
    }
  }

  @Test("The trash takes only an unchanged file")
  func trash() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/d")
      var kept = AttributeChange()
      kept.trash = try TrashRule(keptSeconds: 3_600)
      _ = try await filesystem.setAttributes(path("/d"), follow: true, kept, filesystem.asOwner)
      let first = try await filesystem.put("/d/f", [1])
      let last = try await filesystem.write([2], to: path("/d/f"), at: 0, filesystem.asOwner)
      await #expect(throws: FilesystemError.fileChanged) {
        try await self.remove("/d/f", ifStill: first, of: filesystem, keeping: .filesAndEmptyDirectories)
      }
      #expect(try await filesystem.get("/d/f") == [2])
      try await self.remove("/d/f", ifStill: last, of: filesystem, keeping: .filesAndEmptyDirectories)
      #expect(try await filesystem.names("/d").isEmpty)
    }
  }

  @Test("Either a removal or a write at the same time succeeds, never both")
  func race() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      for round in 1...20 {
        let read = try await one.put("/f", [0])
        async let removal: Bool = (try? await self.remove("/f", ifStill: read, of: one)) != nil
        async let write: Bool = (try? await other.write([1], to: path("/f"), at: 0, other.asOwner)) != nil
        let (isRemoved, isWritten) = await (removal, write)
        #expect(isRemoved != isWritten, "round \(round)")
        if isWritten { #expect(try await one.get("/f") == [1], "round \(round)") }
      }
    }
  }

  @Test(
    "All names of a file can be removed, one after the other", arguments: [("/d/a", "/b"), ("/site/a", "/site/d/b")])
  func names(first: String, second: String) async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let filesystem = site.rootFilesystem
      for directory in ["/d", "/site/d"] { try await filesystem.makeDirectory(directory) }
      try await filesystem.put(first, [1])
      let read = try await filesystem.makeLink(path(first), as: path(second), filesystem.asOwner)
      try await self.remove(first, ifStill: read, of: filesystem)
      #expect(try await filesystem.get(second) == [1])
      try await self.remove(second, ifStill: read, at: read.version.next, of: filesystem)
      await #expect(throws: FilesystemError.notFound) { _ = try await filesystem.get(second) }
    }
  }

  @Test("A name whose file is missing is removed, but not one that another file has taken")
  func missing() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let lost = try await filesystem.put("/f", [1])
      await #expect(throws: FilesystemError.fileChanged) {
        try await self.remove("/f", ifStill: lost, at: .absent, of: filesystem)
      }
      // No filesystem service removes an inode without its name.
      var commit = Commit()
      commit.removals = [lost.fileID]
      _ = try await filesystem.group.perform(commit, by: filesystem.identity)
      try await filesystem.put("/g", [2])
      await #expect(throws: FilesystemError.fileChanged) {
        try await self.remove("/g", ifStill: lost, at: .absent, of: filesystem)
      }
      #expect(try await filesystem.get("/g") == [2])
      try await self.remove("/f", ifStill: lost, at: .absent, of: filesystem)
      #expect(try await filesystem.names("/").contains("f") == false)
    }
  }

  @Test("A repeated request succeeds after the file was removed")
  func repetition() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let session = try await filesystem.openSession(owner: path("/owner"))
      let request = OperationContext(
        caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: 1))
      let read = try await filesystem.put("/f", [1])
      try await self.remove("/f", ifStill: read, of: filesystem, request)
      try await filesystem.put("/f", [2])
      try await self.remove("/f", ifStill: read, of: filesystem, request)
      #expect(try await filesystem.get("/f") == [2])
    }
  }

  @Test("A request with a missing or unsuitable condition is refused")
  func request() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let read = try await filesystem.put("/f", [1])
      let handler = FilesystemServiceHandler(
        filesystem.parts, OpenFiles(filesystem.parts, in: ActorRuntime(process: "/node1")),
        introduction: .init(rootCertificate: [], startFrom: { [] }))
      var removal = Blocktree_V1_RemoveRequest()
      removal.path = "/f"
      removal.kind = .unchanged
      await #expect(throws: FilesystemError.invalid(field: "expected")) {
        _ = try await handler.remove(removal, Invocation(caller: InProcessDomain.owner))
      }
      removal.expected.fileID = read.fileID.message
      removal.expected.version = read.version.rawValue
      for kind in [Blocktree_V1_RemoveKind.unspecified, .file, .any] {
        removal.kind = kind
        await #expect(throws: FilesystemError.invalid(field: "expected")) {
          _ = try await handler.remove(removal, Invocation(caller: InProcessDomain.owner))
        }
      }
      removal.kind = .unchanged
      _ = try await handler.remove(removal, Invocation(caller: InProcessDomain.owner))
      #expect(try await filesystem.names("/").contains("f") == false)
    }
  }
}
