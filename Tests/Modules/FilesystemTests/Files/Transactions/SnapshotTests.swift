// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Inodes
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

private typealias T = Transactor

@Suite("Snapshots of several files")
struct SnapshotTests: TeamSuite {
  @Test("A snapshot has the named files, or all regular ones, and follows a link only to its base")
  func contents() async throws {
    try await self.with { _, _, owner, _ in
      try await owner.mkdir("/p/v1", "/p/v1/sub")
      for (link, target) in [("/p/current", "v1"), ("/p/v1/link", "b")] {
        _ = try await owner.filesystem.makeSymbolicLink(path(link), target: Array(target.utf8), owner.request)
      }
      let files = T(owner.filesystem, "/p/current")
      try await files.transact(T.write("b", "2") + T.write("a", "1") + T.write("gone") + T.write("sub/c", "3"))
      try await files.transact(T.remove("gone"))
      let all = try await files.snapshot()
      #expect(all.files.map(\.path) == ["a", "b"])
      #expect(try await all.directoryToken == files.token("."))
      let named = try await files.snapshot(["sub/c", "none", "none/x", "sub", "sub/c"]).files
      #expect(named.map(\.hasInfo) == [true, false, false, true, true])
      #expect(named.map(\.data.count) == [1, 0, 0, 0, 1])
      #expect(await files.outcome(reading: "a", "link") == "WRONG_TYPE path 1")
      let item = try #require(await owner.kept(in: "/p/v1").values.first?.split(separator: "/").last)
      #expect(await files.outcome(reading: String(item)) == "INVALID_REQUEST path 0")
    }
  }

  @Test("A snapshot has at most 1,000 files and 2 MiB")
  func limits() async throws {
    try await self.with { _, _, owner, _ in
      try await owner.mkdir("/p/many")
      let (files, many) = (T(owner.filesystem, "/p"), T(owner.filesystem, "/p/many"))
      let data = (0..<2 << 20).map { UInt8($0 % 251) }
      try await owner.filesystem.put("/p/large", data)
      try await owner.save("/p/small", 1)
      #expect(try await Array(files.snapshot(["large"]).files[0].data) == data)
      #expect(await files.outcome(reading: "large", "small") == "TOO_LARGE")
      for round in 0..<40 { try await many.transact((0..<25).map { T.write("\(round)-\($0)", "") }.joined()) }
      #expect(try await many.read().count == 1_000)
      try await many.transact(T.write("more"))
      #expect(await many.outcome(reading: "more") == "OK")
      #expect(await T.outcome { _ = try await many.snapshot() } == "TOO_LARGE")
      #expect(await T.outcome { _ = try await many.snapshot(Array(repeating: "more", count: 1_001)) } == "TOO_LARGE")
    }
  }

  @Test("A caller learns only of the files in a closed directory that name her")
  func closedDirectories() async throws {
    try await self.with { ann, _, _, _ in
      try await ann.mkdir("/p/closed", "/p/closed/inner", mode: 0o700)
      try await ann.save("/p/closed/granted", 65)
      try await ann.save("/p/closed/secret", 66, mode: 0o644)
      try await ann.save("/p/private", 67)
      try await ann.grant("/p/closed/granted", to: "/bob")
      func bob(_ directory: String) -> Transactor { T(ann.filesystem, directory, as: "/bob") }
      #expect(try await bob("/p/closed").read("granted") == ["granted": "A"])
      #expect(try await bob("/p/closed").snapshot(["granted"]).directoryToken.isEmpty)
      #expect(await bob("/p").outcome(reading: "closed/granted", "private") == "PERMISSION_DENIED path 1")
      #expect(await T.outcome { _ = try await bob("/p/closed").snapshot() } == "PERMISSION_DENIED")
      for name in ["secret", "inner", "none"] {
        for path in ["closed/\(name)", "closed/\(name)/x"] {
          #expect(await bob("/p").outcome(reading: path, "private/x") == "PERMISSION_DENIED path 0")
          #expect(await bob("/p").outcome(T.check(path, exists: false) + T.write("x")) == "PERMISSION_DENIED check 0")
        }
        #expect(await bob("/p/closed/\(name)").outcome(reading: "x") == "PERMISSION_DENIED")
        #expect(await bob("/p/closed/\(name)").outcome(reading: ".") == "PERMISSION_DENIED")
      }
    }
  }

  @Test("A gateway sees one moment, whenever another node changes the files", arguments: [false, true])
  func anyMoment(inPlace: Bool) async throws {
    try await self.with { _, _, owner, domain in
      try await owner.mkdir("/p/d", "/p/d/sub")
      let (gate, member, writer) = (Gate(), owner.filesystem, T(owner.filesystem, "/p/d"))
      gate.dropsPins.withLock { $0 = true }
      let reader = T(try await self.gateway(to: member, gate, domain), "/p/d")
      try await writer.transact(T.write("a", "") + T.write("sub/b", ""))
      for moment in 0... {
        gate.interrupt(after: moment) {
          if inPlace {
            for file in ["/p/d/a", "/p/d/sub/b"] {
              _ = try? await member.write([65], to: path(file), at: nil, member.asOwner)
            }
          } else {
            _ = await writer.outcome("permanent: true " + T.write("a", "\(moment)") + T.write("sub/b", "\(moment)"))
          }
        }
        let files = try await reader.read("a", "sub/b")
        #expect(files.count == 2 && files["a"] == files["sub/b"], "\(moment): \(files)")
        if !gate.endInterruption() { break }
      }
      #expect(try await reader.read("a")["a"]?.isEmpty == false)
    }
  }

  @Test("Snapshots finish beside busy writers and appenders, at a member and at a gateway", arguments: [false, true])
  func busyWriters(atGateway: Bool) async throws {
    try await self.with { _, _, owner, domain in
      try await owner.mkdir("/p/d")
      let node = atGateway ? try await self.gateway(to: owner.filesystem, Gate(), domain) : owner.filesystem
      let files = T(node, "/p/d")
      for round in 0..<8 { try await files.transact((0..<25).map { T.write("\(25 * round + $0)", "0") }.joined()) }
      final class Readers: Sendable { let areDone = Atomic(false) }
      let readers = Readers()
      try await withThrowingTaskGroup { group in
        for writer in 0..<8 {
          group.addTask {
            for round in 1... {
              if readers.areDone.load(ordering: .relaxed) { break }
              let steps = T.write("\(writer)", "\(round)") + T.write("\(writer + 100)", "\(round)")
              try await files.transact("permanent: true " + steps)
              _ = try await node.write([65], to: path("/p/d/\(writer + 50)"), at: nil, node.asOwner)
            }
          }
        }
        defer { readers.areDone.store(true, ordering: .relaxed) }
        for _ in 0..<10 {
          let all = try await files.read()
          #expect(all.count == 200 && (0..<8).allSatisfy { all["\($0)"] == all["\($0 + 100)"] })
        }
      }
    }
  }
}
