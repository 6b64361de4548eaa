// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("An open file that was renamed at a site")
struct RenamedAtSiteTests {
  @Test("It can be emptied and written while the parent is unreachable, and keeps its previous version")
  func outage() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.makeDirectory("/site/lab")
      try await filesystem.put("/site/lab/a", [UInt8](repeating: 1, count: 20))
      let process = OpenFilesTests.Process(filesystem, path: "/site/nas1")
      let file = try await process.open("/site/lab/a")
      try await filesystem.move("/site/lab/a", to: "/site/lab/b")
      site.rootGate.cutOff()
      var request = filesystem.asOwner
      request.replacementTrashPolicy = .filesAndEmptyDirectories
      request.defaultSecondsInTrash = 3_600
      await #expect(throws: Never.self) {
        _ = try await process.files.truncate(file, to: 0, request)
        try await process.write("new", to: file)
      }
      site.rootGate.open()
      await process.end()
      #expect(try await filesystem.get("/site/lab/b") == Array("new".utf8))
      let place = try await filesystem.resolvedPath(of: path("/site/lab"), for: InProcessDomain.owner, follow: false)
      let directory = try #require(place.found).state
      let entries = try await filesystem.newestEntries(in: directory)
      #expect(entries?.count(where: \.name.isInTrash) == 1)
    }
  }
}
