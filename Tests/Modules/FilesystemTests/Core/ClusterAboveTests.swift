// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@testable import Filesystem

@Suite("Directories with their own cluster")
struct ClusterAboveTests {
  @Test("Existing contents stay in the cluster above, and new files are stored by the directory's own")
  func generations() async throws {
    try await DelegatedSite.with(before: { root in
      try await root.put("/site/old", [1])
      try await root.makeDirectory("/site/old-directory")
    }) { site in
      let filesystem = site.siteFilesystem
      try await filesystem.put("/site/new", [2, 3])
      try await filesystem.makeDirectory("/site/d")
      try await filesystem.put("/site/d/deep", [4])
      try await filesystem.put("/site/old-directory/x", [5])
      func info(_ text: String) async throws -> FileInfo {
        try await filesystem.stat(path(text), follow: true, for: InProcessDomain.owner)
      }
      #expect(try await info("/site").fileID.generation == .root)
      #expect(try await info("/site").servedByGeneration == DelegatedSite.generation)
      #expect(try await info("/site/old").fileID.generation == .root)
      #expect(try await info("/site/new").fileID.generation == DelegatedSite.generation)
      #expect(try await info("/site/new").linkCount == 1)
      #expect(try await info("/site/d/deep").fileID.generation == DelegatedSite.generation)
      // Directories that are not delegated still belong to the cluster above.
      #expect(try await info("/site/old-directory/x").fileID.generation == .root)
      #expect(try await filesystem.get("/site/old") == [1])
      #expect(try await filesystem.get("/site/new") == [2, 3])
      #expect(try await filesystem.get("/site/d/deep") == [4])
      #expect(try await filesystem.get("/site/old-directory/x") == [5])
      #expect(try await filesystem.names("/site").sorted() == ["d", "nas1", "new", "old", "old-directory"])
      #expect(try site.markedCount == 0)
    }
  }

  @Test("Files in a delegated directory can be renamed, replaced and removed")
  func changes() async throws {
    try await DelegatedSite.with(before: { try await $0.put("/site/old", [1]) }) { site in
      let filesystem = site.siteFilesystem
      try await filesystem.put("/site/a", [2])
      try await filesystem.put("/site/b", [3])
      try await filesystem.move("/site/a", to: "/site/c")
      #expect(try await filesystem.get("/site/c") == [2])
      try await filesystem.move("/site/c", to: "/site/b")
      #expect(try await filesystem.get("/site/b") == [2])
      try await filesystem.put("/site/b", [4])
      #expect(try await filesystem.get("/site/b") == [4])
      // A file of the directory's own cluster replaces one of the cluster above.
      try await filesystem.put("/site/old", [5])
      #expect(try await filesystem.get("/site/old") == [5])
      #expect(
        try await filesystem.stat(path("/site/old"), follow: true, for: InProcessDomain.owner).fileID.generation
          == DelegatedSite.generation)
      try await filesystem.makeDirectory("/site/d")
      await #expect(throws: FilesystemError.alreadyExists) { try await filesystem.makeDirectory("/site/d") }
      try await filesystem.put("/site/d/x", [6])
      await #expect(throws: FilesystemError.notEmpty) { try await filesystem.remove("/site/d") }
      try await filesystem.remove("/site/d/x")
      try await filesystem.remove("/site/d")
      try await filesystem.remove("/site/b")
      try await filesystem.remove("/site/old")
      #expect(try await filesystem.names("/site") == ["nas1"])
      #expect(try site.markedCount == 0)
    }
  }

  @Test("Moving a file into another cluster's directory needs a copy")
  func crossing() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.put("/site/a", [1])
      try await filesystem.makeDirectory("/site/d")
      await #expect(throws: FilesystemError.crossGeneration) { try await filesystem.move("/site/a", to: "/site/d/a") }
      #expect(try await filesystem.get("/site/a") == [1])
    }
  }

  @Test("Directories can move within a delegated one, but never into themselves")
  func movedDirectories() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      for name in ["/site/a", "/site/a/b", "/site/c", "/site/c/d"] { try await filesystem.makeDirectory(name) }
      try await filesystem.move("/site/a/b", to: "/site/c/d/b")
      await #expect(throws: FilesystemError.loop) { try await filesystem.move("/site/c/d", to: "/site/c/d/b/d") }
      #expect(try await filesystem.names("/site/c/d") == ["b"])
    }
  }

  @Test("The directory's own processes serve it, and redirect callers for everything else")
  func redirections() async throws {
    try await DelegatedSite.with { site in
      try await site.siteFilesystem.put("/site/f", [1])
      try await site.rootFilesystem.put("/elsewhere", [2])
      func directory(_ body: () async throws -> Void) async -> TreePath? {
        do { try await body() } catch FilesystemError.redirected(let redirection) { return redirection.directory } catch
        {}
        return nil
      }
      let root = site.rootFilesystem
      #expect(await directory { _ = try await root.get("/site/f") } == DelegatedSite.path)
      #expect(await directory { try await root.put("/site/g", []) } == DelegatedSite.path)
      #expect(await directory { _ = try await root.names("/site") } == DelegatedSite.path)
      #expect(await directory { _ = try await site.siteFilesystem.get("/elsewhere") } == .root)
      #expect(await directory { try await site.siteFilesystem.remove("/site") } == .root)
      // Both clusters know the delegated directory itself.
      let stat = try await root.stat(DelegatedSite.path, follow: true, for: InProcessDomain.owner)
      #expect(try await site.siteFilesystem.stat(DelegatedSite.path, follow: true, for: InProcessDomain.owner) == stat)
    }
  }

  @Test("Symbolic links across the border redirect the caller")
  func symbolicLinks() async throws {
    try await DelegatedSite.with { site in
      try await site.siteFilesystem.put("/site/f", [1])
      try await site.rootFilesystem.put("/elsewhere", [2])
      let request = site.rootFilesystem.asOwner
      _ = try await site.rootFilesystem.makeSymbolicLink(path("/link"), target: Array("site".utf8), request)
      _ = try await site.siteFilesystem.makeSymbolicLink(path("/site/out"), target: Array("../elsewhere".utf8), request)
      _ = try await site.siteFilesystem.makeSymbolicLink(path("/site/in"), target: Array("/site/f".utf8), request)
      #expect(try await site.siteFilesystem.get("/site/in") == [1])
      await #expect {
        try await site.rootFilesystem.get("/link/f")
      } throws: { error in
        guard case FilesystemError.redirected(let to) = error else { return false }
        return to.directory == DelegatedSite.path && to.resolvedPath == path("/site/f")
      }
      await #expect {
        try await site.siteFilesystem.get("/site/out")
      } throws: { error in
        guard case FilesystemError.redirected(let to) = error else { return false }
        return to.directory == .root && to.resolvedPath == path("/elsewhere")
      }
    }
  }

  @Test("Processes above serve the directory if its own processes store data that they cannot read")
  func sealedSite() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let filesystem = site.rootFilesystem
      try await filesystem.put("/site/f", [1])
      try await filesystem.makeDirectory("/site/d")
      try await filesystem.put("/site/d/g", [2])
      try await filesystem.move("/site/f", to: "/site/h")
      #expect(try await filesystem.get("/site/h") == [1])
      #expect(try await filesystem.get("/site/d/g") == [2])
      let info = try await filesystem.stat(path("/site/d/g"), follow: true, for: InProcessDomain.owner)
      #expect(info.fileID.generation == DelegatedSite.generation)
      #expect(try site.markedCount == 0)
    }
  }

  @Test("An operation is applied once, even if it is repeated at the other cluster")
  func operations() async throws {
    try await DelegatedSite.with { site in
      let session = try await site.site.openSession(owner: path("/owner"))
      func request(_ sequence: UInt64) -> OperationContext {
        OperationContext(caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: sequence))
      }
      let both = [site.siteFilesystem, try await site.anotherSiteFilesystem()]
      for filesystem in both {
        _ = try await filesystem.makeDirectory(
          path("/site/d"), mode: Mode(truncating: 0o755), parents: false, request(1))
      }
      for filesystem in both { try await filesystem.put("/site/f", [1], as: request(2), mustBeNew: true) }
      for filesystem in both {
        _ = try await filesystem.rename(path("/site/f"), to: path("/site/g"), noReplace: true, request(3))
      }
      for filesystem in both { try await filesystem.remove(path("/site/d"), expecting: .directory, request(4)) }
      #expect(try await site.siteFilesystem.names("/site").sorted() == ["g", "nas1"])
    }
  }

  @Test("Renaming and creating a file can be repeated if another cluster stores the directory")
  func repeatedInSealedSite() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let session = try await site.root.openSession(owner: path("/owner"))
      let (renaming, creating) = (
        OperationID(session: session, sequence: 1), OperationID(session: session, sequence: 2)
      )
      try await site.rootFilesystem.makeDirectory("/site/d")
      let file = try await site.rootFilesystem.put("/site/d/a", [1])
      var created: Set<FileID> = []
      for filesystem in [site.rootFilesystem, try await site.anotherRootFilesystem()] {
        let renamed = try await filesystem.rename(
          path("/site/d/a"), to: path("/site/d/b"), noReplace: true,
          OperationContext(caller: InProcessDomain.owner, operation: renaming))
        #expect(renamed.fileID == file.fileID)
        let process = OpenFilesTests.Process(filesystem)
        do {
          let opened = try await process.make("/site/d/new", isExclusive: true, operation: creating)
          #expect(opened.wasMade)
          created.insert(opened.info.fileID)
        } catch {
          await process.end()
          throw error
        }
        await process.end()
      }
      #expect(created.count == 1)
      #expect(try await site.rootFilesystem.names("/site/d").sorted() == ["b", "new"])
    }
  }

  @Test("A repeated operation is not applied again after the other cluster has forgotten its session")
  func forgottenSession() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let filesystem = site.rootFilesystem
      let session = try await site.root.openSession(owner: path("/owner"))
      let request = OperationContext(
        caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: 1))
      try await filesystem.makeDirectory("/site/d")
      try await filesystem.put("/site/d/a", [1])
      _ = try await filesystem.rename(path("/site/d/a"), to: path("/site/d/b"), noReplace: true, request)
      try await filesystem.move("/site/d/b", to: "/site/d/a")
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        for _ in 0..<site.site.store.configuration.sessionsPerOwnerMax {
          tasks.addTask { _ = try await site.site.openSession(owner: path("/owner")) }
        }
        try await tasks.waitForAll()
      }
      // The first service remembers that it has registered the session, the second one does not know it.
      for filesystem in [filesystem, try await site.anotherRootFilesystem()] {
        await #expect(throws: FilesystemError.sector(.sessionUnknown)) {
          _ = try await filesystem.rename(path("/site/d/a"), to: path("/site/d/b"), noReplace: true, request)
        }
      }
      #expect(try await filesystem.names("/site/d") == ["a"])
    }
  }
}
