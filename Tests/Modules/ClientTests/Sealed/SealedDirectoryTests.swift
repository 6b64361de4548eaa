// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import Synchronization
import TestSupport
import Testing
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("Directories read with the caller's own key", .timeLimit(.minutes(15)))
struct SealedDirectoryTests {
  /// Runs `body` with the directory /proj.
  private func withDirectory(
    members: Int = 1, _ body: (SealedScene, SealedDirectory) async throws -> Void
  ) async throws {
    try await SealedScene.with(members: members) { scene in
      try await body(scene, try SealedDirectory(scene.client, TreePath(parsing: "/proj")))
    }
  }

  private func path(_ text: String) throws -> TreePath { try TreePath(parsing: "/proj" + text) }

  private func bytes(_ count: Int, _ random: inout SeededRandom) -> [UInt8] {
    makeBytes(count) { _ in UInt8(truncatingIfNeeded: random.next()) }
  }

  /// Stores /proj/sub/file and a link next to it.
  private func put(_ text: String, in scene: SealedScene) throws {
    try scene.putRoot([scene.entry("sub", 3, .directory, scene.key), scene.entry("link", 5, .symbolicLink, scene.key)])
    try scene.store.put(3, entries: [scene.entry("file", 4, .file, scene.key)], key: scene.key)
    try scene.store.put(4, .file, Array(text.utf8), key: scene.key)
    try scene.store.put(5, .symbolicLink, Array("sub/file".utf8), key: scene.key)
  }

  private func failure(_ body: () async throws -> Void) async -> BlocktreeError? {
    await #expect(throws: BlocktreeError.self) { try await body() }
  }

  @Test("Names, attributes, links and contents can be read, and links are not followed")
  func reading() async throws {
    try await self.withDirectory { scene, directory in
      try self.put("text", in: scene)
      #expect(try await directory.list(self.path("")).entries.map(\.name) == ["link", "sub"])
      #expect(try await directory.list(self.path("/sub")).entries.map(\.type) == [.file])
      let info = try await directory.describe(self.path("/sub/file"))
      #expect(info.size == 4 && info.owner == "/writer" && info.mode == 0o640 && info.id.inode == 4)
      #expect(try await directory.describe(self.path("/link")).type == .symbolicLink)
      #expect(try await directory.readSymbolicLink(self.path("/link")) == "sub/file")
      #expect(try await directory.read(self.path("/sub/file"), count: 3).bytes == Array("tex".utf8))
      #expect(try await directory.extendedAttributes(self.path("/sub")).isEmpty)
      for (name, reason) in [
        ("/none", .notFound), ("/sub/file/x", .notDirectory), ("/link/x", .notDirectory), ("/sub", .isDirectory),
        ("/link", .wrongType),
      ] as [(String, BlocktreeError.Reason)] {
        #expect(await self.failure { _ = try await directory.read(self.path(name), count: 1) }?.reason == reason)
      }
      #expect(await self.failure { _ = try await directory.describe(TreePath(parsing: "/x")) }?.reason == .invalidPath)
    }
  }

  @Test("A path needs one request for all its parts, and a filesystem service only at the start")
  func steps() async throws {
    try await self.withDirectory { scene, directory in
      try self.put("text", in: scene)
      _ = try await directory.describe(self.path("/sub/file"))
      func counts() -> [Int] {
        let (records, sectors) = scene.store.state.withLock { ($0.recordCallCount, $0.readCount) }
        return [records, sectors, scene.cluster.state.withLock { $0.askedPaths.count }]
      }
      let before = counts()
      _ = try await directory.describe(self.path("/sub/file"))
      #expect(await self.failure { _ = try await directory.describe(self.path("/sub/none")) }?.reason == .notFound)
      #expect(counts() == [before[0] + 2, before[1], before[2]])
    }
  }

  @Test("Changes by others are visible in the next read")
  func changes() async throws {
    try await self.withDirectory { scene, directory in
      try self.put("text", in: scene)
      let path = try self.path("/sub/file")
      #expect(try await directory.read(path, count: 9).bytes == Array("text".utf8))
      try scene.store.put(4, .file, Array("other".utf8), key: scene.key, version: 2)
      #expect(try await directory.read(path, count: 9).bytes == Array("other".utf8))
      // The name now leads to another file, and the former one is removed.
      try scene.store.put(6, .file, Array("new".utf8), key: scene.key)
      try scene.store.put(3, entries: [scene.entry("file", 6, .file, scene.key)], key: scene.key, version: 2)
      scene.store.remove(4)
      #expect(try await directory.read(path, count: 9).bytes == Array("new".utf8))
      #expect(try await directory.describe(path).id.inode == 6)
    }
  }

  @Test("A read succeeds although the process has joined another cluster since the last one")
  func otherCluster() async throws {
    try await self.withDirectory { scene, directory in
      try self.put("text", in: scene)
      let path = try self.path("/sub/file")
      #expect(try await directory.read(path, count: 9).bytes == Array("text".utf8))
      // The request for all parts of the path is refused, and then the one for the first part.
      scene.store.state.withLock { $0.wrongGenerationCount = 2 }
      #expect(try await directory.read(path, count: 9).bytes == Array("text".utf8))
      #expect(scene.store.state.withLock { $0.wrongGenerationCount } == 0)
    }
  }

  @Test("An open file can be read in parts, each from its current version, until it is removed")
  func openFile() async throws {
    var random = SeededRandom()
    let plain = self.bytes(300 * 4_096 + 17, &random)
    try await self.withDirectory { scene, directory in
      try self.put("", in: scene)
      try scene.store.put(4, .file, plain, key: scene.key)
      let file = try await directory.open(self.path("/sub/file"))
      #expect(file.info.size == UInt64(plain.count))
      scene.store.state.withLock { $0.blockCountMax = 0 }
      for start in [0, 70_000, 1_200_000, plain.count - 5, plain.count, plain.count + 5] {
        let part = try await file.read(at: UInt64(start), count: 10_000).bytes
        #expect(part == Array(plain.dropFirst(start).prefix(10_000)), "seed \(random.seed)")
      }
      // Not the whole file: four sectors, or the tree nodes above them.
      #expect(scene.store.state.withLock { $0.blockCountMax } <= 8)
      try scene.store.put(4, .file, Array("short".utf8), key: scene.key, version: 2)
      let part = try await file.read(at: 1, count: 10_000)
      #expect(part.bytes == Array("hort".utf8) && part.info.version == 2)
      #expect(try await file.describe().size == 5)
      scene.store.remove(4)
      #expect(await self.failure { _ = try await file.read(at: 0, count: 1) }?.reason == .versionGone)
      #expect(await self.failure { _ = try await file.describe() }?.reason == .versionGone)
    }
  }

  @Test("Reading continues under new keys, also for open files, while the caller has access")
  func newKeys() async throws {
    try await self.withDirectory { scene, directory in
      try self.put("text", in: scene)
      let path = try self.path("/sub/file")
      let file = try await directory.open(path)
      let next = FileKey.random(epoch: 2)
      try scene.store.put(
        2, entries: [scene.entry("sub", 3, .directory, next)], key: next, readers: [scene.own], version: 2)
      try scene.store.put(3, entries: [scene.entry("file", 4, .file, next)], key: next, version: 2)
      try scene.store.put(4, .file, Array("next".utf8), key: next, version: 2)
      #expect(try await file.read(at: 0, count: 9).bytes == Array("next".utf8))
      #expect(try await directory.read(path, count: 9).bytes == Array("next".utf8))
      // The caller's access was revoked.
      let last = FileKey.random(epoch: 3)
      try scene.store.put(2, entries: [scene.entry("sub", 3, .directory, last)], key: last, version: 3)
      try scene.store.put(3, entries: [scene.entry("file", 4, .file, last)], key: last, version: 3)
      try scene.store.put(4, .file, Array("last".utf8), key: last, version: 3)
      scene.cluster.state.withLock { $0.infos["/proj"]?.readcaps = [] }
      #expect(await self.failure { _ = try await directory.read(path, count: 9) }?.reason == .noKey)
      #expect(await self.failure { _ = try await file.read(at: 0, count: 9) }?.reason == .noKey)
    }
  }

  @Test("Data without a valid signature is refused, even after valid data was read")
  func lies() async throws {
    var random = SeededRandom()
    let plain = self.bytes(10 * 4_096, &random)
    try await self.withDirectory { scene, directory in
      try self.put("", in: scene)
      try scene.store.put(4, .file, plain, key: scene.key)
      let path = try self.path("/sub/file")
      let file = try await directory.open(path)
      #expect(try await file.read(at: 0, count: plain.count).bytes == plain)
      scene.store.state.withLock { state in
        state.lie = { block in if block.level == 0, block.index == 7 { block.bytes[100] ^= 1 } }
      }
      #expect(await self.failure { _ = try await file.read(at: 28_000, count: 9_000) }?.reason == .dataLoss)
      #expect(try await file.read(at: 0, count: 9_000).bytes == Array(plain.prefix(9_000)))
      scene.store.state.withLock { state in
        state.recordLie = { if $0.fileID.inode == 4 { $0.attributes.body[10] ^= 1 } }
      }
      #expect(await self.failure { _ = try await directory.describe(path) }?.reason == .dataLoss)
    }
  }
}
