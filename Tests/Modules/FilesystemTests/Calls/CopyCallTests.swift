// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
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

@Suite("Copies in the service", .timeLimit(.minutes(5)))
struct CopyCallTests {
  private static let content = (0..<11).reduce(makeBytes(3_001) { UInt8($0 % 251) }) { all, _ in all + all }

  @discardableResult
  private func copy(
    _ source: String, token: String = "", _ sender: RequestSender, report: (UInt64) async throws -> Void = { _ in }
  ) async throws -> FileInfo {
    let request = Blocktree_V1_CopyRequest.with {
      ($0.source, $0.sourceToken, $0.header.path, $0.header.writeMode) = (source, token, "/copy", .create)
      ($0.header.operation.session, $0.header.operation.sequence) = (Data(sender.session), 1)
    }
    return try await CopyCall(sender.handler, request, by: InProcessDomain.owner).run(report: report)
  }

  @Test("A copy has one version of its source, and a retry returns the first result")
  func once() async throws {
    try await RequestSender.with { _, one, other in
      try await one.filesystem.put("/f", Self.content)
      await #expect(throws: FilesystemError.fileChanged) { try await self.copy("/f", token: "other", one) }
      let token = try await one.filesystem.stat(path("/f"), follow: true, for: InProcessDomain.owner).contentToken
      let first = try await self.copy("/f", token: "\(token)", one) { _ in try await one.filesystem.put("/f", [1]) }
      #expect(try await self.copy("/f", token: "\(token)", other) == first)
      #expect(try await Data(one.filesystem.get("/copy")) == Data(Self.content))
      await #expect(throws: FilesystemError.self) { try await self.copy("/copy", one) }
      for name in ["/f", "/copy"] { try await one.filesystem.remove(name) }
      let late = try await self.copy("/f", token: "\(token)", one)
      #expect(late.fileID == first.fileID && late.linkCount == 0)
    }
  }

  @Test("A copy that is cancelled, or overtaken by its retry, leaves no pieces")
  func abandoned() async throws {
    try await RequestSender.with { _, one, other in
      try await one.filesystem.put("/f", Self.content)
      await #expect(throws: CancellationError.self) {
        try await self.copy("/f", one) { if $0 == Self.content.count { throw CancellationError() } }
      }
      await #expect(throws: FilesystemError.notFound) { try await one.filesystem.get("/copy") }
      var retry: FileInfo?
      let first = try await self.copy("/f", one) { _ in retry = try await self.copy("/f", other) }
      #expect(first.fileID == retry?.fileID)
      #expect(try one.filesystem.member?.store.inodes(flag: .pendingMark).count == 0)
    }
  }

  @Test("A retry deletes the pieces of its failed attempt, and no others")
  func failedAttempt() async throws {
    try await RequestSender.with { _, one, other in
      try await one.filesystem.put("/f", Self.content)
      var inodes: [UInt64] = []
      for sequence: UInt64 in [1, 2] {
        let request = OperationContext(
          caller: InProcessDomain.owner, operation: OperationID(session: one.session, sequence: sequence))
        var upload = try await other.filesystem.parts.uploads.beginUpload(
          path("/copy"), mode: Mode(truncating: 0o644), mustBeNew: true, request)
        try await upload.append(Self.content)
        inodes.append(upload.fileID.inode.rawValue)
      }
      try await self.copy("/f", one)
      let marked = try one.filesystem.member?.store.inodes(flag: .pendingMark)
      #expect(marked == [inodes[1]])
    }
  }

  @Test("Without a mode, a copy is as private as its source, also in place of a readable file")
  func permissions() async throws {
    try await RequestSender.with { _, one, _ in
      let filesystem = one.filesystem
      func copy(_ source: String, to name: String, mode: UInt32 = 0) async throws -> AccessRules {
        let request = Blocktree_V1_CopyRequest.with {
          ($0.source, $0.header.path, $0.header.writeMode, $0.header.mode) = (source, name, .replace, mode)
        }
        let call = try CopyCall(one.handler, request, by: InProcessDomain.owner)
        return try await call.run(report: { _ in }).rules
      }
      try await filesystem.put("/secret", [1], mode: 0o600)
      try await filesystem.put("/readable", [2], mode: 0o644)
      try await filesystem.put("/old", [3], mode: 0o666)
      var change = AttributeChange()
      change.group = path("/team")
      change.access = [AccessEntry(.principal(path("/ann")), .read)]
      let secret = try await filesystem.setAttributes(path("/secret"), follow: true, change, filesystem.asOwner).rules
      #expect(try await copy("/secret", to: "/new") == secret)
      let chosen = try await copy("/secret", to: "/chosen", mode: 0o644)
      #expect(chosen.mode.rawValue == 0o644 && chosen.entries.isEmpty)
      #expect(try await copy("/readable", to: "/old").mode.rawValue == 0o666)
      #expect(try await copy("/secret", to: "/old") == secret)
    }
  }

  @Test("A copy that leaves a share keeps only the grants that had an effect")
  func leavingShare() {
    let (ann, bob) = (path("/ann"), path("/bob"))
    let guest = AccessEntry(.principal(path("/guest")), .read)
    let entries = [AccessEntry(.group(.root), .read), AccessEntry(.principal(ann), .read), guest]
    let rules = AccessRules(owner: ann, group: .root, mode: Mode(truncating: 0o4466), entries: entries)
    var source = FileInfo(nameless: .rootDirectory, type: .file, size: 0, rules: rules, at: 0)
    source.sharePermission = .read
    let copy = CopiedAccess(source).rules(ownedBy: bob, in: .open)
    #expect(copy == AccessRules(owner: bob, group: .root, mode: Mode(truncating: 0o600), entries: [guest]))
  }

  @Test("Holes stay holes")
  func sparse() async throws {
    try await RequestSender.with { _, one, _ in
      try await one.stream([
        "header { path: '/f' }", "data: 'a' zeros: 3000000", "data: 'b' zeros: 50001 total_byte_count: 3050003",
      ])
      #expect(try await self.copy("/f", one).holeBytes > 3_000_000)
      #expect(try await Data(one.filesystem.get("/copy")) == Data(one.filesystem.get("/f")))
    }
  }

  @Test("A long copy stops when its caller may no longer read the source")
  func revoked() async throws {
    try await DelegatedSite.with(before: { try await $0.put("/site/older", [1], mode: 0o644) }) { site in
      let filesystem = site.siteFilesystem
      let sender = RequestSender(process: .init(filesystem), session: [])
      try await filesystem.makeDirectory("/site/d", mode: 0o777)
      try await filesystem.put("/site/d/f", Self.content, mode: 0o644)
      func copy(_ source: String) async throws {
        let request = Blocktree_V1_CopyRequest.with {
          ($0.source, $0.header.path, $0.header.writeMode) = (source, "/site/d/copy", .create)
        }
        _ = try await CopyCall(sender.handler, request, by: .principal(path("/ann"))).run { _ in
          var change = AttributeChange()
          change.mode = Mode(truncating: 0o600)
          _ = try await filesystem.setAttributes(path(source), follow: true, change, filesystem.asOwner)
          site.clock.advance(seconds: 3)
        }
      }
      for source in ["/outside", "/site/older"] {
        await #expect(throws: FilesystemError.crossGeneration) { try await copy(source) }
      }
      await expectDenial { try await copy("/site/d/f") }
      let source = try await filesystem.stat(path("/site/d/f"), follow: true, for: InProcessDomain.owner)
      #expect(source.rules.mode == Mode(truncating: 0o600), "The copy had begun")
      await sender.process.end()
    }
  }
}
