// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Inodes
import Sectors
import SwiftProtobuf
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("The answer to a retry")
struct RepeatedOperationTests {
  private static func write(_ mode: String, _ path: String, _ fields: String = "", data: String = "mine") -> String {
    "write { header { write_mode: WRITE_MODE_\(mode) path: '\(path)' \(fields) ID } data: '\(data)' }"
  }

  /// Each leaves its result at /d/new, or else at /d/f.
  private static let fileChanges = [
    write("CREATE", "/d/new"), write("REPLACE", "/d/f"), write("APPEND", "/d/f"), write("APPEND", "/d/new"),
    write("AT_OFFSET", "/d/f"), "truncate { path: '/d/f' size: 1 ID }", "rename { from: '/d/f' to: '/d/new' ID }",
    "make_link { existing: '/d/f' path: '/d/new' ID }", "set_attributes { path: '/d/f' modified_ns: 1 ID }",
    "change_extended_attribute { path: '/d/f' change: 1 attribute { name: 'user.a' value: 'b' } ID }",
  ]
  private static let otherChanges = [
    "make_directory { path: '/d/new' ID }", "make_directory { path: '/d/new' parents: true ID }",
    "make_symbolic_link { path: '/d/new' target: 'f' ID }",
  ]

  private func withFile(_ body: (RequestSender, RequestSender) async throws -> Void) async throws {
    try await RequestSender.with { _, one, other in
      try await one.filesystem.makeDirectory("/d")
      try await one.filesystem.put("/d/f", [1, 2, 3])
      try await body(one, other)
    }
  }

  @Test("Its token is not that of a later writer", arguments: fileChanges, ["APPEND", "REPLACE"])
  func laterWriter(request: String, mode: String) async throws {
    try await self.withFile { one, other in
      let first = try await one.send(request)
      let later = try await one.send(Self.write(mode, request.contains("new") ? "/d/new" : "/d/f"), id: 2)
      let retry = try await other.send(request)
      #expect(retry.fileID == first.fileID)
      #expect(!["", later.contentToken].contains(retry.contentToken))
      if mode == "APPEND" { #expect(retry.version == (request.hasPrefix("write") ? 1 : later.version)) }
    }
  }

  @Test("An untouched upload gets its first answer", arguments: [0, 6])
  func untouched(mebibytes: Int) async throws {
    try await self.withFile { one, other in
      let data = "data: '\(String(repeating: "a", count: 1 << 20))'"
      let messages =
        ["header { path: '/d/f' write_mode: WRITE_MODE_REPLACE ID }"] + repeatElement(data, count: mebibytes)
      let whole = messages + ["total_byte_count: \(mebibytes << 20)"]
      let first = try await one.stream(whole)
      #expect(try await other.stream(whole) == first)
      try await one.send("rename { from: '/d' to: '/moved' ID }", id: 2)
      #expect(try await other.stream(whole) == first)
      await #expect(throws: FilesystemError.sector(.operationReused)) {
        try await other.stream(messages + ["data: 'b' total_byte_count: \((mebibytes << 20) + 1)"])
      }
    }
  }

  @Test(
    "It succeeds after the directory was renamed, and after the file was deleted", arguments: fileChanges + otherChanges
  )
  func pathIsGone(request: String) async throws {
    try await self.withFile { one, other in
      let first = try await one.send(request)
      try await one.send("rename { from: '/d' to: '/moved' ID }", id: 2)
      let moved = try await other.send(request)
      #expect(moved.fileID == first.fileID && moved.size == first.size && moved.linkCount == first.linkCount)
      for name in try await one.filesystem.names("/moved") {
        try await one.send("remove { path: '/moved/\(name)' kind: REMOVE_KIND_ANY }")
      }
      let deleted = try await other.send(request)
      #expect(deleted.fileID == first.fileID && deleted.type == first.type && deleted.linkCount == 0)
      #expect(try await !one.filesystem.names("/").contains("d"))
    }
  }

  @Test("It does not describe a file that the caller may no longer see", arguments: [fileChanges[0], fileChanges[6]])
  func hidden(request: String) async throws {
    try await self.withFile { owner, other in
      try await owner.send("set_attributes { path: '/d' mode: 0777 }")
      try await owner.send("make_directory { path: '/private' mode: 0700 }")
      let guest = try await RequestSender(
        process: other.process, session: other.filesystem.openSession(owner: path("/guest")),
        caller: .principal(path("/guest")))
      let first = try await guest.send(request)
      try await owner.send("set_attributes { path: '/d/new' mode: 0666 owner: '/owner' }")
      try await owner.send("rename { from: '/d/new' to: '/private/new' }")
      try await owner.send("truncate { path: '/private/new' size: 777 }")
      let retry = try await guest.send(request)
      #expect(retry.fileID == first.fileID && retry.size != 777 && retry.linkCount == 0)
    }
  }

  @Test("A deleted file has the requested attributes, so that no client sets them on its successor")
  func attributesOfDeleted() async throws {
    try await self.withFile { one, other in
      let request = Self.write("CREATE", "/d/new", "mode: 0664 modified_ns: 7")
      try await one.send(request)
      try await one.send("remove { path: '/d/new' kind: REMOVE_KIND_ANY }")
      let retry = try await other.send(request)
      #expect(retry.linkCount == 0 && retry.mode == 0o664 && retry.modifiedNs == 7)
    }
  }

  private struct Writer {
    /// The answer to its last write, and the number of commits up to that write.
    var known: (info: Blocktree_V1_FileInfo, commitCount: Int)?
    var unanswered: (request: String, id: UInt64, commitCount: Int)?
  }

  @Test(
    "With lost answers, no conditional replacement erases a later change",
    arguments: Seeds.first(usually(15, soak: 50), quick: 5))
  func lostAnswers(seed: UInt64) async throws {
    try await self.withFile { one, other in
      var random = SeededRandom(seed: seed)
      var writers = [Writer](repeating: Writer(), count: 3)
      var (content, commitCount) = ([UInt8]([1, 2, 3]), 0)
      for id in UInt64(1)...60 {
        let (index, node) = (Int.random(in: 0..<3, using: &random), Bool.random(using: &random) ? one : other)
        if let lost = writers[index].unanswered.take() {
          writers[index].known = (try await node.send(lost.request, id: lost.id), lost.commitCount)
          continue
        }
        let known = writers[index].known.take()
        let byVersion = Bool.random(using: &random)
        let condition = known.map { info, _ in
          byVersion
            ? "replaced { file_id { \(info.fileID.textFormatString()) } version: \(info.version) }"
            : "replaced_token: '\(info.contentToken)'"
        }
        let request = Self.write(known == nil ? "APPEND" : "REPLACE_UNCHANGED", "/d/f", condition ?? "", data: "\(id),")
        let info: Blocktree_V1_FileInfo
        do { info = try await node.send(request, id: id) } catch FilesystemError.fileChanged { continue }
        if let known { try #require(known.commitCount == commitCount, "write \(id) has erased a later change") }
        (content, commitCount) = ((known == nil ? content : []) + "\(id),".utf8, commitCount + 1)
        if Bool.random(using: &random) {
          writers[index].unanswered = (request, id, commitCount)
        } else {
          writers[index].known = (info, commitCount)
        }
      }
      #expect(try await one.filesystem.get("/d/f") == content)
    }
  }
}
