// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

private let bob = path("/bob")

extension Filesystem {
  fileprivate func info(at text: String) async throws -> FileInfo {
    try await self.stat(path(text), follow: false, for: InProcessDomain.owner)
  }

  fileprivate func giveKey(of text: String, to principal: TreePath) async throws {
    _ = try await self.grantPermission(path(text), to: .principal(principal), .read, withKey: true, self.asOwner)
  }

  fileprivate func runWaitingTasks() async {
    if let task = self.tasks.startNext() { await self.runDueTasks(from: task) }
  }

  /// The epoch of a file's key, if Bob has a readcap for it.
  fileprivate func epochKnownToBob(of file: FileID) async throws -> UInt32? {
    let record = try #require(try await self.newestRecord(file))
    return record.attributes.part.readcaps.contains { $0.principal == bob } ? record.content.part.keyEpoch : nil
  }
}

@Suite("Key changes that fail after their commit")
struct InterruptedKeyChangeTests {
  @Test("Another service replaces the keys below a directory that was rejoined by a failed call")
  func rejoined() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let root = site.rootFilesystem
      try await root.makeDirectory("/site/d")
      try await root.makeDirectory("/site/d/private")
      let before = try await root.put("/site/d/private/file", [1]).keyEpoch
      try await root.giveKey(of: "/site/d/private", to: path("/node1"))
      _ = try await root.cutOff(path("/site/d/private"), true, root.asOwner)
      site.siteGate.loseAnswers()
      await #expect(throws: FilesystemError.self) {
        try await root.cutOff(path("/site/d/private"), false, root.asOwner)
      }
      site.siteGate.open()

      let next = try await site.anotherRootFilesystem()
      #expect(try await !next.info(at: "/site/d/private").isCutOff)
      #expect(next.unfinishedTasks().count == 1)
      await next.runWaitingTasks()
      #expect(try await next.info(at: "/site/d/private/file").keyEpoch > before)
    }
  }

  @Test("A task that runs before the key change runs again after it, also if the call fails")
  func earlyRun() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let directory = try await filesystem.makeDirectory("/docs").fileID
      let before = try await filesystem.put("/docs/file", [1]).keyEpoch
      let holder = TaskRecord.RevokedPrincipal(principal: bob, keyID: nil)
      await #expect(throws: FilesystemError.sector(.notServing)) {
        try await filesystem.withRekeyTask(for: directory, at: path("/docs"), .cluster) {
          () async throws(FilesystemError) -> Void in
          await filesystem.runWaitingTasks()
          try await filesystem.revokeReadcaps(holder, from: directory)
          throw .sector(.notServing)
        }
      }
      #expect(try filesystem.group.tasks.all().count == 1)
      await filesystem.runWaitingTasks()
      #expect(try await filesystem.info(at: "/docs/file").keyEpoch > before)
      #expect(try filesystem.group.tasks.all().isEmpty)
    }
  }

  @Test("A call that fails after its commit stores another task if the first one is gone")
  func replacedTask() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let directory = try await filesystem.makeDirectory("/docs").fileID
      let before = try await filesystem.put("/docs/file", [1]).keyEpoch
      let holder = TaskRecord.RevokedPrincipal(principal: bob, keyID: nil)
      await #expect(throws: FilesystemError.sector(.notServing)) {
        try await filesystem.withRekeyTask(for: directory, at: path("/docs"), .cluster) {
          () async throws(FilesystemError) -> Void in
          // A member that does not lead cannot keep the task from ending.
          for task in filesystem.unfinishedTasks() { try await filesystem.cancel(task) }
          try await filesystem.revokeReadcaps(holder, from: directory)
          throw .sector(.notServing)
        }
      }
      #expect(try filesystem.group.tasks.all().count == 1)
      await filesystem.runWaitingTasks()
      #expect(try await filesystem.info(at: "/docs/file").keyEpoch > before)
    }
  }

  @Test("A retry stores a task if the task of the first attempt is gone", arguments: [false, true])
  func retried(rejoins: Bool) async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await filesystem.add(domain.principal(.user, "/bob"))
      try await filesystem.makeDirectory("/docs")
      let before = try await filesystem.put("/docs/file", [1]).keyEpoch
      try await filesystem.giveKey(of: "/docs", to: rejoins ? path("/node1") : bob)
      if rejoins { _ = try await filesystem.cutOff(path("/docs"), true, filesystem.asOwner) }
      let session = try await filesystem.group.openSession(owner: path("/owner"))
      let request = OperationContext(
        caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: 1))
      func attempt() async throws -> FileInfo {
        if rejoins { return try await filesystem.cutOff(path("/docs"), false, request) }
        return try await filesystem.revoke(path("/docs"), from: .principal(bob), request).info
      }
      let first = try await attempt()
      for task in filesystem.unfinishedTasks() { try await filesystem.cancel(task) }
      #expect(try await attempt().keyEpoch == first.keyEpoch)
      await filesystem.runWaitingTasks()
      #expect(try await filesystem.info(at: "/docs/file").keyEpoch > before)
    }
  }

  @Test("A key that a writer created during a failed revocation across clusters is not used afterwards")
  func acrossClusters() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let (root, writer) = (site.rootFilesystem, try await site.anotherRootFilesystem())
      try await root.add(site.domain.principal(.user, "/bob"))
      for round in 0..<64 {
        let name = "/site/d\(round)"
        let directory = try await root.makeDirectory(name).fileID
        try await root.giveKey(of: name, to: bob)
        let knownEpoch = Mutex(try #require(try await root.epochKnownToBob(of: directory)))
        site.siteGate.interrupt(after: round) {
          do {
            try await writer.put("\(name)/during", [1])
            if let epoch = try await writer.epochKnownToBob(of: directory) { knownEpoch.withLock { $0 = epoch } }
          } catch {
            Issue.record(error, "in round \(round)")
          }
          site.siteGate.loseAnswers()
        }
        _ = try? await root.revoke(path(name), from: .principal(bob), root.asOwner)
        let wasInterrupted = site.siteGate.endInterruption()
        site.siteGate.open()
        // The call may have failed before it removed the readcap.
        if try await root.epochKnownToBob(of: directory) == nil {
          try await writer.put("\(name)/after", [2])
          let epoch = try await writer.info(at: name).keyEpoch
          #expect(epoch > knownEpoch.withLock { $0 }, "in round \(round)")
        }
        if !wasInterrupted {
          #expect(round > 0, "The revocation made no request.")
          return
        }
      }
      Issue.record("The revocation makes more requests than expected.")
    }
  }
}
