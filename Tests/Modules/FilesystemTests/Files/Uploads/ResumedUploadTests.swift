// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCCore
import Inodes
import SectorStore
import Sectors
import SwiftProtobuf
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Resumed uploads", .timeLimit(.minutes(10)))
struct ResumedUploadTests {
  private typealias Report = Blocktree_V1_UploadResponse

  private static let content = (0..<11).reduce(Data(makeBytes(3_001) { UInt8($0 % 251) })) { all, _ in all + all }
  private static let uploader = ResumeToken.Uploader(caller: InProcessDomain.owner, keyID: .zero)
  private static let otherDevice = ResumeToken.Uploader(caller: InProcessDomain.owner, keyID: Digest32(sha256: [1]))

  /// A running call that creates a file.
  private struct Call {
    let requests: AsyncThrowingStream<Blocktree_V1_UploadRequest, any Error>.Continuation
    let reports: AsyncStream<Report>
    let task: Task<Void, any Error>
    let start: Int

    init(
      _ sender: RequestSender, after report: Report = Report(), path: String = "/d/f",
      mode: Blocktree_V1_WriteMode = .create,
      by uploader: ResumeToken.Uploader = uploader
    ) {
      let (requests, reports) = (
        AsyncThrowingStream.makeStream(of: Blocktree_V1_UploadRequest.self), AsyncStream.makeStream(of: Report.self)
      )
      (self.requests, self.reports, self.start) = (requests.continuation, reports.stream, Int(report.storedByteCount))
      self.requests.yield(
        .with {
          ($0.header.path, $0.header.writeMode, $0.resumeToken) = (path, mode, report.resumeToken)
          ($0.header.operation.session, $0.header.operation.sequence) = (Data(sender.session), 1)
        })
      self.task = Task { [handler = sender.handler] in
        defer { reports.continuation.finish() }
        try await handler.upload(RPCAsyncSequence(wrapping: requests.stream), by: uploader) {
          reports.continuation.yield($0)
        }
      }
    }

    func send(_ data: Data) {
      for start in stride(from: 0, to: data.count, by: 100_000) {
        self.requests.yield(.with { $0.data = data.dropFirst(start).prefix(100_000) })
      }
    }

    /// Sends all data, of which the first piece is stored. The token lies before the end of that piece.
    func storePiece(_ data: Data = content) async throws -> Report {
      self.send(data)
      return try #require(await self.reports.first { $0.storedByteCount > 0 })
    }

    func cut() async {
      self.task.cancel()
      _ = await self.task.result
    }

    func interrupt() async throws -> Report {
      let report = try await self.storePiece()
      await self.cut()
      return report
    }

    func end(_ total: Int = content.count) async throws {
      self.requests.yield(.with { $0.totalByteCount = UInt64(total) })
      self.requests.finish()
      try await self.task.value
    }

    func complete(_ data: Data = content) async throws {
      self.send(data.dropFirst(self.start))
      try await self.end(data.count)
    }
  }

  /// Runs `body` with two services, and expects that it leaves no pieces.
  private static func with(_ body: (RequestSender, RequestSender) async throws -> Void) async throws {
    try await RequestSender.with { _, one, other in
      try await one.filesystem.makeDirectory("/d")
      try await body(one, other)
      #expect(try self.uploadCount(one) == 0)
    }
  }

  private static func uploadCount(_ sender: RequestSender) throws -> Int? {
    try sender.filesystem.member?.store.inodes(flag: .pendingMark).count
  }

  private static func cancel(_ report: Report, _ sender: RequestSender, by uploader: ResumeToken.Uploader = uploader)
    async throws
  {
    try await sender.handler.deleteUpload(.with { $0.resumeToken = report.resumeToken }, by: uploader)
  }

  @Test("Another service continues, and a retry after a lost answer commits nothing")
  func once() async throws {
    try await Self.with { one, other in
      let report = try await Call(one).interrupt()
      #expect(try await one.filesystem.removeAbandonedUploads(olderThan: 0) == 0)
      try await Call(other, after: report).complete()
      try await Call(one, after: report).complete()
      try await Self.cancel(report, one)
      #expect(try await Data(one.filesystem.get("/d/f")) == Self.content)
      try await one.filesystem.put("/d/f", [1])
      try await Call(one, after: report).complete()
      await #expect(throws: FilesystemError.sector(.operationReused)) {
        try await Call(one, after: report).complete(Self.content + [1])
      }
      #expect(try await one.filesystem.get("/d/f") == [1])
    }
  }

  @Test("After its directory was renamed, only a completed upload succeeds", arguments: [false, true])
  func renamed(wasCompleted: Bool) async throws {
    try await Self.with { one, other in
      let report = try await Call(one).interrupt()
      if wasCompleted { try await Call(one, after: report).complete() }
      try await one.filesystem.move("/d", to: "/e")
      await #expect(throws: FilesystemError.notFound) {
        try await Call(other, after: report, by: Self.otherDevice).complete()
      }
      let answer = await Call(other, after: report).reports.first { _ in true }
      #expect(answer?.info.size == (wasCompleted ? UInt64(Self.content.count) : nil))
      try await Self.cancel(report, one)
    }
  }

  @Test("A call that was taken over can neither commit nor delete")
  func fenced() async throws {
    try await Self.with { one, other in
      let old = Call(one)
      let new = try await Call(other, after: old.storePiece(Self.content + [1]))
      _ = await new.reports.first { _ in true }
      await #expect(throws: FilesystemError.contended) { try await old.end(Self.content.count + 1) }
      try await new.complete()
      #expect(try await Data(one.filesystem.get("/d/f")) == Self.content)
    }
  }

  @Test("Data that differs from stored bytes, or ends within them, voids the upload", arguments: [0, 1 << 20])
  func otherData(count: Int) async throws {
    try await Self.with { one, other in
      let call = try await Call(other, after: Call(one).interrupt())
      await #expect(throws: FilesystemError.uploadGone) {
        try await call.complete(Self.content.prefix(call.start) + Data(count: count))
      }
    }
  }

  @Test("Holes can lie in the stored part, and directly after it")
  func holes() async throws {
    try await Self.with { one, other in
      let old = Call(one, mode: .copy)
      let first = try #require(await old.reports.first { _ in true })
      old.requests.yield(.with { $0.zeros = 8_197 })
      _ = try await old.interrupt()
      let record = try await one.filesystem.newestRecord(ResumeToken.Claim(token: first.resumeToken).file)
      let size = Int(try #require(record).content.part.size)
      let (new, stored) = (Call(other, after: first, mode: .copy), Self.content.prefix(size - 8_197))
      new.requests.yield(.with { $0.zeros = 8_197 })
      new.send(stored)
      new.requests.yield(.with { $0.zeros = 40 << 20 })
      new.send(Self.content)
      try await new.end(size + 40 << 20 + Self.content.count)
      let expected = [Data(count: 8_197), stored, Data(count: 40 << 20), Self.content].reduce(Data(), +)
      #expect(try await Data(one.filesystem.get("/d/f")) == expected)
    }
  }

  @Test("A token works only for its credential, name, incarnation and directory key")
  func voided() async throws {
    try await Self.with { one, other in
      let report = try await Call(one).interrupt()
      let upload = try await one.filesystem.beginUpload(
        path("/d/f"), mode: Mode(truncating: 0), mustBeNew: true, one.filesystem.asOwner)
      let cipher = try ResumeToken.Cipher(upload, by: Self.uploader)
      let token = try cipher.open(report.resumeToken)
      var (restored, damaged) = (report, report)
      restored.resumeToken = try cipher.seal(
        ResumeToken(
          claim: token.claim, incarnation: 2, key: token.key, byteCount: token.byteCount, checksum: token.checksum))
      damaged.resumeToken = report.resumeToken.prefix(50)
      for call in [
        Call(other, after: report, by: Self.otherDevice), Call(other, after: report, path: "/d/g"),
        Call(other, after: restored), Call(other, after: damaged),
      ] {
        await #expect(throws: FilesystemError.uploadGone) { try await call.complete() }
      }
      _ = try await one.filesystem.rekey(path("/d"), one.filesystem.asOwner)
      await #expect(throws: FilesystemError.uploadGone) { try await Call(other, after: report).complete() }
      try await Self.cancel(report, other, by: Self.otherDevice)
      #expect(try Self.uploadCount(one) == 1)
      try await Self.cancel(report, other)
    }
  }

  @Test("The final commit checks the condition, and its refusal frees the pieces")
  func condition() async throws {
    try await Self.with { one, other in
      let call = try await Call(other, after: Call(one).interrupt())
      _ = await call.reports.first { _ in true }
      try await one.filesystem.put("/d/f", [1])
      await #expect(throws: FilesystemError.alreadyExists) { try await call.complete() }
    }
  }

  @Test("An idle upload makes room below its own quota before the trash does, and a running one stays")
  func room() async throws {
    try await Self.with { one, other in
      let (files, member) = (one.filesystem, try #require(one.filesystem.member))
      var change = AttributeChange()
      change.trash = try TrashRule(keptSeconds: 86_400)
      let directory = try await files.setAttributes(path("/d"), follow: true, change, files.asOwner)
      try await member.quotas.setQuota(below: directory.fileID, path: path("/d"), limit: 3 << 20)
      while member.store.hasUncountedQuotas { try await member.quotas.countNextInodesForQuotas() }
      let (outside, call) = (try await Call(one, path: "/outside").interrupt(), Call(one))
      let report = try await call.storePiece()
      await #expect(throws: FilesystemError.self) {
        try await files.put("/d/new", Array(Self.content.prefix(1 << 20 + 1)))
      }
      let item = try await files.put("/d/item", Array(Self.content.prefix(800_000)))
      _ = try await files.remove(path("/d/item"), expecting: .any, keeping: .withContents, files.asOwner)
      await call.cut()
      try await other.filesystem.put("/d/new", Array(Self.content.prefix(800_000)))
      #expect(try await files.newestRecord(item.fileID) != nil)
      await #expect(throws: FilesystemError.uploadGone) { try await Call(one, after: report).complete() }
      try await Call(one, after: outside, path: "/outside").complete()
    }
  }

  @Test("Pieces in a delegated directory wait for an hour", arguments: [false, true])
  func expiry(expires: Bool) async throws {
    try await DelegatedSite.with { site in
      let files = site.siteFilesystem
      let sender = RequestSender(process: .init(files), session: try await files.openSession(owner: path("/owner")))
      let report = try await Call(sender, path: "/site/f").interrupt()
      site.clock.advance(seconds: expires ? 3_601 : 3_000)
      #expect(try await files.settleMarks(olderThan: 60_000_000_000) == (expires ? 1 : 0))
      if !expires {
        try await Call(sender, after: report, path: "/site/f").complete()
        #expect(try await Data(files.get("/site/f")) == Self.content)
      }
      #expect(try site.markedCount == 0)
      await sender.process.end()
    }
  }

  @Test("When pieces shrink, waiting data and large messages are split")
  func shrinkingPieces() async throws {
    try await Self.with { one, _ in
      let (files, memory) = (one.filesystem, one.filesystem.pacing.memory)
      var upload = try await files.beginUpload(
        path("/f"), mode: Mode(truncating: 0o644), mustBeNew: true, files.asOwner)
      try await upload.receive(Self.content.prefix(1 << 20), zeros: 0)
      let others = (0..<200).map { _ in memory.registerUpload() }
      for range in [(1 << 20)..<(1 << 20 + 1), (1 << 20 + 1)..<(2 << 20)] {
        try await upload.receive(Self.content[range], zeros: 0)
        #expect(upload.buffer.count <= 128 << 10 && upload.change.blocks.byteCount < 256 << 10)
      }
      withExtendedLifetime(others) {}
      _ = try await upload.finish(modified: nil)
      #expect(try await Data(files.get("/f")) == Self.content.prefix(2 << 20))
    }
  }
}
