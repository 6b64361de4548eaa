// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Inodes
import Sectors
import SwiftProtobuf
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import Filesystem

@Suite("Abandoned changes", .timeLimit(.minutes(5)))
struct AbandonedChangeTests {
  private let abandonment = CallAbandonment()
  private let dropped = FilesystemError.sector(.notServing)

  private func request(_ filesystem: Filesystem) -> OperationContext {
    var request = filesystem.asOwner
    request.droppable = DroppableChange(self.abandonment, in: filesystem)
    return request
  }

  private func dropCount(_ filesystem: Filesystem) -> Int {
    filesystem.overload.droppedChanges.load(ordering: .relaxed)
  }

  /// Lets four changes wait for an inode, and then abandons the first and the third.
  private func abandonWhileWaiting(
    for name: String, in filesystem: Filesystem,
    _ change: @escaping @Sendable (Int, OperationContext) async throws -> FileInfo
  ) async throws {
    let state = try await filesystem.resolveExistingFile(path(name), for: InProcessDomain.owner, follow: false).state
    let queue = filesystem.inodes.cachedState(state).changes
    var tasks: [Task<FileInfo, any Error>] = []
    try await queue.runExclusively { () async throws in
      for index in 0..<4 {
        let request = index % 2 == 0 ? self.request(filesystem) : filesystem.asOwner
        tasks.append(Task { try await change(index, request) })
        try await eventually { queue.waitingCount == index + 1 }
      }
      self.abandonment.abandon()
    }
    for task in [tasks[0], tasks[2]] { await #expect(throws: self.dropped) { try await task.value } }
    for task in [tasks[1], tasks[3]] { _ = try await task.value }
    #expect(self.dropCount(filesystem) == 2)
  }

  @Test("An abandoned leader of a batch fails no other request")
  func batch() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/d")
      try await self.abandonWhileWaiting(for: "/d", in: filesystem) {
        try await filesystem.makeDirectory("/d/\($0)", as: $1)
      }
      #expect(try await filesystem.names("/d").sorted() == ["1", "3"])
    }
  }

  @Test("Abandoned appends are skipped, and the others keep their order")
  func appends() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.put("/log", [])
      try await self.abandonWhileWaiting(for: "/log", in: filesystem) {
        try await filesystem.write([UInt8($0)], to: path("/log"), at: nil, $1)
      }
      #expect(try await filesystem.get("/log") == [1, 3])
    }
  }

  @Test("Each change by path is skipped without a stored result, so its retry succeeds")
  func everyChange() async throws {
    let changes = [
      "write { header { path: '/f' write_mode: WRITE_MODE_CREATE ID } data: 'a' }",
      "write { header { path: '/f' write_mode: WRITE_MODE_APPEND ID } data: 'b' }",
      "write { header { path: '/log' write_mode: WRITE_MODE_APPEND ID } data: 'c' }",
      "truncate { path: '/f' size: 1 ID }",
      "set_attributes { path: '/f' mode: 384 ID }",
      "change_extended_attribute { path: '/f' change: 1 attribute { name: 'user.a' value: 'b' } ID }",
      "make_directory { path: '/a/b' parents: true ID }",
      "make_symbolic_link { path: '/s' target: 'f' ID }",
      "make_link { existing: '/f' path: '/l' ID }",
      "rename { from: '/l' to: '/m' ID }",
      "remove { path: '/m' ID }",
      "open_file { path: '/o' writes: true creates: true ID }",
    ]
    try await RequestSender.with { _, patient, _ in
      var gone = patient
      gone.abandonment = self.abandonment
      self.abandonment.abandon()
      let filesystem = patient.filesystem
      func versions() async throws -> [Inodes.Version?] {
        let file = try? await filesystem.stat(path("/f"), follow: false, for: InProcessDomain.owner)
        return [try await filesystem.newestRecord(.rootDirectory)?.version, file?.version]
      }
      for (id, change) in zip(UInt64(1)..., changes) {
        let before = try await versions()
        await #expect(throws: self.dropped, "\(change)") { try await gone.send(change, id: id) }
        #expect(try await versions() == before, "\(change)")
        try await patient.send(change, id: id)
        #expect(try await versions() != before, "\(change)")
      }
      let before = try await versions()
      for mode in ["REPLACE", "APPEND", "AT_OFFSET"] {
        await #expect(throws: self.dropped) {
          try await gone.stream(["header { path: '/f' write_mode: WRITE_MODE_\(mode) } data: 'x'"])
        }
      }
      let copy = Blocktree_V1_CopyRequest.with {
        ($0.source, $0.header.path, $0.header.writeMode) = ("/f", "/c", .create)
      }
      let call = try CopyCall(gone.handler, copy, by: gone.caller, droppable: gone.droppable)
      await #expect(throws: self.dropped) { try await call.run { _ in } }
      #expect(try await versions() == before)
      #expect(self.dropCount(filesystem) == changes.count + 4)
    }
  }

  @Test("Changes to open files are never dropped")
  func openFile() async throws {
    try await RequestSender.with { _, sender, _ in
      var gone = sender
      gone.abandonment = self.abandonment
      self.abandonment.abandon()
      try await sender.filesystem.put("/f", [])
      let file = try await sender.process.open("/f")
      try await gone.stream(["header { open_file: '\(file)' write_mode: WRITE_MODE_APPEND } data: 'ab'"])
      try await gone.send("truncate { open_file: '\(file)' size: 1 ID }")
      try await gone.send("set_attributes { open_file: '\(file)' mode: 384 ID }", id: 2)
      #expect(try await sender.filesystem.get("/f") == Array("a".utf8))
    }
  }

  @Test("An upload that has stored a piece gets its name")
  func upload() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      var upload = try await filesystem.beginUpload(
        path("/f"), mode: Mode(truncating: 0o644), mustBeNew: true, self.request(filesystem))
      while upload.stored == nil { try await upload.append([UInt8](repeating: 1, count: 1 << 20)) }
      self.abandonment.abandon()
      _ = try await upload.finish(modified: nil)
      #expect(try await filesystem.names("/").contains("f"))
    }
  }

  @Test("A rename between clusters completes after its first commit, even if it must be retried")
  func renameBetweenClusters() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let (filesystem, other, gate) = (site.rootFilesystem, try await site.anotherRootFilesystem(), site.siteGate)
      try await filesystem.put("/site/a", [1])
      gate.beforeAnswer.withLock {
        $0 = {
          gate.beforeAnswer.withLock { $0 = nil }
          self.abandonment.abandon()
          // This makes the rename's second commit conflict.
          _ = try? await Task.detached { try await other.put("/site/x", [2]) }.value
        }
      }
      _ = try await filesystem.rename(path("/site/a"), to: path("/site/b"), noReplace: true, self.request(filesystem))
      #expect(try await filesystem.names("/site").sorted() == ["b", "nas1", "x"])
      #expect(try site.markedCount == 0)
    }
  }
}
