// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Access rules of replaced files")
struct InheritedAccessTests {
  private static let ann = CallerIdentity.principal(path("/ann"))

  private func share(_ text: String, mode: UInt32, _ filesystem: Filesystem) async throws -> AccessRules {
    var change = AttributeChange()
    change.mode = Mode(truncating: mode)
    change.group = path("/team")
    change.access = [AccessEntry(.principal(path("/ann")), [.read, .write])]
    _ = try await filesystem.setAttributes(path(text), follow: true, change, filesystem.asOwner)
    return try await self.rules(text, filesystem)
  }

  private func rules(_ text: String, _ filesystem: Filesystem) async throws -> AccessRules {
    try await filesystem.stat(path(text), follow: false, for: InProcessDomain.owner).rules
  }

  private func save(
    _ text: String, over former: String, _ inheritance: ReplacedFileInheritance?,
    as caller: CallerIdentity = InProcessDomain.owner,
    _ filesystem: Filesystem
  ) async throws -> AccessRules {
    try await filesystem.rename(
      path(text), to: path(former), noReplace: false, inheriting: inheritance, OperationContext(caller: caller)
    ).rules
  }

  @Test("A replacing file gets the old access rules in the same step, on request")
  func rename() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      for (inheritance, mode) in [(ReplacedFileInheritance.all, 0o600), (.groupAndAccessList, 0o644)] {
        try await filesystem.put("/f", [1])
        var expected = try await self.share("/f", mode: 0o600, filesystem)
        expected.mode = Mode(truncating: UInt32(mode))
        try await filesystem.put("/new", [2])
        #expect(try await self.save("/new", over: "/f", inheritance, filesystem) == expected)
        #expect(try await self.rules("/f", filesystem) == expected)
        #expect(try await filesystem.get("/f", as: Self.ann) == [2])
        try await filesystem.remove("/f")
      }
      // The default follows POSIX.
      try await filesystem.put("/f", [1])
      _ = try await self.share("/f", mode: 0o600, filesystem)
      let own = try await filesystem.put("/new", [2]).rules
      #expect(try await self.save("/new", over: "/f", nil, filesystem) == own)
    }
  }

  @Test("Private files, files with several names and non-files keep their own rules")
  func own() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.put("/f", [1])
      _ = try await self.share("/f", mode: 0o644, filesystem)
      let secret = try await filesystem.put("/secret", [2], mode: 0o600).rules
      for inheritance in [ReplacedFileInheritance.all, .groupAndAccessList] {
        #expect(try await self.save("/secret", over: "/f", inheritance, filesystem) == secret)
        await #expect(throws: FilesystemError.permissionDenied) { try await filesystem.get("/f", as: Self.ann) }
        try await filesystem.move("/f", to: "/secret")
        try await filesystem.put("/f", [1])
        _ = try await self.share("/f", mode: 0o644, filesystem)
      }
      let linked = try await filesystem.put("/linked", [3]).rules
      _ = try await filesystem.makeLink(path("/linked"), as: path("/other"), filesystem.asOwner)
      #expect(try await self.save("/linked", over: "/f", .all, filesystem) == linked)
      // Programs also name a new version with a link.
      try await filesystem.put("/shared", [1])
      let shared = try await self.share("/shared", mode: 0o644, filesystem)
      #expect(try await self.save("/f", over: "/shared", .groupAndAccessList, filesystem) == shared)
      try await filesystem.put("/f", [1])
      _ = try await filesystem.makeSymbolicLink(path("/link"), target: Array("other".utf8), filesystem.asOwner)
      #expect(try await self.save("/link", over: "/f", .all, filesystem).mode == Mode(truncating: 0o777))
    }
  }

  @Test("A file that another principal may write keeps its owner")
  func owners() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/open", mode: 0o777)
      try await filesystem.put("/open/f", [1])
      let shared = try await self.share("/open/f", mode: 0o600, filesystem)
      try await filesystem.put("/open/new", [2], as: OperationContext(caller: Self.ann))
      #expect(try await self.save("/open/new", over: "/open/f", .all, as: Self.ann, filesystem) == shared)
      #expect(try await filesystem.get("/open/f") == [2])
    }
  }

  @Test("Exchanging two names also transfers the access rules")
  func exchange() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.put("/f", [1], mode: 0o600)
      let shared = try await self.share("/f", mode: 0o600, filesystem)
      try await filesystem.put("/new", [2], mode: 0o600)
      _ = try await filesystem.rename(
        path("/new"), to: path("/f"), noReplace: true, exchanges: true, inheriting: .groupAndAccessList,
        filesystem.asOwner)
      #expect(try await self.rules("/f", filesystem) == shared)
      #expect(try await self.rules("/new", filesystem) == shared)
      #expect(try await filesystem.get("/f", as: Self.ann) == [2])
    }
  }

  @Test("Access rules are also transferred in a delegated directory")
  func site() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.put("/site/f", [1])
      let shared = try await self.share("/site/f", mode: 0o600, filesystem)
      try await filesystem.put("/site/new", [2])
      #expect(try await self.save("/site/new", over: "/site/f", .all, filesystem) == shared)
      #expect(try await self.rules("/site/f", filesystem) == shared)
    }
  }
}
