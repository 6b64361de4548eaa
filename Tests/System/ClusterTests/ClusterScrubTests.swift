// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import SwiftProtobuf
import TestSupport
import Testing

@Suite("A cluster of three members, one of which has damaged data", .needsMake, .timeLimit(.minutes(15)), .timed)
struct ClusterScrubTests {
  /// The data files of a store.
  enum Blocks: String, CaseIterable, Sendable {
    case sectors, nodes
  }

  @Test("a scrub repairs sectors and tree nodes from the other members, and counts them")
  func healBlocks() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      let files = try await cluster.writeFiles(&random)
      let member = Int.random(in: 0..<3, using: &random)
      for blocks in Blocks.allCases {
        // There are so few tree nodes that a random third can be none.
        let count = try cluster.damageBlocks(of: member, blocks.rawValue, one: blocks == .nodes ? 1 : 3, &random)
        #expect(count > 0, "\(blocks)")
        let pass = try await cluster.scrub(member)
        // Some of the damaged blocks are free: a scrub does not look at these.
        #expect(pass.last.found > 0 && pass.last.found <= UInt64(count), "\(blocks)")
        #expect(pass.last.healed == pass.last.found && pass.damages.isEmpty, "\(blocks)")
        let again = try await cluster.scrub(member)
        #expect(again.last.found == 0 && again.last.number > pass.last.number, "\(blocks)")
      }
      #expect(try await cluster.read(files, at: member) == [])
      // The repair has not damaged the other members.
      for other in cluster.members where other != member { #expect(try await cluster.scrub(other).last.found == 0) }
    }
  }

  @Test("a read that meets damage returns the data of another member, and repairs its own")
  func healReads() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      let files = try await cluster.writeFiles(&random)
      let member = Int.random(in: 0..<3, using: &random)
      for blocks in Blocks.allCases { _ = try cluster.damageBlocks(of: member, blocks.rawValue, one: 2, &random) }
      // No scrub is due for a long time.
      #expect(try await cluster.read(files, at: member) == [])
      #expect(try await cluster.read(files, at: member) == [])
    }
  }

  @Test("a member with damaged sectors still gives complete backups and snapshots")
  func damagedDonor() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      let files = try await cluster.writeFiles(&random)
      let leader = try await cluster.leader()
      _ = try cluster.damageBlocks(of: leader, "sectors", one: 12, &random)
      let backup = "\(cluster.directory(0))/backup"
      try await cluster.btrpc("cluster", "backup", "--quiet", backup)
      try await cluster.btrpc("cluster", "verify-backup", backup)

      _ = try cluster.damageBlocks(of: leader, "sectors", one: 40, &random)
      let other = (leader + Int.random(in: 1...2, using: &random)) % 3
      await cluster.kill(other)
      try FileManager.default.removeItem(atPath: cluster.store(of: other))
      try await cluster.start(other)
      try await cluster.settle()
      #expect(try await cluster.read(files, at: other) == [])
    }
  }

  @Test("'cluster scrub --wait' verifies all members under load, and repairs new damage")
  func command() async throws {
    var random = SeededRandom()
    try await ThreeMemberTests.underLoad(seed: random.seed) { cluster, load in
      try await load.progress(by: 40)
      let member = Int.random(in: 0..<3, using: &random)
      _ = try cluster.damageBlocks(of: member, "sectors", one: 2, &random)
      try await cluster.btrpc("cluster", "scrub", "--wait", "--rate", "200")
      try await load.progress(by: 20)
      let status = try await cluster.status(of: member)
      #expect(status.scrub.last.number == 1 && status.scrub.damages.isEmpty)
      let lines = try await cluster.btrpc("cluster", "status")
      #expect(lines.contains { $0.hasSuffix("Scrubbed") }, "\(lines)")
    }
  }

  @Test("a member repairs a damaged segment of its log, and can open its store again")
  func damagedLog() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      let files = try await cluster.writeFiles(&random)
      let member = Int.random(in: 0..<3, using: &random)
      try cluster.damageLog(of: member)
      let pass = try await cluster.scrub(member)
      #expect(pass.last.found > 0 && pass.last.healed == pass.last.found && pass.damages.isEmpty, "\(pass)")
      await cluster.kill(member)
      try await cluster.start(member)
      try await cluster.settle()
      // The process is still the same member, with the same store.
      #expect(try await cluster.status(of: member).storesSetAside.isEmpty)
      #expect(try await cluster.read(files, at: member) == [])
    }
  }

  /// The part of a store that is damaged while its process does not run.
  enum Part: CaseIterable, Sendable {
    case index, log, header
  }

  @Test("a member whose store cannot be opened comes back as a new member, under load", arguments: Part.allCases)
  func damagedAtRest(_ part: Part) async throws {
    var random = SeededRandom()
    try await ThreeMemberTests.underLoad(seed: random.seed) { cluster, load in
      try await load.progress(by: Int.random(in: 20...60, using: &random))
      let member = Int.random(in: 0..<3, using: &random)
      let before = try await cluster.status(of: member).member
      // Stop the process for the index: after a kill, SQLite would repair it from the write-ahead log.
      if part == .index { try await cluster.stop(member) } else { await cluster.kill(member) }
      switch part {
      case .index: try cluster.overwrite("\(cluster.store(of: member))/index.sqlite", from: 0, count: 8_192)
      case .log: try cluster.damageLog(of: member)
      case .header: try cluster.overwrite("\(cluster.store(of: member))/store", from: 0, count: 64)
      }
      try await load.progress(by: 20)
      try await cluster.start(member)
      try await cluster.settle()
      let status = try await cluster.status(of: member)
      #expect(status.member != before && status.storesSetAside.count == 1)
      let kept = try #require(status.storesSetAside.first)
      #expect(kept.hasPrefix("generation-1.damaged-"))
      #expect(FileManager.default.fileExists(atPath: "\(cluster.directory(member))/\(kept)"))
      try await load.progress(by: 20)
    }
  }

  @Test("a damaged member finds the others without its list of members", arguments: [0, 2])
  func damagedMemberList(_ member: Int) async throws {
    try await DaemonCluster.with(3) { cluster in
      try await cluster.stop(member)
      try cluster.overwrite("\(cluster.store(of: member))/store", from: 0, count: 64)
      try Data(count: 200).write(to: URL(filePath: "\(cluster.directory(member))/members.json"))
      // The first process never joined, so it has no other record of the members.
      if member == 0 {
        let path = URL(filePath: "\(cluster.directory(member))/node.json")
        var settings = try #require(try JSONSerialization.jsonObject(with: Data(contentsOf: path)) as? [String: Any])
        settings["cluster"] = ["seeds": [try #require(cluster.knownAddress(of: 1))]]
        try JSONSerialization.data(withJSONObject: settings).write(to: path)
      }
      try await cluster.start(member)
      try await cluster.settle()
      #expect(try await cluster.status(of: member).storesSetAside.count == 1)
    }
  }

  @Test("a running member with a damaged index replaces its store, under load")
  func damagedIndex() async throws {
    var random = SeededRandom()
    try await ThreeMemberTests.underLoad(seed: random.seed) { cluster, load in
      try await load.progress(by: Int.random(in: 40...80, using: &random))
      // After a restart, no part of the index is in SQLite's write-ahead log.
      let member = Int.random(in: 0..<3, using: &random)
      try await cluster.stop(member)
      try await cluster.start(member)
      try await cluster.settle()
      // A leader must hand leadership over before it can replace its store.
      try await cluster.transferLeadership(to: member)
      let before = try await cluster.status(of: member).member
      try cluster.overwrite("\(cluster.store(of: member))/index.sqlite", from: 4_096, count: 1 << 20)
      _ = try? await cluster.withClient { client in
        let known = try await client.cluster.overview().members.first {
          $0.member.process == DaemonCluster.path(member)
        }
        // The member reads its index every second, so it may have left already.
        if let known { _ = try await client.cluster.beginScrub(of: known.member) }
      }
      try await eventually("member \(member) has a new store") {
        guard let status = try? await cluster.statusNow(of: member) else { return false }
        return status.member != before
      }
      try await cluster.settle()
      #expect(try await cluster.status(of: member).storesSetAside.count == 1)
      try await load.progress(by: 20)
    }
  }

  @Test("a member whose disk was rolled back reports it, and comes back as a new member")
  func rolledBack() async throws {
    try await DaemonCluster.with(3) { cluster in
      // Only the leader that has received the member's acknowledgements reveals the loss. So repeat after an election.
      try await eventually("the member is replaced") {
        try await cluster.settle()
        let leader = try await cluster.leader()
        let member = (leader + 1) % 3
        let before = try await cluster.status(of: member)
        guard before.leader.process == DaemonCluster.path(leader) else { return false }
        let (directory, image) = (cluster.directory(member), cluster.directory(member) + "-image")
        await cluster.kill(member)
        try await Program.succeed("cp", ["--archive", directory, image])
        try await cluster.start(member)
        _ = try await cluster.withClient { try await $0.write([1], to: "/file") }
        try await eventually("the member has acknowledged the write") {
          let status = try await cluster.status(of: leader)
          let progress = status.members.first { $0.process == DaemonCluster.path(member) }?.progress
          return status.term != before.term || progress?.lag == 0
        }

        await cluster.kill(member)
        try FileManager.default.removeItem(atPath: directory)
        try FileManager.default.moveItem(atPath: image, toPath: directory)
        try await cluster.start(member)
        var isNew = false
        try await eventually("the member has a new store, or an election was held") {
          guard let status = try? await cluster.statusNow(of: member) else { return false }
          isNew = status.member != before.member
          return isNew || status.term > before.term
        }
        guard isNew else { return false }
        try await cluster.settle()
        #expect(cluster.logText(member).contains("the disk has lost confirmed writes"))
        #expect(try await !cluster.status(of: member).storesSetAside.isEmpty)
        #expect(try await cluster.read([WrittenFile(path: "/file", bytes: [1])], at: member) == [])
        return true
      }
    }
  }

  @Test("a scrub names exactly the data that no member has any more, and all other data can be read")
  func lost() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      let files = try await cluster.writeFiles(&random)
      let file = try #require(files.first { $0.bytes.count > 100_000 })
      let id = try await cluster.loseSector(5, of: file)
      for member in cluster.members {
        var pass = try await cluster.scrub(member)
        // A member that did not answer in time is asked again.
        try await eventually("all others were asked for it") {
          pass = try await cluster.status(of: member).scrub
          return pass.damages.allSatisfy { $0.cause == .lost }
        }
        #expect(pass.last.found == 1 && pass.last.healed == 0 && pass.omittedDamages == 0, "\(pass)")
        let damage = try #require(pass.damages.first)
        #expect(pass.damages.count == 1 && damage.file == "\(id)" && damage.part == "sector" && damage.index == 5)
        #expect(damage.level == 0 && damage.cause == .lost, "\(damage)")
        // All other data can be read.
        #expect(try await cluster.read(files.filter { $0.path != file.path }, at: member) == [])
        try await withClient(cluster.profile(of: member)) { client in
          let whole = await #expect(throws: BlocktreeError.self) { _ = try await client.readAll(file.path) }
          #expect(whole?.code == .dataLoss && whole?.metadata["offset"] == "\(5 * 4_096)")
          for (offset, count) in [(0, 5 * 4_096), (6 * 4_096, file.bytes.count - 6 * 4_096)] {
            let read = try await client.read(file.path, from: UInt64(offset), count: UInt64(count)) { parts in
              var bytes: [UInt8] = []
              for try await part in parts { bytes += part }
              return bytes
            }
            #expect(read == Array(file.bytes[offset..<offset + count]))
          }
        }
      }
      let lines = try await cluster.btrpc("cluster", "status")
      #expect(lines.contains { $0.contains("sector 5 of \(id): no node has it") }, "\(lines)")
      await #expect(throws: (any Error).self) { try await cluster.btrpc("check", file.path) }
      try await cluster.btrpc("check", "/file-1")
    }
  }

  @Test("much lost data does not prevent other repairs, and is not reported after its removal")
  func muchLost() async throws {
    try await DaemonCluster.with(3) { cluster in
      _ = try await cluster.withClient { try await $0.write([UInt8](repeating: 1, count: 400 * 4_096), to: "/lost") }
      try await cluster.expectAllApplied()
      for member in cluster.members {
        try cluster.overwrite("\(cluster.store(of: member))/data/sectors-000000", from: 50 * 4_096, count: 300 * 4_096)
      }
      _ = try await cluster.withClient { try await $0.write([UInt8](repeating: 2, count: 20 * 4_096), to: "/kept") }
      try await cluster.expectAllApplied()
      let sealed: Data = try await cluster.withClient { try await $0.sealedSector(5, of: $0.stat("/kept").id) }
      #expect(try cluster.damage(sealed, of: 0) == 1)
      #expect(try await cluster.scrub(0).omittedDamages > 0)
      #expect(try cluster.damage(sealed, of: 0) == 1, "the sector was repaired")

      try await cluster.btrpc("rm", "--permanent", "/lost")
      try await eventually("no damage is omitted") { try await cluster.status(of: 0).scrub.omittedDamages == 0 }
    }
  }

  @Test("a backup and a new member lack only the data that no member has any more")
  func lostInCopies() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      let files = try await cluster.writeFiles(&random)
      let file = try #require(files.first { $0.bytes.count > 100_000 })
      let id = try await cluster.loseSector(5, of: file)
      let backup = "\(cluster.directory(0))/backup"
      try await cluster.btrpc("cluster", "backup", "--quiet", backup)
      let lines = try await cluster.btrpc("cluster", "verify-backup", backup)
      #expect(lines.contains { $0.hasPrefix("lacks:") && $0.hasSuffix("data of \(id)") }, "\(lines)")

      let member = (try await cluster.leader() + Int.random(in: 1...2, using: &random)) % 3
      await cluster.kill(member)
      try FileManager.default.removeItem(atPath: cluster.store(of: member))
      try await cluster.start(member)
      try await cluster.settle()
      #expect(try await cluster.read(files.filter { $0.path != file.path }, at: member) == [])
      try await withClient(cluster.profile(of: member)) { client in
        let whole = await #expect(throws: BlocktreeError.self) { _ = try await client.readAll(file.path) }
        #expect(whole?.code == .dataLoss && whole?.metadata["offset"] == "\(5 * 4_096)")
      }
    }
  }
}

/// A file with the content that a test has written.
private struct WrittenFile: Sendable {
  var path: String
  var bytes: [UInt8]
}

extension DaemonCluster {
  fileprivate func store(of member: Int) -> String { "\(self.directory(member))/generation-1" }

  /// A profile with the addresses of one process alone.
  fileprivate func profile(of member: Int) async throws -> Profile {
    let status = try await self.status(of: member)
    let own = try #require(status.members.first { $0.member == status.member })
    return try self.profile.starting(from: own.addresses)
  }

  /// Writes small files, and large ones whose trees have nodes of their own. Returns when all members have them on
  /// disk.
  fileprivate func writeFiles(_ random: inout SeededRandom) async throws -> [WrittenFile] {
    var files: [WrittenFile] = []
    for number in 0..<12 {
      let count = number % 4 == 0 ? 400_000 + number * 10_007 : 1 + number * 3_001
      let bytes = (0..<count / 8 + 1).flatMap { _ in withUnsafeBytes(of: random.next(), Array.init) }
      files.append(WrittenFile(path: "/file-\(number)", bytes: Array(bytes.prefix(count))))
    }
    let written = files
    try await self.withClient { client in
      for file in written { _ = try await client.write(file.bytes, to: file.path) }
    }
    try await self.expectAllApplied()
    return files
  }

  /// Reads files at one member.
  ///
  /// - Returns: the paths of files that are not as they were written, with the errors.
  fileprivate func read(_ files: [WrittenFile], at member: Int) async throws -> [String] {
    try await BlocktreeClient.withClient(self.profile(of: member)) { client in
      var wrong: [String] = []
      for file in files {
        do {
          if try await client.readAll(file.path).bytes != file.bytes { wrong.append(file.path) }
        } catch let error as BlocktreeError {
          wrong.append("\(file.path): \(error)")
        }
      }
      return wrong
    }
  }

  /// Starts a scrub of a member, and waits until everything is verified.
  fileprivate func scrub(_ member: Int) async throws -> Blocktree_V1_ClusterScrub {
    let number = try await self.withClient { client in
      let known = try await client.cluster.overview().members.first { $0.member.process == Self.path(member) }
      return try await client.cluster.beginScrub(of: try #require(known).member, rate: 1 << 30)
    }
    var scrub = Blocktree_V1_ClusterScrub()
    try await eventually("member \(member) has verified everything") {
      scrub = try await self.status(of: member).scrub
      return scrub.hasLast && scrub.last.number >= number
    }
    return scrub
  }

  // MARK: Damage

  /// Changes one bit in about one of `every` blocks, in the data files with this name.
  ///
  /// - Returns: the number of changed blocks.
  fileprivate func damageBlocks(
    of member: Int, _ name: String, one every: Int, _ random: inout SeededRandom
  ) throws -> Int {
    var count = 0
    try self.changeBlocks(of: member, name) { block in
      guard Int.random(in: 0..<every, using: &random) == 0 else { return false }
      block[Int.random(in: block.indices, using: &random)] ^= 1 << UInt8.random(in: 0..<8, using: &random)
      count += 1
      return true
    }
    return count
  }

  /// Damages a sector of a file on all members. Returns the file's id.
  fileprivate func loseSector(_ index: UInt64, of file: WrittenFile) async throws -> FileID {
    let (id, sealed) = try await self.withClient { client -> (FileID, Data) in
      let info = try await client.stat(file.path)
      return (info.id, try await client.sealedSector(index, of: info.id))
    }
    for member in self.members { #expect(try self.damage(sealed, of: member) == 1, "member \(member)") }
    return id
  }

  /// Changes all sectors that contain exactly these bytes. Returns their number.
  fileprivate func damage(_ bytes: Data, of member: Int) throws -> Int {
    var count = 0
    try self.changeBlocks(of: member, "sectors") { block in
      guard block == bytes else { return false }
      block[100] ^= 0x10
      count += 1
      return true
    }
    return count
  }

  /// Calls `change` with each block that was ever written, and stores the blocks that it has changed.
  private func changeBlocks(of member: Int, _ name: String, _ change: (inout Data) -> Bool) throws {
    let unwritten = Data(count: 4_096)
    let directory = "\(self.store(of: member))/data"
    for file in try FileManager.default.contentsOfDirectory(atPath: directory).sorted() where file.hasPrefix(name) {
      let handle = try FileHandle(forUpdating: URL(filePath: "\(directory)/\(file)"))
      defer { try? handle.close() }
      var offset: UInt64 = 0
      while var block = try handle.read(upToCount: 4_096), block.count == 4_096 {
        // Compare whole blocks: a debug build would take minutes to look at each byte.
        if block != unwritten, change(&block) {
          try handle.seek(toOffset: offset)
          try handle.write(contentsOf: block)
        }
        offset += 4_096
        try handle.seek(toOffset: offset)
      }
    }
  }

  /// Changes each byte in a range of a file. The range ends at the end of the file at the latest.
  fileprivate func overwrite(_ path: String, from start: Int, count: Int) throws {
    let handle = try FileHandle(forUpdating: URL(filePath: path))
    defer { try? handle.close() }
    let size = Int(try handle.seekToEnd())
    let end = min(size, start + count)
    guard start < end else { throw TestError("\(path) is too short to be damaged") }
    try handle.seek(toOffset: UInt64(start))
    let bytes = try handle.read(upToCount: end - start) ?? Data()
    try handle.seek(toOffset: UInt64(start))
    try handle.write(contentsOf: Data(bytes.map { $0 ^ 0x5a }))
  }

  /// Damages a few bytes in the middle of the used part of the oldest log segment.
  fileprivate func damageLog(of member: Int) throws {
    let directory = "\(self.store(of: member))/log"
    let name = try #require(try FileManager.default.contentsOfDirectory(atPath: directory).sorted().first)
    let bytes = try Data(contentsOf: URL(filePath: "\(directory)/\(name)"))
    var end = bytes.count
    while end > 4_096, bytes[(end - 4_096)..<end] == Data(count: 4_096) { end -= 4_096 }
    end = (bytes[..<end].lastIndex { $0 != 0 } ?? 0) + 1
    try self.overwrite("\(directory)/\(name)", from: end / 2, count: 8)
  }
}

extension Client {
  /// A sector as it is stored, which is sealed.
  fileprivate func sealedSector(_ index: UInt64, of file: FileID) async throws -> Data {
    let run = Blocktree_V1_SectorRun.with {
      $0.start = index
      $0.count = 1
    }
    return try await self.sectors.readSectors(file, runs: [run]) { messages in
      for try await message in messages {
        if let block = message.blocks.first { return block.bytes }
      }
      throw TestError("there is no such sector")
    }
  }
}
