// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("A change of a file that is being replaced in a site's top directory")
struct TopDirectoryRaceTests {
  private static var keeping: OperationContext {
    var request = OperationContext(caller: InProcessDomain.owner)
    request.replacementTrashPolicy = .filesAndEmptyDirectories
    request.defaultSecondsInTrash = 3_600
    return request
  }

  @Test("An append at any moment either fails a conditional write, or follows it")
  func conditional() async throws {
    try await DelegatedSite.with { site in
      let (one, other) = (site.siteFilesystem, try await site.anotherSiteFilesystem())
      var refusalCount = 0
      for round in 0..<100 {
        let name = "/site/f\(round)"
        let read = try await one.put(name, [1])
        site.rootGate.interrupt(after: round) {
          await #expect(throws: Never.self) { try await other.write([7], to: path(name), at: nil, other.asOwner) }
        }
        var expected: [UInt8] = [2, 7]
        do {
          try await one.put(name, [2], as: Self.keeping, replaced: ExpectedFile(read.fileID, at: read.version))
        } catch FilesystemError.fileChanged {
          expected = [1, 7]
          refusalCount += 1
        }
        guard site.rootGate.endInterruption() else { break }
        #expect(try await one.get(name) == expected, "round \(round)")
      }
      #expect((1..<100).contains(refusalCount))
    }
  }

  @Test("A node with outdated names changes no removed file while the parent is unreachable", arguments: [false, true])
  func outage(isInTrash: Bool) async throws {
    try await DelegatedSite.with { site in
      let (one, other) = (site.siteFilesystem, try await site.anotherSiteFilesystem())
      // A shorter file would count as a lock file, which skips the trash.
      try await other.put("/site/f", [UInt8](repeating: 1, count: 20))
      #expect(try await one.names("/site").contains("f"))
      let item = try await other.remove(
        path("/site/f"), expecting: .any, keeping: isInTrash ? .filesAndEmptyDirectories : .nothing, Self.keeping)
      #expect((item != nil) == isInTrash)
      try await other.put("/site/f", [2])
      site.rootGate.cutOff()
      await #expect(throws: FilesystemError.parentUnreachable) {
        try await one.write([7], to: path("/site/f"), at: nil, one.asOwner)
      }
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o600)
      await #expect(throws: FilesystemError.parentUnreachable) {
        try await one.setAttributes(path("/site/f"), follow: true, change, one.asOwner)
      }
      site.rootGate.open()
      _ = try await one.write([7], to: path("/site/f"), at: nil, one.asOwner)
      #expect(try await other.get("/site/f") == [2, 7])
    }
  }
}
