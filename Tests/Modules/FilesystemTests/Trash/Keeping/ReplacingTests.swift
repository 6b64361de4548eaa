// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Keeping replaced files")
struct ReplacingTests {
  private static let day: UInt32 = 86_400

  private func request(
    _ keeping: TrashPolicy, else seconds: UInt32 = 0, as caller: CallerIdentity = InProcessDomain.owner
  ) -> OperationContext {
    var request = OperationContext(caller: caller)
    request.replacementTrashPolicy = keeping
    request.defaultSecondsInTrash = seconds
    return request
  }

  private func keep(_ text: String, for seconds: UInt32?, _ filesystem: Filesystem) async throws {
    var change = AttributeChange()
    change.trash = try TrashRule(keptSeconds: seconds)
    _ = try await filesystem.setAttributes(path(text), follow: true, change, filesystem.asOwner)
  }

  /// The contents of all files in a directory's trash, by their original names.
  private func trashed(_ text: String, _ filesystem: Filesystem) async throws -> [String: [UInt8]] {
    let entries = try await filesystem.list(
      path(text), after: [], count: 1_000, withInfo: false, inTrash: true, for: InProcessDomain.owner
    ).entries
    var found: [String: [UInt8]] = [:]
    for entry in entries {
      let name = try #require(entry.trash?.nameInDirectory.original.description)
      let isDirectory = entry.type == .directory
      found[name] = isDirectory ? [] : try await filesystem.get("\(text)/\(entry.name)")
    }
    return found
  }

  @Test("A file replaced by a write or a rename goes to the trash, if configured and requested")
  func files() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/kept")
      try await self.keep("/kept", for: Self.day, filesystem)
      for directory in ["/kept", "/kept/below", "/other"] {
        if directory != "/kept" { try await filesystem.makeDirectory(directory) }
        for name in ["written", "renamed"] { try await filesystem.put("\(directory)/\(name)", [1]) }
        try await filesystem.put("\(directory)/written", [2], as: self.request(.filesAndEmptyDirectories))
        try await filesystem.put("\(directory)/new", [3], as: self.request(.filesAndEmptyDirectories))
        _ = try await filesystem.rename(
          path("\(directory)/new"), to: path("\(directory)/renamed"), noReplace: false,
          self.request(.filesAndEmptyDirectories))
        #expect(try await filesystem.get("\(directory)/written") == [2])
        #expect(try await filesystem.get("\(directory)/renamed") == [3])
        let expected: [String: [UInt8]] = directory == "/other" ? [:] : ["written": [1], "renamed": [1]]
        #expect(try await self.trashed(directory, filesystem) == expected)
      }
      // Without the request nothing is kept, and neither are empty files.
      try await filesystem.put("/kept/plain", [1])
      try await filesystem.put("/kept/plain", [2])
      try await filesystem.put("/kept/empty", [])
      try await filesystem.put("/kept/empty", [2], as: self.request(.filesAndEmptyDirectories))
      #expect(try await self.trashed("/kept", filesystem).count == 2)
    }
  }

  @Test("If two files get the same new name at once, the first one goes to the trash")
  func sameNewName() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      try await one.makeDirectory("/kept")
      try await self.keep("/kept", for: Self.day, one)
      let request = self.request(.filesAndEmptyDirectories)
      for round in 0..<20 {
        let new = path("/kept/new-\(round)")
        try await one.put("/kept/a", [1])
        try await one.put("/kept/b", [2])
        async let first = one.rename(path("/kept/a"), to: new, noReplace: false, request)
        async let second = other.rename(path("/kept/b"), to: new, noReplace: false, request)
        _ = try await (first, second)
        let present = try await one.get("/kept/new-\(round)")
        #expect(try await self.trashed("/kept", one)["new-\(round)"] == (present == [1] ? [2] : [1]))
      }
    }
  }

  @Test("Extended attributes survive if a file is replaced several times in one commit")
  func attributes() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.put("/file", [1])
      _ = try await filesystem.changeExtendedAttribute(
        "user.note", of: path("/file"), follow: true, .set([7]), filesystem.asOwner)
      let request = self.request(.filesAndEmptyDirectories, else: Self.day)
      // While the first one is being committed, the others wait, and then share a commit.
      try await withThrowingTaskGroup(of: Void.self) { group in
        for number: UInt8 in 0..<32 {
          group.addTask { _ = try await filesystem.put("/file", [number], as: request) }
        }
        try await group.waitForAll()
      }
      let attributes = try await filesystem.extendedAttributes(
        of: path("/file"), follow: true, for: InProcessDomain.owner)
      #expect(attributes.valuesByFullName == ["user.note": [7]])
    }
  }

  @Test("The request's retention time applies where no directory sets one")
  func defaultTime() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let request = self.request(.filesAndEmptyDirectories, else: Self.day)
      for directory in ["/silent", "/off"] {
        try await filesystem.makeDirectory(directory)
        if directory == "/off" { try await self.keep(directory, for: 0, filesystem) }
        let content = Array("The only copy".utf8)
        for name in ["written", "removed"] { try await filesystem.put("\(directory)/\(name)", content) }
        try await filesystem.put("\(directory)/lock", Array("4194304\n".utf8))
        try await filesystem.put("\(directory)/written", [], as: request)
        for name in ["removed", "lock"] {
          _ = try await filesystem.remove(
            path("\(directory)/\(name)"), expecting: .file, keeping: .filesAndEmptyDirectories, request)
        }
        let expected: [String: [UInt8]] = directory == "/off" ? [:] : ["written": content, "removed": content]
        #expect(try await self.trashed(directory, filesystem) == expected)
      }
    }
  }

  @Test("A full directory, or one of another type, can be replaced if it goes to the trash")
  func directories() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      func move(_ from: String, _ to: String, _ request: OperationContext) async throws {
        _ = try await filesystem.rename(path(from), to: path(to), noReplace: false, request)
      }
      for name in ["/full", "/other"] {
        try await filesystem.makeDirectory(name)
        try await filesystem.put("\(name)/file", [1])
      }
      try await filesystem.put("/file", [2])
      let week = self.request(.withContents, else: 7 * Self.day)
      // No retention time is set.
      for (from, to, error) in [
        ("/file", "/full", FilesystemError.isDirectory), ("/full", "/file", .notDirectory),
        ("/full", "/other", .notEmpty),
      ] {
        await #expect(throws: error) { try await move(from, to, self.request(.withContents)) }
      }
      // A file must not go to the trash with the directory that it replaces.
      await #expect(throws: FilesystemError.notEmpty) { try await move("/full/file", "/full", week) }
      try await move("/full", "/other", week)
      try await move("/other", "/file", week)
      #expect(try await filesystem.get("/file/file") == [1])
      try await filesystem.put("/last", [3])
      try await move("/last", "/file", week)
      #expect(try await filesystem.get("/file") == [3])
      let entries = try await filesystem.list(
        .root, after: [], count: 1_000, withInfo: false, inTrash: true, for: InProcessDomain.owner
      ).entries
      #expect(
        entries.compactMap { $0.trash?.nameInDirectory.original.description }.sorted() == ["file", "file", "other"])
      #expect(entries.allSatisfy { $0.trash?.keptSeconds == 7 * Self.day })

      // The owner's setting to keep nothing overrides the request.
      try await self.keep("/", for: 0, filesystem)
      try await filesystem.makeDirectory("/again")
      try await filesystem.put("/again/file", [1])
      await #expect(throws: FilesystemError.isDirectory) { try await move("/file", "/again", week) }
      #expect(try await filesystem.get("/again/file") == [1])
    }
  }

  @Test("A file that the caller could not remove completely is not replaced")
  func forbidden() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let ann = CallerIdentity.principal(path("/ann"))
      try await filesystem.makeDirectory("/shared", mode: 0o777)
      try await self.keep("/shared", for: Self.day, filesystem)
      try await filesystem.makeDirectory("/shared/full", mode: 0o755)
      try await filesystem.put("/shared/full/file", [1])
      try await filesystem.put("/shared/file", [2], as: OperationContext(caller: ann))
      await #expect(throws: FilesystemError.notEmptyForTrash("PERMISSION")) {
        _ = try await filesystem.rename(
          path("/shared/file"), to: path("/shared/full"), noReplace: false, self.request(.withContents, as: ann))
      }
      #expect(try await filesystem.get("/shared/full/file") == [1])
      #expect(try await filesystem.get("/shared/file") == [2])
    }
  }
}
