// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import Inodes
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@testable import ClientFixtures

@Suite("Reading with the caller's own key", .timeLimit(.minutes(15)))
struct SealedTests {
  private func withScene(
    members: Int = 1, acceptor: String? = nil, _ body: (SealedScene) async throws -> Void
  ) async throws { try await SealedScene.with(members: members, acceptor: acceptor, body) }

  private func bytes(_ count: Int, _ random: inout SeededRandom) -> [UInt8] {
    makeBytes(count) { _ in UInt8(truncatingIfNeeded: random.next()) }
  }

  @Test("Files of any size below the key's directory are decrypted by the client")
  func down() async throws {
    var random = SeededRandom()
    try await self.withScene { scene in
      let (sub, file) = (FileKey.random(), FileKey.random())
      let sizes = [0, 1, 4_096, 4_097, 5 * 4_096, 300 * 4_096 + 17]
      try scene.putRoot([
        scene.entry("other", 9, .file, FileKey.random()), scene.entry("sub", 3, .directory, sub),
      ])
      try scene.store.put(
        3, entries: sizes.indices.map { try scene.entry("f\($0)", 10 + UInt64($0), .file, file) }, key: sub)
      for (number, size) in sizes.enumerated() {
        let plain = self.bytes(size, &random)
        try scene.store.put(10 + UInt64(number), .file, plain, key: file)
        #expect(try await scene.read("/proj/sub/f\(number)") == plain, "seed \(random.seed)")
        if size > 100 {
          let start = Int.random(in: 0..<size, using: &random)
          let count = Int.random(in: 1...size, using: &random)
          let part = try await scene.read("/proj/sub/f\(number)", from: UInt64(start), count: UInt64(count))
          #expect(part == Array(plain[start..<min(start + count, size)]), "seed \(random.seed)")
        }
      }
      let opened = try await scene.client.openSealed("/proj/sub/f5")
      #expect(opened.readcapPath == "/proj" && opened.info.size == UInt64(sizes[5]) && opened.info.owner == "/writer")
      // At most a part of 1 MiB, with the tree nodes for 16 MiB.
      #expect(scene.store.state.withLock { $0.blockCountMax } <= 256)
    }
  }

  @Test("Names in large directories are found and listed, also while such a directory is being converted")
  func largeDirectories() async throws {
    try await self.withScene { scene in
      let (large, file) = (FileKey.random(), FileKey.random())
      try scene.putRoot([scene.entry("large", 3, .directory, large)])
      let entries = try (0..<300).map { try scene.entry("f\($0)", 10 + UInt64($0 % 3), .file, file) }
      for number in 0..<3 { try scene.store.put(10 + UInt64(number), .file, [UInt8(number)], key: file) }
      for convertedByteCount in [1, 10_000, .max] {
        try scene.store.putLarge(3, entries: entries, key: large, convertedByteCount: convertedByteCount)
        for number in stride(from: 0, to: 300, by: 29) {
          #expect(try await scene.read("/proj/large/f\(number)") == [UInt8(number % 3)])
        }
        #expect(await scene.failure("/proj/large/missing")?.reason == .notFound)
        let directory = try SealedDirectory(scene.client, TreePath(parsing: "/proj"))
        let page = try await directory.list(TreePath(parsing: "/proj/large"))
        #expect(page.entries.map(\.name) == entries.map(\.name.description).sorted())
      }
    }
  }

  @Test("Holes are read as zeros, and data under former keys is opened")
  func epochs() async throws {
    var random = SeededRandom()
    try await self.withScene { scene in
      let former = FileKey.random()
      let key = FileKey.random(epoch: 2)
      try scene.putRoot([scene.entry("file", 3, .file, key)])
      var plain = self.bytes(70 * 4_096, &random)
      for index in [5, 69] {
        plain.replaceSubrange(index * 4_096..<(index + 1) * 4_096, with: repeatElement(0, count: 4_096))
      }
      try scene.store.put(3, .file, plain, key: key, holes: [5, 69], earlier: (former, [0, 1, 40]))
      #expect(try await scene.read("/proj/file") == plain, "seed \(random.seed)")
    }
  }

  @Test("Symbolic links below the directory are followed, and others are reported with their target")
  func links() async throws {
    try await self.withScene { scene in
      let key = scene.key
      try scene.putRoot([
        scene.entry("sub", 3, .directory, key), scene.entry("file", 4, .file, key),
        scene.entry("absolute", 5, .symbolicLink, key), scene.entry("out", 6, .symbolicLink, key),
        scene.entry("loop", 7, .symbolicLink, key), scene.entry("away", 8, .symbolicLink, key),
      ])
      try scene.store.put(3, entries: [scene.entry("up", 9, .symbolicLink, key)], key: key)
      try scene.store.put(4, .file, Array("text".utf8), key: key)
      for (inode, target) in [
        (5, "/proj/sub/./up"), (6, "../home/x"), (7, "loop"), (8, "/home/x"), (9, "../file"),
      ] { try scene.store.put(UInt64(inode), .symbolicLink, Array(target.utf8), key: key) }
      #expect(try await scene.read("/proj/sub/up") == Array("text".utf8))
      #expect(try await scene.read("/proj/absolute") == Array("text".utf8))
      for name in ["out", "away"] {
        let error = await scene.failure("/proj/\(name)")
        #expect(error?.reason == .noKey && error?.message.contains("leads out of /proj") == true)
      }
      #expect(await scene.failure("/proj/loop")?.reason == .loop)
      #expect(await scene.failure("/proj/missing")?.reason == .notFound)
      #expect(await scene.failure("/proj/sub")?.reason == .isDirectory)
      #expect(await scene.failure("/proj/file/x")?.reason == .notDirectory)
    }
  }

  @Test("Reading continues in another cluster at a delegated directory")
  func delegated() async throws {
    try await self.withScene { scene in
      let (site, file) = (FileKey.random(), FileKey.random())
      let other = try SealedStore(of: scene.store.domain, generation: 7, in: "/proj/site")
      try await MockCluster.run(1, in: "/proj/site", of: scene.store.domain) { cluster in
        cluster.state.withLock { $0.sealed = other }
        try scene.putRoot([scene.entry("site", 3, .directory, site)])
        try scene.store.put(3, entries: [scene.entry("file", 4, .file, file, in: other)], key: site)
        try other.put(4, .file, Array("far away".utf8), key: file)
        let member = try #require(cluster.members.first)
        scene.cluster.state.withLock { state in
          state.findings = { request in
            .with {
              let isBelow = (request.scope + "/").hasPrefix("/proj/site/")
              $0.found.directory = isBelow ? "/proj/site" : "/"
              $0.found.processes = [
                .with {
                  $0.path = isBelow ? member.path : "/node1"
                  $0.services = ["sector"]
                  $0.addresses = isBelow ? ["\(member.address)"] : []
                }
              ]
            }
          }
        }
        #expect(try await scene.read("/proj/site/file") == Array("far away".utf8))
      }
    }
  }

  @Test("The cluster of a file is found although the profile's first process is gone")
  func isolatedSite() async throws {
    let domain = try TestDomain()
    try await MockCluster.run(1, of: domain) { root in
      try await MockCluster.run(1, in: "/site", of: domain) { site in
        let store = try SealedStore(of: domain, generation: 7, in: "/site")
        let members = [root.members[0], site.members[0]]
        let (path, address) = (members[1].path, "\(members[1].address)")
        site.state.withLock { state in
          state.sealed = store
          state.findings = { _ in
            .with {
              $0.found.directory = "/site"
              $0.found.processes = [
                .with {
                  $0.path = path
                  $0.services = ["sector"]
                  $0.addresses = [address]
                }
              ]
            }
          }
        }
        try await withDirectory { directory in
          try domain.makeProfile(
            at: "\(directory)/profile", path: "/ann", authority: nil,
            processes: members.map { .init(path: $0.path, addresses: ["\($0.address)"]) })
          await members[0].end()
          let configuration = ClientConfiguration(
            connectionPatience: .milliseconds(200), reconnectionPatience: .milliseconds(200))
          let profile = try Profile(contentsOf: "\(directory)/profile")
          // On a busy machine, connecting can time out. Each attempt has a new client, which has learned nothing.
          try await eventually("a new client finds the cluster") {
            do {
              try await BlocktreeClient.withClient(profile, configuration: configuration) { client in
                let file = BlocktreeClient.FileID(generation: 7, inode: 4)
                let status = try await client.sectors(storing: file, at: "/site/file").status()
                #expect(status.generation == 7)
              }
              return true
            } catch let error as BlocktreeError where error.reason == .peerUnreachable {
              return false
            }
          }
        }
      }
    }
  }

  @Test("Records, nodes and sectors without a valid signature are refused")
  func lies() async throws {
    var random = SeededRandom()
    let plain = self.bytes(10 * 4_096, &random)
    try await self.withScene { scene in
      try scene.putRoot([scene.entry("file", 3, .file, scene.key), scene.entry("twin", 4, .file, scene.key)])
      try scene.store.put(3, .file, plain, key: scene.key)
      try scene.store.put(4, .file, plain, key: scene.key)
      #expect(try await scene.read("/proj/file") == plain)
      for level in [0, 1] {
        scene.store.state.withLock { state in
          // Change the file, which has more nodes than the directory.
          state.lie = { block in
            if block.level == level, level == 1 || block.index == 7 { block.bytes[100] ^= 1 }
          }
        }
        #expect(await scene.failure("/proj/file")?.reason == .dataLoss, "level \(level)")
        scene.store.state.withLock { state in
          state.lie = { if $0.level == level, level == 1 || $0.index == 7 { $0.bytes = Data() } }
        }
        #expect(await scene.failure("/proj/file")?.reason == .dataLoss, "level \(level)")
      }
      // Swap two sectors.
      scene.store.state.withLock { state in
        state.lie = { block in if block.level == 0, block.index == 7 { block.index = 6 } }
      }
      #expect(await scene.failure("/proj/file") != nil)
      scene.store.state.withLock { $0.lie = nil }
      // Return another file's valid record.
      let twin = try #require(scene.store.state.withLock { $0.records[scene.store.file(4)] })
      scene.store.state.withLock { state in
        state.recordLie = { if $0.fileID.inode == 3 { $0 = twin.message } }
      }
      #expect(await scene.failure("/proj/file")?.reason == .malformedAnswer)
      for change in [
        { $0.content.body[20] ^= 1 }, { $0.attributes.signature.encoded[30] ^= 1 }, { $0.clearAcceptance() },
        { $0.acceptance = twin.message.acceptance }, { $0.version = 2 },
      ] as [@Sendable (inout Blocktree_V1_InodeRecord) -> Void] {
        scene.store.state.withLock { state in
          state.recordLie = { if $0.fileID.inode == 3 { change(&$0) } }
        }
        #expect(await scene.failure("/proj/file")?.reason == .dataLoss)
      }
      scene.store.state.withLock { $0.recordLie = nil }
      #expect(try await scene.read("/proj/file") == plain)
    }
  }

  @Test(
    "A record accepted by a process outside the cluster is refused", arguments: ["/b/node1", "/x/y"])
  func foreignAcceptance(_ acceptor: String) async throws {
    try await self.withScene(acceptor: acceptor) { scene in
      try scene.putRoot([])
      let error = await scene.failure("/proj/file")
      #expect(error?.reason == .dataLoss && error?.message.contains("not a node of /") == true)
      let report = try await StoredFileVerifier(scene.client).verify(.init(generation: 1, inode: 2))
      #expect(report.findings.map(\.part) == ["acceptance"])
    }
  }

  @Test("A missing key and a key of a former epoch are reported")
  func noKey() async throws {
    try await self.withScene { scene in
      // The error does not reveal whether a readcap exists.
      #expect(await scene.failure("/elsewhere/file")?.reason == .noKey)
      // The directory entry still has the file's former key.
      try scene.putRoot([scene.entry("file", 3, .file, scene.key), scene.entry("cut", 4, .directory, nil)])
      try scene.store.put(3, .file, [1], key: FileKey.random(epoch: 2))
      let old = await scene.failure("/proj/file")
      #expect(old?.reason == .noKey && old?.message.contains("epoch 2") == true)
      // A directory without its key in the entry opens with its own readcap.
      let cut = FileKey.random()
      try scene.store.put(4, entries: [scene.entry("file", 5, .file, cut)], key: cut)
      try scene.store.put(5, .file, [5], key: cut)
      #expect(await scene.failure("/proj/cut/file")?.message.contains("key-isolated") == true)
      try scene.store.put(4, entries: [scene.entry("file", 5, .file, cut)], key: cut, readers: [scene.own])
      #expect(try await scene.read("/proj/cut/file") == [5])
      // The readcap was revoked after the client had requested it.
      let info = try scene.store.info(2)
      try scene.store.put(2, entries: [], key: FileKey.random(epoch: 2))
      scene.cluster.state.withLock { $0.infos["/proj"] = info }
      let revoked = await scene.failure("/proj/file")
      #expect(revoked?.reason == .noKey && revoked?.message.contains("taken back") == true)
      // An anonymous caller has no key.
      try await BlocktreeClient.withClient(scene.client.profile.anonymous) { client in
        let error = await #expect(throws: BlocktreeError.self) { _ = try await client.openSealed("/proj/file") }
        #expect(error?.reason == .profile)
      }
    }
  }

  @Test("The next key is used while a name in another cluster is being updated")
  func nextKey() async throws {
    try await self.withScene { scene in
      let next = FileKey.random(epoch: 2)
      var entry = try scene.entry("file", 3, .file, scene.key)
      entry.nextKey = next
      try scene.putRoot([entry])
      for key in [scene.key, next] {
        try scene.store.put(3, .file, [UInt8(key.epoch)], key: key)
        #expect(try await scene.read("/proj/file") == [UInt8(key.epoch)])
      }
    }
  }

  @Test("Reading continues at another process when one dies")
  func death() async throws {
    var random = SeededRandom()
    let plain = self.bytes(600 * 4_096, &random)
    try await self.withScene(members: 3) { scene in
      try scene.putRoot([scene.entry("file", 3, .file, scene.key)])
      try scene.store.put(3, .file, plain, key: scene.key)
      var bytes: [UInt8] = []
      for try await part in try await scene.client.openSealed("/proj/file").read() {
        if bytes.isEmpty { scene.store.state.withLock { $0.breakCount = 1 } }
        bytes += part
      }
      #expect(bytes == plain, "seed \(random.seed)")
      #expect(scene.store.state.withLock { $0.breakCount } == 0)
    }
  }

  @Test("Reading fails if the file is replaced meanwhile")
  func replaced() async throws {
    try await self.withScene { scene in
      try scene.putRoot([scene.entry("file", 3, .file, scene.key)])
      try scene.store.put(3, .file, [UInt8](repeating: 7, count: 600 * 4_096), key: scene.key)
      let file = try await scene.client.openSealed("/proj/file")
      var iterator = file.read()
      _ = try await iterator.next()
      scene.store.state.withLock { $0.isGone = true }
      let error = await #expect(throws: BlocktreeError.self) { _ = try await iterator.next() }
      #expect(error?.reason == .conflict)
    }
  }
}
