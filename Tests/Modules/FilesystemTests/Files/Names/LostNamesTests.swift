// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Names without an inode", .timeLimit(.minutes(10)))
struct LostNamesTests {
  private static let ann = CallerIdentity.principal(path("/ann"))
  private static let bob = CallerIdentity.principal(path("/bob"))

  /// Removes inodes but not their names, which no filesystem service does.
  private func lose(_ files: FileID..., of filesystem: Filesystem) async throws {
    var commit = Commit()
    commit.removals = files
    _ = try await filesystem.group.perform(commit, by: filesystem.identity)
  }

  private func remove(
    _ text: String, _ kind: ExpectedFileType = .file, as caller: CallerIdentity, of filesystem: Filesystem
  ) async throws {
    try await filesystem.remove(path(text), expecting: kind, OperationContext(caller: caller))
  }

  @Test("A caller that may write the directory can remove such names of every kind")
  func removal() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/team", mode: 0o777)
      let bob = OperationContext(caller: Self.bob)
      let full = try await filesystem.makeDirectory("/team/full", mode: 0o700, as: bob).fileID
      try await filesystem.put("/team/full/diary", [1], as: bob)
      let file = try await filesystem.put("/team/file", [2], mode: 0o600, as: bob).fileID
      let second = try await filesystem.put("/team/second", [3], as: bob).fileID
      try await filesystem.put("/team/kept", [4], as: bob)
      try await self.lose(full, file, second, of: filesystem)
      await #expect(throws: FilesystemError.dataLoss(file, .missing)) {
        _ = try await filesystem.get("/team/file", as: Self.ann)
      }
      try await self.remove("/team/full", as: Self.ann, of: filesystem)
      try await self.remove("/team/file", as: Self.ann, of: filesystem)
      // Renaming another file to such a name replaces it, too.
      try await filesystem.put("/team/new", [7])
      _ = try await filesystem.move("/team/new", to: "/team/second")
      #expect(try await filesystem.get("/team/second") == [7])
      try await self.remove("/team/second", .any, as: InProcessDomain.owner, of: filesystem)
      #expect(try await filesystem.names("/team") == ["kept"])
      #expect(try await filesystem.get("/team/kept") == [4])
      // The directory can be removed once it is empty.
      try await filesystem.remove("/team/kept")
      try await filesystem.remove("/team")
    }
  }

  @Test(
    "In a sticky directory, only its owner and the root directory's can remove them; in a closed one, none")
  func permission() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let ann = OperationContext(caller: Self.ann)
      try await filesystem.makeDirectory("/home", mode: 0o777)
      try await filesystem.makeDirectory("/home/sticky", mode: 0o1777, as: ann)
      try await filesystem.makeDirectory("/home/closed", mode: 0o755, as: ann)
      var lost: [FileID] = []
      for name in ["/home/sticky/a", "/home/sticky/b", "/home/closed/c"] {
        lost.append(try await filesystem.put(name, [1], as: ann).fileID)
      }
      try await self.lose(lost[0], lost[1], lost[2], of: filesystem)
      for name in ["/home/sticky/a", "/home/closed/c"] {
        await #expect(throws: FilesystemError.permissionDenied) {
          try await self.remove(name, as: Self.bob, of: filesystem)
        }
      }
      try await self.remove("/home/sticky/a", as: Self.ann, of: filesystem)
      try await self.remove("/home/sticky/b", as: InProcessDomain.owner, of: filesystem)
      try await self.remove("/home/closed/c", as: Self.ann, of: filesystem)
      #expect(try await filesystem.names("/home/sticky").isEmpty)
      #expect(try await filesystem.names("/home/closed").isEmpty)
    }
  }

  @Test("Concurrent creation and removal leaves no such names")
  func races() async throws {
    try await InProcessDomain.withTwoFilesystems { _, first, second in
      try await first.makeDirectory("/d", mode: 0o777)
      let before = first.group.status().inodes
      for _ in 0..<20 {
        try await first.put("/d/f", [1])
        await withTaskGroup(of: Void.self) { tasks in
          for filesystem in [first, second] {
            tasks.addTask { try? await filesystem.remove("/d/f") }
            tasks.addTask { _ = try? await filesystem.put("/d/f", [2]) }
            tasks.addTask { _ = try? await filesystem.makeLink(path("/d/f"), as: path("/d/g"), filesystem.asOwner) }
          }
        }
        for name in try await first.names("/d") { try await first.remove("/d/" + name) }
      }
      // No inode was left behind, and none was removed while it had a name.
      #expect(first.group.status().inodes == before)
      try await second.remove("/d")
    }
  }

  @Test("Removing a name does not affect other names that its inode counts")
  func forgetful() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let identity = filesystem.identity
      let other = try await filesystem.makeDirectory("/other").fileID
      let file = try await filesystem.put("/f", [1]).fileID
      let none = try await filesystem.put("/g", [2]).fileID
      _ = try await filesystem.makeLink(path("/f"), as: path("/other/f"), filesystem.asOwner)
      for (id, parents) in [(file, [other]), (none, [])] as [(FileID, [FileID])] {
        let record = try #require(try await filesystem.newestRecord(id))
        var links = record.links.part
        links.version = record.version.next
        links.parents = parents
        links.count = UInt32(parents.count)
        var commit = Commit()
        commit.records = [
          InodeRecord(
            fileID: id, version: record.version.next, content: record.content, attributes: record.attributes,
            links: try filesystem.signer.sign(links))
        ]
        _ = try await filesystem.group.perform(commit, by: identity)
      }
      try await filesystem.remove("/f")
      try await filesystem.remove("/g")
      #expect(try await filesystem.get("/other/f") == [1])
      #expect(try await filesystem.newestRecord(none) == nil)
    }
  }

  @Test("Random commits by principals never create such names", arguments: Seeds.random(3))
  func anything(seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    try await InProcessDomain.withFilesystem { (domain: InProcessDomain, filesystem: Filesystem) async throws in
      // Each principal owns some files, in a directory that all may write.
      let people = [domain.person, try domain.principal(.user, "/ann"), try domain.principal(.user, "/bob")]
      try await filesystem.makeDirectory("/all", mode: 0o777)
      var contents: [String: (owner: OperationContext, data: [UInt8])] = [:]
      var files: [FileID] = [.rootDirectory]
      for number in 0..<12 {
        let request = OperationContext(caller: .principal(people[random.number(0...2)].path))
        let directory = "/all/d\(number)"
        files.append(
          try await filesystem.makeDirectory(directory, mode: random.bool() ? 0o777 : 0o700, as: request).fileID)
        contents["\(directory)/f"] = (request, [UInt8(number)])
        files.append(
          try await filesystem.put("\(directory)/f", [UInt8(number)], mode: 0o600, as: request).fileID)
      }
      for _ in 0..<150 {
        let person = people[random.number(0...2)]
        let signer = RecordSigner(key: person.key, chainDigest: person.credential.chainDigest)
        let record = try #require(
          try await filesystem.newestRecord(files[random.number(0...files.count - 1)]), Seeds.again(seed))
        var next = record
        next.version = record.version.next
        var commit = Commit()
        switch random.number(0...3) {
        case 0: commit.removals = [record.fileID]
        case 1:
          var links = record.links.part
          links.version = next.version
          links.parents = random.bool() ? [] : [files[random.number(0...files.count - 1)]]
          links.count = UInt32(links.parents.count)
          next.links = try signer.sign(links)
          commit.records = [next]
        case 2 where record.attributes.part.type == .directory:
          // Replaces a full directory's contents with an empty one.
          var content = record.content.part
          content.version = next.version
          content.size = 0
          content.recordLeaves = []
          content.treeLevels = 0
          content.integrityRoot = .zero
          next.content = try signer.sign(content)
          commit.records = [next]
        default:
          var attributes = record.attributes.part
          attributes.version = next.version
          attributes.isCutOff = true
          attributes.rules.mode = Mode(truncating: 0o777)
          next.attributes = try signer.sign(attributes)
          commit.records = [next]
        }
        await #expect(throws: SectorError.self, Seeds.again(seed)) {
          _ = try await filesystem.group.perform(commit, by: person.credential)
        }
      }
      for (name, expected) in contents {
        #expect(try await filesystem.get(name, as: expected.owner.caller) == expected.data, Seeds.again(seed))
      }
    }
  }
}
