// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Two filesystem services of one cluster")
struct TwoServicesTests {
  @Test("The services do not overwrite each other's entries")
  func entries() async throws {
    try await InProcessDomain.withTwoFilesystems { domain, one, other in
      try await one.makeDirectory("/d")
      try await one.put("/d/x", [1])
      _ = try await other.names("/d")
      let place = try await one.resolvedPath(of: path("/d/x"), for: InProcessDomain.owner, follow: false)
      let directory = try #require(place.parentWithinHome)
      var edit = Edit(one, caller: InProcessDomain.owner)
      try await edit.openDirectory(directory)
      // The other service commits between this one's read and its commit.
      try await other.put("/d/y", [2])
      try await edit.removeEntry(try PathComponent("x"), in: directory)
      try await edit.removeInodeLink(try #require(place.found?.state.fileID), from: directory.fileID)
      #expect(try await one.commit(&edit) == nil)
      #expect(try await one.names("/d").sorted() == ["x", "y"])
    }
  }

  @Test("A directory that one service fills is neither removed nor replaced by the other")
  func emptiness() async throws {
    try await InProcessDomain.withTwoFilesystems { domain, one, other in
      try await one.makeDirectory("/d")
      try await one.makeDirectory("/e")
      let place = try await one.resolvedPath(of: path("/d"), for: InProcessDomain.owner, follow: false)
      let (root, entry) = (try #require(place.parentWithinHome), try #require(place.found?.entry))
      var removal = Edit(one, caller: InProcessDomain.owner)
      try await removal.openDirectory(root)
      try await removal.requireEmpty(entry)
      try await other.put("/d/y", [2])
      try await removal.removeEntry(entry.name, in: root)
      try await removal.removeInodeLink(entry.fileID, from: root.fileID)
      #expect(try await one.commit(&removal) == nil)
      try await other.remove("/d/y")
      var replacement = Edit(one, caller: InProcessDomain.owner)
      try await replacement.openDirectory(root)
      let rename = Rename(
        from: root, fromName: try PathComponent("e"), to: root, toName: entry.name, noReplace: false,
        sourceAncestors: [root.fileID], targetAncestors: [root.fileID], sourceAccess: .open, targetAccess: .open)
      _ = try await one.performRename(rename, Displacement(keepingNothing: one.parts.trash, one.asOwner), &replacement)
      try await other.put("/d/y", [3])
      #expect(try await one.commit(&replacement) == nil)
      #expect(try await one.get("/d/y") == [3])
      await #expect(throws: FilesystemError.notEmpty) { try await one.move("/e", to: "/d") }
      await #expect(throws: FilesystemError.notEmpty) { try await one.remove("/d") }
    }
  }

  @Test("Permissions are checked against the rules at the time of the commit")
  func rules() async throws {
    try await InProcessDomain.withTwoFilesystems { domain, one, other in
      try await one.makeDirectory("/tmp", mode: 0o1777)
      let ann = OperationContext(caller: .principal(path("/ann")))
      try await one.put("/tmp/f", [1], as: ann)
      let place = try await one.resolvedPath(of: path("/tmp/f"), for: ann.caller, follow: false)
      let (directory, file) = (try #require(place.parentWithinHome), try #require(place.found?.state.fileID))
      var edit = Edit(one, caller: ann.caller)
      try await edit.openDirectory(directory)
      try await EntryRemoval.checkSticky(file, in: directory, .open, &edit)
      var give = AttributeChange()
      give.owner = path("/owner")
      _ = try await other.setAttributes(path("/tmp/f"), follow: true, give, other.asOwner)
      try await edit.removeEntry(try PathComponent("f"), in: directory)
      try await edit.removeInodeLink(file, from: directory.fileID)
      #expect(try await one.commit(&edit) == nil)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await one.remove(path("/tmp/f"), expecting: .any, ann)
      }
    }
  }

  @Test("Concurrent moves never put a directory into itself")
  func cycles() async throws {
    try await InProcessDomain.withTwoFilesystems { domain, one, other in
      for _ in 0..<20 {
        try await one.makeDirectory("/a")
        try await one.makeDirectory("/b")
        async let first: Bool = (try? await one.move("/a", to: "/b/a")) != nil
        async let second: Bool = (try? await other.move("/b", to: "/a/b")) != nil
        let (isFirst, isSecond) = await (first, second)
        #expect(isFirst != isSecond)
        let (inner, outer) = isFirst ? ("/b/a", "/b") : ("/a/b", "/a")
        try await one.remove(inner)
        try await other.remove(outer)
      }
    }
  }

  @Test("A directory cannot be renamed while the other service adds a credential below it")
  func credentials() async throws {
    try await InProcessDomain.withTwoFilesystems { domain, one, other in
      try await one.makeDirectory("/site")
      try await one.makeDirectory("/site/people")
      let root = one.homeDirectory
      var edit = Edit(one, caller: InProcessDomain.owner)
      try await edit.openDirectory(root)
      let rename = Rename(
        from: root, fromName: try PathComponent("site"), to: root, toName: try PathComponent("place"), noReplace: true,
        sourceAncestors: [root.fileID], targetAncestors: [root.fileID], sourceAccess: .open, targetAccess: .open)
      _ = try await one.performRename(rename, Displacement(keepingNothing: one.parts.trash, one.asOwner), &edit)
      try await other.add(domain.principal(.user, "/site/people/ann"))
      #expect(try await one.commit(&edit) == nil)
      await #expect(throws: FilesystemError.containsCredential) { try await one.move("/site", to: "/place") }
      #expect(
        try await one.stat(path("/site/people/ann"), follow: false, for: InProcessDomain.owner).type == .credential)
    }
  }

  /// The acknowledged results of all workers.
  private final class Expected: Sendable {
    private let files = Mutex<[String: UInt8]>([:])
    var all: [String: UInt8] { self.files.withLock { $0 } }
    func set(_ path: String, _ content: UInt8?) { self.files.withLock { $0[path] = content } }
  }

  /// Retries an operation after a conflict, as clients do.
  @discardableResult
  private static func repeating<Result>(_ body: () async throws -> Result) async throws -> Result {
    while true {
      do { return try await body() } catch FilesystemError.contended { await Task.yield() }
    }
  }

  /// A worker that creates, renames and removes its own files in shared directories.
  private static func work(
    _ filesystem: Filesystem, worker: Int, seed: UInt64, _ expected: Expected
  ) async throws {
    var random = SeededRandom(seed: seed &+ UInt64(worker) &* 0x1234_5678_9ABC)
    var own: [String] = []
    for step in 0..<40 {
      let directory = ["/d", "/e"].randomElement(using: &random) ?? "/d"
      let name =
        "\(directory)/w\(worker)-\(step)-\(String(repeating: "x", count: Int.random(in: 0..<90, using: &random)))"
      let content = UInt8.random(in: .min ... .max, using: &random)
      let index = own.indices.randomElement(using: &random)
      switch (Int.random(in: 0..<10, using: &random), index) {
      case (0..<5, _), (_, nil):
        try await Self.repeating { try await filesystem.put(name, [content], mustBeNew: true) }
        expected.set(name, content)
        own.append(name)
      case (5..<8, let index?):
        try await Self.repeating { try await filesystem.move(own[index], to: name) }
        expected.set(name, expected.all[own[index]])
        expected.set(own[index], nil)
        own[index] = name
      case (_, let index?):
        try await Self.repeating { try await filesystem.remove(own[index]) }
        expected.set(own[index], nil)
        own.remove(at: index)
      }
    }
  }

  /// A worker that briefly fills directories which others constantly remove and replace.
  private static func fill(_ filesystem: Filesystem, worker: Int, seed: UInt64) async throws {
    var random = SeededRandom(seed: seed &+ UInt64(worker) &* 0x9ABC_1234_5678)
    for step in 0..<40 {
      let directory = ["/p/s", "/p/t"].randomElement(using: &random) ?? "/p/s"
      if worker % 2 == 0 {
        do { try await Self.repeating { try await filesystem.put("\(directory)/w\(worker)-\(step)", [1]) } } catch {
          #expect(error as? FilesystemError == .notFound)
          continue
        }
        // The file was acknowledged, so it and its directory must exist.
        try await Self.repeating { try await filesystem.remove("\(directory)/w\(worker)-\(step)") }
      } else {
        do {
          try await Self.repeating {
            switch Int.random(in: 0..<3, using: &random) {
            case 0: try await filesystem.remove(directory)
            case 1: try await filesystem.move("/p/new", to: directory)
            default: try await filesystem.makeDirectory(["/p/s", "/p/t", "/p/new"].randomElement(using: &random) ?? "")
            }
          }
        } catch {
          let isExpected = [FilesystemError.notFound, .notEmpty, .alreadyExists].contains(error as? FilesystemError)
          #expect(isExpected, "\(error)")
        }
      }
    }
  }

  @Test(
    "Under random load, no entry is lost and no full directory is removed", arguments: Seeds.random(usually(1, soak: 2))
  )
  func model(seed: UInt64) async throws {
    try await InProcessDomain.withTwoFilesystems { domain, one, other in
      for name in ["/d", "/e", "/p", "/p/s", "/p/t"] { try await one.makeDirectory(name) }
      let expected = Expected()
      do {
        try await withThrowingTaskGroup(of: Void.self) { tasks in
          for worker in 0..<8 {
            let filesystem = worker < 4 ? one : other
            tasks.addTask { try await Self.work(filesystem, worker: worker, seed: seed, expected) }
            tasks.addTask { try await Self.fill(filesystem, worker: worker, seed: seed) }
          }
          try await tasks.waitForAll()
        }
      } catch {
        Issue.record("seed \(seed): \(error)")
      }
      let files = expected.all
      for filesystem in [one, other] {
        var names: [String] = []
        for directory in ["/d", "/e"] { names += try await filesystem.names(directory).map { "\(directory)/\($0)" } }
        #expect(names.sorted() == files.keys.sorted(), "seed \(seed)")
        for (name, content) in files { #expect(try await filesystem.get(name) == [content], "seed \(seed), \(name)") }
      }
      // Only these inodes remain: the root directory, the superblock, the credentials, and those with a name.
      let directories = try await one.names("/p")
      for name in directories { #expect(try await one.names("/p/\(name)") == [], "seed \(seed)") }
      #expect(one.group.status().inodes == UInt64(2 + 2 + 3 + directories.count + files.count), "seed \(seed)")
    }
  }
}
