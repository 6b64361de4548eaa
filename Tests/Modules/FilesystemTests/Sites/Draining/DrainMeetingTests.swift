// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Draining and other operations")
struct DrainMeetingTests {
  @Test("After a drain, the cluster above confirms the directory's credentials, and the retired one does not")
  func credentials() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.makeDirectory("/site/d")
      let ann = try site.domain.principal(.user, "/site/d/ann")
      try await filesystem.add(ann)
      let credential = ann.credential
      #expect(site.site.roles.confirms(credential))
      try await site.drain()
      #expect(site.root.roles.confirms(credential))
      // The retired cluster learns of the drain when it next reads its home directory.
      let home = try #require(await site.root.record(try await site.directory))
      site.site.roles.noteHomeAttributes(home.attributes.part)
      #expect(site.site.credentials.entry(credential.path) == nil)
      #expect(!site.site.roles.isAuthoritativeForCredential(credential.path) && !site.site.roles.confirms(credential))
      // The retired cluster still knows its own processes, as stored by the cluster above.
      #expect(site.site.credentials.entry(path("/site/nas1")) != nil)
      try await site.rootFilesystem.remove(credential.path, expecting: .credential, site.rootFilesystem.asOwner)
      #expect(!site.root.roles.confirms(credential) && !site.site.roles.confirms(credential))
    }
  }

  @Test("Expired credentials are copied but admit no principal")
  func expired() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.makeDirectory("/site/d")
      func shortLivedUser() throws -> TestPrincipal {
        try site.domain.principal(.user, "/site/d/ann", validity: Validity(from: .now, lifetime: .seconds(5)))
      }
      var ann = try shortLivedUser()
      // On a busy machine, the credential can expire before it is added.
      try await eventually("the user is added") {
        do {
          try await filesystem.add(ann)
          return true
        } catch {
          guard ann.credential.notAfter < .now else { throw error }
          ann = try shortLivedUser()
          return false
        }
      }
      while ann.credential.notAfter >= .now { try await Task.sleep(for: .milliseconds(100)) }
      // The expired credential could not be added again.
      await #expect(throws: FilesystemError.self) {
        try await filesystem.add(ann)
      }
      try await site.drain()
      #expect(try await site.rootFilesystem.get("/site/d/ann") == ann.file.bytes)
    }
  }

  @Test("A directory cannot be isolated during a drain, whichever path started the drain")
  func cutOff() async throws {
    try await DelegatedSite.with { site in
      let root = site.rootFilesystem
      _ = try await root.makeSymbolicLink(path("/top"), target: Array("/".utf8), root.asOwner)
      let task = try await root.beginDrain(path("/top/site"), for: InProcessDomain.owner)
      #expect(task.record.path == DelegatedSite.path)
      await #expect(throws: FilesystemError.drainRefused(.underWay)) {
        try await root.cutOff(DelegatedSite.path, true, root.asOwner)
      }
      try await root.cancel(task)
      #expect(try await root.cutOff(DelegatedSite.path, true, root.asOwner).isCutOff)
    }
  }

  @Test("A drain that cannot continue unfreezes the cluster, and can be cancelled without the key")
  func thaw() async throws {
    try await DelegatedSite.with { site in
      let (root, node) = (site.rootFilesystem, path("/node1"))
      let nested = try site.domain.principal(.process, "/site/d/nas9", services: [.sector])
      try await site.siteFilesystem.makeDirectory("/site/d")
      try await site.siteFilesystem.add(nested)
      try await site.site.setFreeze(.frozen, by: node)
      await #expect(throws: FilesystemError.drainRefused(.containsProcesses([path("/site/d/nas9")]))) {
        try await site.drain()
      }
      #expect(site.site.freeze == .open)

      try await site.site.setFreeze(.frozen, by: node)
      _ = try await root.cutOff(DelegatedSite.path, true, root.asOwner)
      try await root.cancelDrain(DelegatedSite.path, try await site.directory)
      #expect(site.site.freeze == .open)
    }
  }

  @Test("A directory of another generation than the recorded one is not drained")
  func anotherGeneration() async throws {
    try await DelegatedSite.with { site in
      try await site.siteFilesystem.put("/site/a", [1])
      let image = try await site.image(by: site.siteFilesystem)
      let root = site.rootFilesystem
      let file = try await site.directory
      let record = TaskRecord(kind: .drain, path: DelegatedSite.path, file: file, generation: Generation(9), started: 1)
      #expect(try TaskRecord(id: record.id, bytes: record.bytes) == record)
      let progress = TaskProgress(record)
      #expect(progress.start())
      #expect(try await root.drain(DelegatedSite.path, file, from: record.drainedGeneration, progress) == "")
      #expect(site.site.freeze == .open)
      #expect(try await site.image(by: site.siteFilesystem) == image)
      // Earlier releases recorded no generation.
      let former = TaskRecord(kind: .drain, path: DelegatedSite.path, file: file, started: 1)
      #expect(try TaskRecord(id: former.id, bytes: former.bytes) == former)
    }
  }

  @Test("Cancelling a drain unfreezes the cluster, even if the drain is no longer recorded")
  func leftFrozen() async throws {
    try await DelegatedSite.with { site in
      let root = site.rootFilesystem
      await #expect(throws: FilesystemError.notFound) {
        try await root.cancelDrain(DelegatedSite.path, for: InProcessDomain.owner)
      }
      try await site.site.setFreeze(.frozen, by: site.domain.process.credential.path)
      await #expect(throws: FilesystemError.sector(.frozen(DelegatedSite.generation))) {
        try await site.siteFilesystem.put("/site/a", [1])
      }
      _ = try await root.cancelDrain(DelegatedSite.path, for: InProcessDomain.owner)
      try await site.siteFilesystem.put("/site/a", [1])
      #expect(try site.root.tasks.all().isEmpty)
    }
  }

  @Test("Cancelling a drain looks the directory up once, so later changes of symbolic links do not matter")
  func linkedPath() async throws {
    try await DelegatedSite.with { site in
      let root = site.rootFilesystem
      _ = try await root.makeSymbolicLink(path("/top"), target: Array("/".utf8), root.asOwner)
      try await site.site.setFreeze(.frozen, by: site.domain.process.credential.path)
      let task = try await root.cancelDrain(path("/top/site"), for: InProcessDomain.owner)
      #expect(task.record.path == DelegatedSite.path)
      #expect(site.site.freeze == .open)
    }
  }

  @Test("A frozen cluster's processes can start after interrupted operations")
  func start() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.makeDirectory("/site/d")
      var upload = try await filesystem.beginUpload(
        path("/site/d/x"), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
      try await upload.append([UInt8](repeating: 1, count: 5 << 20))
      #expect(try site.site.store.inodes(flag: .pendingMark).count == 1)
      try await site.site.setFreeze(.frozen, by: path("/node1"))
      #expect(try await filesystem.removeAbandonedUploads(olderThan: 0) == 0)
      try await site.site.setFreeze(.open, by: path("/node1"))
      #expect(try await filesystem.removeAbandonedUploads(olderThan: 0) == 1)
    }
  }
}
