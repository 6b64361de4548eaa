// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@testable import Filesystem

@Suite("Files addressed by id")
struct KnownFilesTests {
  private static func id(_ text: String, _ filesystem: Filesystem) async throws -> FileID {
    try await filesystem.stat(path(text), follow: false, for: InProcessDomain.owner).fileID
  }

  /// A name in a directory that is known by its id.
  private static func name(_ text: String, in directory: FileID) -> FileReference {
    FileReference(path(text), .init(directory, name: path(text).last))
  }

  @Test("The file is found after it or a directory above was renamed, even if another file has its path")
  func renamed() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let owner = InProcessDomain.owner
      try await filesystem.makeDirectory("/x")
      try await filesystem.makeDirectory("/x/a")
      try await filesystem.put("/x/a/f", [1])
      let (directory, file) = (try await Self.id("/x/a", filesystem), try await Self.id("/x/a/f", filesystem))
      func fileReference(_ name: String) -> FileReference { Self.name("/x/a/\(name)", in: directory) }
      #expect(try await filesystem.stat(fileReference("f"), follow: true, for: owner).fileID == file)

      try await filesystem.move("/x/a", to: "/x/b")
      try await filesystem.makeDirectory("/x/a")
      try await filesystem.put("/x/a/f", [2, 3])
      try await filesystem.move("/x", to: "/y")
      #expect(try await filesystem.stat(fileReference("f"), follow: true, for: owner).fileID == file)
      let itself = FileReference(path("/x/a/f"), .init(file))
      #expect(try await filesystem.stat(itself, follow: true, for: owner).size == 1)
      _ = try await filesystem.write([4], to: itself, at: 1, filesystem.asOwner)
      _ = try await filesystem.makeDirectory(
        fileReference("d"), mode: Mode(truncating: 0o755), parents: false, filesystem.asOwner)
      _ = try await filesystem.makeSymbolicLink(fileReference("l"), target: [0x66], filesystem.asOwner)
      _ = try await filesystem.makeLink(itself, as: fileReference("g"), filesystem.asOwner)
      _ = try await filesystem.rename(
        fileReference("g"), to: Self.name("/x/a/d/g", in: try await Self.id("/y/b/d", filesystem)),
        noReplace: true, filesystem.asOwner)
      try await filesystem.makeFile(fileReference("new"), mode: Mode(truncating: 0o644), filesystem.asOwner)
      try await filesystem.remove(fileReference("l"), expecting: .file, filesystem.asOwner)
      let listed = try await filesystem.list(
        FileReference(path("/x/a"), .init(directory)), after: [], count: 10, withInfo: false, for: owner)
      #expect(listed.entries.map(\.name.description).sorted() == ["d", "f", "new"])
      #expect(try await filesystem.get("/y/b/d/g") == [1, 4])
      #expect(try await filesystem.get("/y/a/f") == [2, 3])
      #expect(try await filesystem.names("/y/a") == ["f"])
    }
  }

  @Test("A removed file is not found, even if another one has its path")
  func removed() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let directory = try await filesystem.makeDirectory("/a").fileID
      try await filesystem.remove("/a")
      func expectGone() async {
        await #expect(throws: FilesystemError.notFound) {
          try await filesystem.stat(
            FileReference(path("/a"), .init(directory)), follow: false, for: InProcessDomain.owner)
        }
        await #expect(throws: FilesystemError.notFound) {
          try await filesystem.makeFile(
            Self.name("/a/x", in: directory), mode: Mode(truncating: 0o644), filesystem.asOwner)
        }
      }
      await expectGone()
      try await filesystem.makeDirectory("/a")
      await expectGone()
      #expect(try await filesystem.names("/a").isEmpty)
    }
  }

  @Test("A file can be deeper than any path allows, and can still be opened, written and renamed")
  func deep() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let name = "/" + String(repeating: "d", count: 250)
      var directory = FileID.rootDirectory
      for _ in 0..<20 {
        directory = try await filesystem.makeDirectory(
          Self.name(name, in: directory), mode: Mode(truncating: 0o755), parents: false, filesystem.asOwner
        ).fileID
      }
      let file = Self.name("/f", in: directory)
      try await filesystem.makeFile(file, mode: Mode(truncating: 0o644), filesystem.asOwner)
      let found = try await filesystem.file(file, for: InProcessDomain.owner)
      #expect(found.path.depth == 21 && found.path.bytes.count > TreePath.byteCountMax)
      _ = try await filesystem.write([1], to: file, at: 0, filesystem.asOwner)
      _ = try await filesystem.rename(file, to: path("/f"), noReplace: true, filesystem.asOwner)
      #expect(try await filesystem.get("/f") == [1])
    }
  }

  @Test("The cluster that stores the file finds it, as do the processes of a delegated directory")
  func clusters() async throws {
    try await DelegatedSite.with(before: { try await $0.put("/site/old", [1]) }) { site in
      let (root, filesystem) = (site.rootFilesystem, site.siteFilesystem)
      let owner = InProcessDomain.owner
      let home = try await Self.id("/site", filesystem)
      let directory = try await filesystem.makeDirectory("/site/a").fileID
      let old = try await Self.id("/site/old", filesystem)
      try await filesystem.put("/site/a/f", [1, 2])
      try await filesystem.move("/site/a", to: "/site/b")
      let inside = Self.name("/site/a/f", in: directory)
      #expect(try await filesystem.stat(inside, follow: false, for: owner).size == 2)
      let inHome = Self.name("/site/b", in: home)
      #expect(try await filesystem.stat(inHome, follow: false, for: owner).fileID == directory)
      let named = Self.name("/site", in: .rootDirectory)
      #expect(try await filesystem.stat(named, follow: false, for: owner).fileID == home)
      func redirection(_ fileReference: FileReference, _ filesystem: Filesystem) async throws -> Redirection? {
        do throws(FilesystemError) { _ = try await filesystem.stat(fileReference, follow: false, for: owner) } catch {
          if case .redirected(let redirection) = error { return redirection }
          throw error
        }
        return nil
      }
      // Files elsewhere belong to the cluster above.
      let outside = try await root.makeDirectory("/outside").fileID
      #expect(try await redirection(FileReference(path("/site/x"), .init(outside)), filesystem)?.directory == .root)
      #expect(try await redirection(inside, root)?.directory == DelegatedSite.path)
      let moved = FileReference(path("/site/former"), .init(old))
      #expect(try await filesystem.stat(moved, follow: false, for: owner).fileID == old)
      #expect(try await redirection(moved, root)?.resolvedPath == path("/site/old"))
    }
  }
}
