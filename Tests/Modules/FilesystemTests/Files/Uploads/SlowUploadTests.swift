// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Slow uploads")
struct SlowUploadTests {
  /// Nanoseconds, as in `MarkedInodeCleanup`.
  private static let age: Int64 = 60_000_000_000

  @Test("A slow upload does not count as abandoned while data arrives")
  func slow() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      var upload = try await filesystem.beginUpload(
        path("/site/slow"), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
      var data = [UInt8](repeating: 7, count: 2 * Upload.bufferByteCount + 1)
      try await upload.append(data)
      #expect(try site.markedCount == 1)
      for round in 0..<8 {
        site.clock.advance(seconds: 20)
        // Sometimes a little more than a sector, sometimes less.
        let part = [UInt8](repeating: UInt8(round), count: round.isMultiple(of: 2) ? 5_000 : 3_000)
        try await upload.append(part)
        data += part
        #expect(try await filesystem.settleMarks(olderThan: Self.age) == 0)
      }
      _ = try await upload.finish(modified: nil)
      #expect(try await filesystem.get("/site/slow") == data)
      #expect(try site.markedCount == 0)
    }
  }

  @Test(
    "An upload is completed although its session was dropped, unless an earlier attempt may have been applied",
    arguments: [true, false])
  func lostSession(isFirstAttempt: Bool) async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.put("/site/file", [1])
      var request = filesystem.asOwner
      request.operation = OperationID(session: try await filesystem.openSession(owner: path("/owner")), sequence: 1)
      request.isFirstAttempt = isFirstAttempt
      var upload = try await filesystem.beginUpload(
        path("/site/file"), mode: Mode(truncating: 0o644), mustBeNew: false, request)
      let data = [UInt8](repeating: 7, count: 2 * Upload.bufferByteCount + 1)
      try await upload.append(data)
      // The user runs many short commands.
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        for _ in 0..<site.site.store.configuration.sessionsPerOwnerMax {
          tasks.addTask { _ = try await filesystem.openSession(owner: path("/owner")) }
        }
        try await tasks.waitForAll()
      }
      site.clock.advance(seconds: 20)
      if isFirstAttempt {
        _ = try await upload.finish(modified: nil)
        #expect(try await filesystem.get("/site/file") == data)
      } else {
        await #expect(throws: FilesystemError.sector(.sessionUnknown)) { _ = try await upload.finish(modified: nil) }
        await upload.abandon()
        #expect(try await filesystem.get("/site/file") == [1])
      }
      #expect(try site.markedCount == 0)
    }
  }

  @Test("An upload continues when the cluster that stores its pieces can be reached again")
  func unreachableForAMoment() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let filesystem = site.rootFilesystem
      var upload = try await filesystem.beginUpload(
        path("/site/file"), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
      let data = [UInt8](repeating: 7, count: 2 * Upload.bufferByteCount + 1)
      site.siteGate.refuseCommits(.unreachable(DelegatedSite.generation))
      async let reopened: Void = {
        while site.siteGate.refusedCommitCount < 2 { try await Task.sleep(for: .milliseconds(10)) }
        site.siteGate.open()
      }()
      try await upload.append(data)
      try await reopened
      _ = try await upload.finish(modified: nil)
      #expect(try await filesystem.get("/site/file") == data)
      #expect(try site.markedCount == 0)
    }
  }

  @Test("An upload counts as abandoned after a minute without data")
  func brokenOff() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      var upload = try await filesystem.beginUpload(
        path("/site/slow"), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
      try await upload.append([UInt8](repeating: 7, count: 2 * Upload.bufferByteCount + 1))
      _ = try await filesystem.names("/site")
      site.clock.advance(seconds: 61)
      #expect(try await filesystem.settleMarks(olderThan: Self.age) == 1)
      #expect(try site.markedCount == 0)
      await #expect(throws: FilesystemError.self) { _ = try await upload.finish(modified: nil) }
      await upload.abandon()
    }
  }

  @Test("A clock that jumps ahead does not end an upload, and an abandoned one is still removed")
  func clockJump() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      let data = [UInt8](repeating: 7, count: 2 * Upload.bufferByteCount + 1)
      var upload = try await filesystem.beginUpload(
        path("/site/slow"), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
      try await upload.append(data)
      _ = try await filesystem.names("/site")
      site.clock.advance(seconds: 86_400)
      var patient = MarkedInodeScan(countMax: .max, confirmationTime: .seconds(3_600))
      for _ in 0..<2 {
        let found = try await filesystem.cleanUpMarkedInodes(&patient, stepsOlderThan: Self.age, uploadsOlderThan: nil)
        #expect(found.settled == 0)
      }
      _ = try await upload.finish(modified: nil)
      #expect(try await filesystem.get("/site/slow") == data)

      var lost = try await filesystem.beginUpload(
        path("/site/lost"), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
      try await lost.append(data)
      site.clock.advance(seconds: 61)
      var scan = MarkedInodeScan(countMax: .max, confirmationTime: .milliseconds(100))
      while try site.markedCount > 0 {
        _ = try await filesystem.cleanUpMarkedInodes(&scan, stepsOlderThan: Self.age, uploadsOlderThan: nil)
      }
      await lost.abandon()
    }
  }

  @Test("An abandoned upload is found among others, although each cleanup checks only a few")
  func brokenOffAmongOthers() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      var uploads: [Upload] = []
      for name in ["one", "two", "lost"] {
        var upload = try await filesystem.beginUpload(
          path("/site/\(name)"), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
        try await upload.append([UInt8](repeating: 7, count: 2 * Upload.bufferByteCount + 1))
        uploads.append(upload)
      }
      for _ in 0..<4 {
        site.clock.advance(seconds: 20)
        try await uploads[0].append([UInt8](repeating: 1, count: 5_000))
        try await uploads[1].append([UInt8](repeating: 2, count: 5_000))
      }
      var round = MarkedInodeScan(countMax: 1)
      var settled: [Int] = []
      for _ in 0..<4 {
        settled.append(
          try await filesystem.cleanUpMarkedInodes(&round, stepsOlderThan: Self.age, uploadsOlderThan: nil).settled)
      }
      #expect(settled == [0, 0, 1, 0])
      #expect(round.isUnderWay)
      #expect(try site.markedCount == 2)
      for upload in uploads { await upload.abandon() }
    }
  }

  @Test("A cluster whose members only store removes abandoned uploads, and keeps slow ones and files with a name")
  func onlyStoring() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let filesystem = site.rootFilesystem
      try await filesystem.makeDirectory("/site/d")
      // This file gets its name, but keeps its mark.
      site.siteGate.close(after: 1)
      try await filesystem.put("/site/named", [1])
      site.siteGate.open()
      func begin(_ name: String) async throws -> Upload {
        var upload = try await filesystem.beginUpload(
          path(name), mode: Mode(truncating: 0o644), mustBeNew: true, filesystem.asOwner)
        try await upload.append([UInt8](repeating: 7, count: 2 * Upload.bufferByteCount + 1))
        return upload
      }
      // The service that received these crashes.
      for name in ["/site/lost", "/site/d/lost"] { _ = try await begin(name) }
      var slow = try await begin("/site/slow")
      #expect(try site.markedCount == 4)
      var scan = AbandonedUploadScan()
      for _ in 1..<AbandonedUploadScan.unchangedScansMin {
        let count = try await NamelessFileCleanup(site.site).removeAbandonedUploads(&scan)
        #expect(count == 0)
      }
      try await slow.append([UInt8](repeating: 8, count: Upload.bufferByteCount))
      let count = try await NamelessFileCleanup(site.site).removeAbandonedUploads(&scan)
      #expect(count == 2)
      #expect(try site.markedCount == 2)
      let size = try await slow.finish(modified: nil).size
      #expect(size == UInt64(3 * Upload.bufferByteCount + 1))
      #expect(try await filesystem.get("/site/named") == [1])
    }
  }
}
