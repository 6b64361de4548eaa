// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Moving files to where other principals have the key")
struct KeyReadersTests {
  private let ann = OperationContext(caller: .principal(path("/ann")))
  private let bob = OperationContext(caller: .principal(path("/bob")))

  /// All principals may write `/team`. Ann has the key of `/k` and may write there, too.
  private func withKey(_ body: (Filesystem) async throws -> Void) async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      for name in ["/ann", "/bob"] { try await filesystem.add(domain.principal(.user, name)) }
      try await filesystem.makeDirectory("/team", mode: 0o777)
      try await filesystem.makeDirectory("/k", mode: 0o777)
      _ = try await filesystem.grantPermission(
        path("/k"), to: .principal(path("/ann")), .all, withKey: true, filesystem.asOwner)
      try await filesystem.put("/team/f", [1], mode: 0o600, as: self.bob)
      try await body(filesystem)
    }
  }

  private func expectStays(
    _ filesystem: Filesystem, _ from: String, to: String, as request: OperationContext, accepts: Bool = false,
    _ location: SourceLocation = #_sourceLocation
  ) async {
    await #expect(throws: FilesystemError.moreReaders([path("/ann")]), sourceLocation: location) {
      try await filesystem.rename(path(from), to: path(to), noReplace: true, acceptsReaders: accepts, request)
    }
  }

  @Test("Another principal cannot move a file there, even with explicit consent")
  func others() async throws {
    try await self.withKey { filesystem in
      await self.expectStays(filesystem, "/team/f", to: "/k/f", as: self.ann)
      await self.expectStays(filesystem, "/team/f", to: "/k/f", as: self.ann, accepts: true)
      // The file cannot be moved inside a directory, either, which may contain other principals' files.
      try await filesystem.makeDirectory("/team/d", mode: 0o777, as: self.ann)
      try await filesystem.move("/team/f", to: "/team/d/f")
      await self.expectStays(filesystem, "/team/d", to: "/k/d", as: self.ann, accepts: true)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.get("/team/d/f", as: self.ann.caller)
      }
    }
  }

  @Test("The owner can move a file there with explicit consent")
  func owner() async throws {
    try await self.withKey { filesystem in
      await self.expectStays(filesystem, "/team/f", to: "/k/f", as: self.bob)
      _ = try await filesystem.rename(
        path("/team/f"), to: path("/k/f"), noReplace: true, acceptsReaders: true, self.bob)
      #expect(try await filesystem.get("/k/f", as: self.ann.caller) == [1])
      // A move within the directory adds no readers.
      _ = try await filesystem.rename(path("/k/f"), to: path("/k/g"), noReplace: true, self.bob)
    }
  }

  @Test("A link there needs the same consent")
  func link() async throws {
    try await self.withKey { filesystem in
      await #expect(throws: FilesystemError.moreReaders([path("/ann")])) {
        try await filesystem.makeLink(path("/team/f"), as: path("/k/f"), self.bob)
      }
      _ = try await filesystem.makeLink(path("/team/f"), as: path("/k/f"), acceptsReaders: true, self.bob)
      #expect(try await filesystem.get("/k/f", as: self.ann.caller) == [1])
    }
  }

  @Test("No consent is needed if the principals could already read the file or have its key")
  func noNewReaders() async throws {
    try await self.withKey { filesystem in
      try await filesystem.put("/team/open", [2], mode: 0o644, as: self.bob)
      _ = try await filesystem.rename(path("/team/open"), to: path("/k/open"), noReplace: true, self.bob)
      try await filesystem.makeDirectory("/j", mode: 0o777)
      _ = try await filesystem.grantPermission(
        path("/j"), to: .principal(path("/ann")), .all, withKey: true, filesystem.asOwner)
      try await filesystem.put("/j/f", [3], mode: 0o600, as: self.bob)
      _ = try await filesystem.rename(path("/j/f"), to: path("/k/j"), noReplace: true, self.bob)
      // Moving the file out again needs none, either.
      _ = try await filesystem.rename(path("/k/j"), to: path("/team/j"), noReplace: true, self.bob)
      #expect(try await filesystem.names("/k") == ["open"])
      #expect(try await filesystem.get("/team/j", as: self.bob.caller) == [3])
    }
  }

  @Test("A file moved out of an isolated directory becomes readable for all holders of the key above")
  func cutOff() async throws {
    try await self.withKey { filesystem in
      try await filesystem.makeDirectory("/k/own", mode: 0o777)
      try await filesystem.put("/k/own/f", [4], mode: 0o600, as: self.bob)
      _ = try await filesystem.grantPermission(
        path("/k/own"), to: .principal(path("/bob")), .all, withKey: true, filesystem.asOwner)
      _ = try await filesystem.grantPermission(
        path("/k/own"), to: .principal(path("/node1")), .all, withKey: true, filesystem.asOwner)
      _ = try await filesystem.cutOff(path("/k/own"), true, filesystem.asOwner)
      let readers = [path("/"), path("/ann"), path("/owner")]
      await #expect(throws: FilesystemError.moreReaders(readers)) {
        try await filesystem.rename(path("/k/own/f"), to: path("/k/f"), noReplace: true, self.bob)
      }
    }
  }
}

@Suite("A closed root directory")
struct ClosedRootTests {
  @Test("Anonymous callers learn nothing about the directory or the free space")
  func anonymous() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      _ = try await filesystem.stat(.root, follow: true, for: .anonymous)
      _ = try await filesystem.statFilesystem(.root, for: .anonymous)
      var closed = AttributeChange()
      closed.mode = Mode(truncating: 0o750)
      _ = try await filesystem.setAttributes(.root, follow: true, closed, filesystem.asOwner)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.stat(.root, follow: true, for: .anonymous)
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.statFilesystem(.root, for: .anonymous)
      }
      // A grant to the group `/` admits all users, but no process on its own behalf.
      try await filesystem.put("/f", [1], mode: 0o644)
      _ = try await filesystem.grantPermission(
        path("/"), to: .group(.root), [.read, .execute], withKey: false, filesystem.asOwner)
      #expect(try await filesystem.get("/f", as: .principal(path("/ann"))) == [1])
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.get("/f", as: .process(path("/vault/disk1")))
      }
    }
  }
}
