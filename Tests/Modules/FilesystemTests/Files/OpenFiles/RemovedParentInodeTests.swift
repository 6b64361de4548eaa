// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Opening and locking files that the parent cluster has removed")
struct RemovedParentInodeTests {
  private static func request(_ kind: LockKind?) -> LockRequest {
    LockRequest(holder: .random(), kind: kind, range: 0..<10, owner: path("/owner"))
  }

  @Test("A removed file cannot be locked, has no conflicting lock, and can be unlocked")
  func locks() async throws {
    try await DelegatedSite.with(before: { try await $0.put("/site/old", [1]) }) { site in
      site.rootGate.hidesMissingInodes.withLock { $0 = true }
      let below = site.siteFilesystem
      let file = try await below.stat(path("/site/old"), follow: false, for: InProcessDomain.owner).fileID
      try await below.remove("/site/old")
      await #expect(throws: FilesystemError.sector(.notFound(file))) {
        try await below.changeLock(Self.request(.exclusive), on: file)
      }
      #expect(try await below.conflictingLock(against: Self.request(.exclusive), on: file) == nil)
      #expect(try await below.changeLock(Self.request(nil), on: file).token == 0)

      // A refusal for a file that still exists is reported.
      let outside = try await site.rootFilesystem.put("/outside", [2]).fileID
      await #expect(throws: FilesystemError.permissionDenied) {
        try await below.changeLock(Self.request(nil), on: outside)
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await below.conflictingLock(against: Self.request(.exclusive), on: outside)
      }
    }
  }

  @Test("Opening reports that a file was removed right after it was created")
  func created() async throws {
    // Only directories from before the delegation are stored by the parent cluster, so each round needs its own.
    let roundsMax = 32
    try await DelegatedSite.with { root in
      for round in 0..<roundsMax { try await root.makeDirectory("/site/d\(round)") }
    } _: { site in
      site.rootGate.hidesMissingInodes.withLock { $0 = true }
      let process = OpenFilesTests.Process(site.siteFilesystem, path: "/site/nas1")
      let other = try await site.anotherSiteFilesystem()
      var notFoundCount = 0
      for round in 0..<roundsMax {
        let name = "/site/d\(round)/file"
        site.rootGate.interrupt(after: round) { try? await other.remove(name) }
        do { _ = try await process.make(name) } catch FilesystemError.notFound {
          notFoundCount += 1
        } catch {
          Issue.record(error, "in round \(round)")
        }
        if !site.rootGate.endInterruption() { break }
      }
      #expect(notFoundCount > 0)
      await process.end()
    }
  }
}
