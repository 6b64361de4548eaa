// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Writes to an open file that share a commit", .timeLimit(.minutes(5)))
struct JoinedWritesTests {
  private struct Write: Sendable {
    var offset: UInt64?
    var bytes: [UInt8]
    var attributes: AttributeChange?

    var change: ContentChange { .write(self.bytes[...], at: self.offset, setting: self.attributes) }

    func apply(to content: inout [UInt8]) {
      if self.bytes.isEmpty { return }
      let start = self.offset.map { Int($0) } ?? content.count
      content += [UInt8](repeating: 0, count: max(start + self.bytes.count - content.count, 0))
      content.replaceSubrange(start..<start + self.bytes.count, with: self.bytes)
    }
  }

  private struct File: Sendable {
    let process: OpenFilesTests.Process
    let address: String

    var filesystem: Filesystem { self.process.filesystem }

    func ids(_ count: Int) async throws -> [OperationID] {
      let session = try await self.filesystem.openSession(owner: path("/owner"))
      return (1...count).map { OperationID(session: session, sequence: UInt64($0)) }
    }

    func send(_ write: Write, as id: OperationID, after former: OperationID?) async -> Result<Version, FilesystemError>
    {
      var request = self.filesystem.asOwner
      request.operation = id
      do throws(FilesystemError) {
        let info = try await self.process.files.write(
          write.bytes[...], to: self.address, at: write.offset, setting: write.attributes, after: former, request)
        return .success(info.version)
      } catch { return .failure(error) }
    }

    /// Sends the first write when all others wait for it.
    func sendTogether(_ writes: [Write], as ids: [OperationID]) async throws -> [Result<Version, FilesystemError>] {
      let order = try self.process.files.findOpenFile(self.address, for: InProcessDomain.owner).file.writes
      var waiting: [Task<Result<Version, FilesystemError>, Never>] = []
      order.begin(ids[0])
      for index in writes.indices.dropFirst() {
        waiting.append(Task { await self.send(writes[index], as: ids[index], after: ids[index - 1]) })
        let joins = WaitingWrite(writes[index].change, self.filesystem.asOwner) != nil
        while joins ? order.successor(of: ids[index - 1]) == nil : !order.isUnderWay(ids[index - 1], before: ids[index])
        {
          try Task.checkCancellation()
          await Task.yield()
        }
      }
      var results = [await self.send(writes[0], as: ids[0], after: nil)]
      order.end(ids[0])
      for task in waiting { results.append(await task.value) }
      return results
    }

    func commitCount(_ writes: [Write]) async throws -> Int {
      Set(try await self.sendTogether(writes, as: self.ids(writes.count)).map { try $0.get() }).count
    }
  }

  private static func with(mode: UInt32 = 0o644, _ body: (File) async throws -> Void) async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let process = OpenFilesTests.Process(filesystem)
      do { try await body(File(process: process, address: process.make("/file", mode: mode).address)) } catch {
        await process.end()
        throw error
      }
      await process.end()
    }
  }

  /// Whole sectors with holes between them, in descending order.
  private static func scattered(_ count: Int) -> [Write] {
    (1...count).map { Write(offset: UInt64(count - $0) * 8_192, bytes: Array(repeating: UInt8($0), count: 4_096)) }
  }

  private static func content(after writes: some Sequence<Write>) -> [UInt8] {
    writes.reduce(into: []) { $1.apply(to: &$0) }
  }

  @Test("Up to 64 scattered writes share a commit, and a retry changes nothing")
  func commits() async throws {
    try await Self.with { file in
      let writes = Self.scattered(100)
      #expect(try await file.commitCount(writes) == 2)
      let ids = try await file.ids(100)
      _ = try await file.sendTogether(writes, as: ids).map { try $0.get() }
      try await file.process.write("later", to: file.address)
      let repeated = try await file.sendTogether(writes, as: ids).map { try $0.get() }
      #expect(Set(repeated).count == 1)
      let later = Write(offset: 0, bytes: Array("later".utf8))
      #expect(try await file.filesystem.get("/file") == Self.content(after: writes + [later]))
    }
  }

  @Test("The writes of an unprivileged program share a commit, and clear the set-id bits")
  func setID() async throws {
    try await Self.with(mode: 0o4755) { file in
      var (writes, clearing) = (Self.scattered(5), AttributeChange())
      clearing.clearsSetID = true
      for index in 1..<5 { writes[index].attributes = clearing }
      let before = try await file.process.files.stat(file.address, for: InProcessDomain.owner)
      let count = try await file.commitCount(writes)
      let after = try await file.process.files.stat(file.address, for: InProcessDomain.owner)
      #expect(count == 1 && before.rules.mode.rawValue == 0o4755 && after.rules.mode.rawValue == 0o755)
    }
  }

  @Test(
    "The write that fails gets its error, earlier ones are stored, and later ones are not", arguments: [false, true])
  func failure(isQuota: Bool) async throws {
    try await Self.with { file in
      var writes = Self.scattered(40)
      if isQuota {
        let member = try #require(file.filesystem.member)
        try await member.quotas.setQuota(ofOwner: path("/owner"), limit: 1 << 40)
        while member.store.hasUncountedQuotas { try await member.quotas.countNextInodesForQuotas() }
        let used = try #require(try await member.quotas.all().first).used
        try await member.quotas.setQuota(ofOwner: path("/owner"), limit: used + 20 * 4_096)
        writes.reverse()
      } else {
        writes[20].offset = TreeShape.fileByteCountMax
      }
      let results = try await file.sendTogether(writes, as: file.ids(40))
      let count = results.prefix { (try? $0.get()) != nil }.count
      try #require((15...25).contains(count))
      switch results[count] {
      case .failure(.sector(.quotaExceeded)): #expect(isQuota)
      case .failure(.outOfRange): #expect(!isQuota && count == 20)
      default: Issue.record("\(results[count])")
      }
      #expect(results[(count + 1)...].allSatisfy { $0 == .failure(.outOfOrder) })
      #expect(try await file.filesystem.get("/file") == Self.content(after: writes.prefix(count)))
    }
  }

  @Test("Overlaps, holes, appends and truncations end as with single writes", arguments: Seeds.first(6, quick: 2))
  func model(seed: UInt64) async throws {
    try await Self.with { file in
      var (random, model) = (SeededRandom(seed: seed), [UInt8]())
      var (writeCount, commitCount) = (0, 0)
      for _ in 0..<12 {
        // The largest span needs two levels of tree nodes.
        let span = [300, 12_000, 60_000, 900_000][random.number(0...3)]
        var writes: [Write] = []
        for _ in 0..<random.number(2...24) {
          let unit = random.chance(30) ? 4_096 : 1
          let count = random.chance(5) ? 0 : unit > 1 ? unit : random.number(1...[20, 9_000][random.number(0...1)])
          let first = random.number(0...255)
          writes.append(
            Write(
              offset: random.chance(4) ? nil : UInt64(random.number(0...span) / unit * unit),
              bytes: (0..<count).map { UInt8(truncatingIfNeeded: first + $0 % 251) }))
        }
        commitCount += try await file.commitCount(writes)
        writeCount += writes.count
        for write in writes { write.apply(to: &model) }
        let isEqual = try await file.filesystem.get("/file") == model
        try #require(isEqual)
        guard random.chance(50) else { continue }
        model = Array(model.prefix(random.number(0...span)))
        _ = try await file.process.files.truncate(file.address, to: UInt64(model.count), file.filesystem.asOwner)
      }
      #expect(commitCount < writeCount / 2)
    }
  }
}
