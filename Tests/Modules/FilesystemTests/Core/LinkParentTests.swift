// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@testable import Filesystem

@Suite("Symbolic links with a parent step after a name")
struct LinkParentTests {
  private func link(_ name: String, to target: String, in filesystem: Filesystem) async throws {
    _ = try await filesystem.makeSymbolicLink(path(name), target: Array(target.utf8), filesystem.asOwner)
  }

  @Test("The name is looked up, and must be a directory that the caller may pass")
  func lookedUp() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      for name in ["/releases", "/releases/2"] { try await filesystem.makeDirectory(name) }
      try await filesystem.makeDirectory("/closed", mode: 0o700)
      try await filesystem.makeDirectory("/closed/sub")
      try await filesystem.put("/releases/config", [1])
      try await filesystem.put("/config", [2])
      try await self.link("/current", to: "releases/2", in: filesystem)
      let other = CallerIdentity.principal(path("/bob"))
      let cases: [(String, FilesystemError?)] = [
        ("current", nil), ("missing", .notFound), ("config", .notDirectory), ("closed", .permissionDenied),
        ("closed/sub/..", .permissionDenied), ("closed/missing/..", .permissionDenied),
      ]
      for (index, (start, expected)) in cases.enumerated() {
        try await self.link("/\(index)", to: "\(start)/../config", in: filesystem)
        do {
          let content: [UInt8] = try await filesystem.get("/\(index)", as: other)
          #expect(content == [1] && expected == nil, "\(start)")
        } catch { #expect(error as? FilesystemError == expected, "\(start)") }
      }
      #expect(try await filesystem.get("/4") == [2])
      for name in ["config", "current", "missing"] {
        try await self.link("/to-\(name)", to: "\(name)/", in: filesystem)
      }
      await #expect(throws: FilesystemError.notDirectory) { try await filesystem.get("/to-config") }
      await #expect(throws: FilesystemError.notFound) { try await filesystem.put("/to-missing", [3]) }
      #expect(try await filesystem.stat(path("/to-current"), follow: true, for: other).type == .directory)
    }
  }

  @Test("Names in a delegated directory are looked up, and a redirect names a plain path")
  func redirects() async throws {
    try await DelegatedSite.with { site in
      try await site.rootFilesystem.put("/f", [1])
      try await self.link("/back", to: "site/../f", in: site.rootFilesystem)
      #expect(try await site.rootFilesystem.get("/back") == [1])
      for name in ["/site/releases", "/site/releases/2"] { try await site.siteFilesystem.makeDirectory(name) }
      try await self.link("/site/current", to: "releases/2", in: site.siteFilesystem)
      try await self.link("/broken", to: "site/missing/../../f", in: site.rootFilesystem)
      await #expect(throws: FilesystemError.notFound) { try await site.rootFilesystem.get("/broken") }
      try await self.link("/down", to: "site/current/../f", in: site.rootFilesystem)
      await #expect {
        try await site.rootFilesystem.get("/down")
      } throws: { error in
        guard case FilesystemError.redirected(let to) = error else { return false }
        return to.resolvedPath == path("/site/releases/f")
      }
    }
  }
}
