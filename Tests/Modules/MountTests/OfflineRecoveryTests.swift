// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Synchronization
import TestSupport
import Testing
import Trust

@testable import Mount

@Suite("Kept files after a recovery")
struct OfflineRecoveryTests {
  private let kept: KeptDomain

  init() async throws {
    self.kept = try KeptDomain()
    _ = try await self.kept.domain.makeDirectory(TreePath(parsing: "/d"), mode: 0o755)
    for (path, text) in [("/same", "same"), ("/d/new", "thesis"), ("/f", "AAA")] {
      try await self.kept.write(text, to: path)
    }
    try self.kept.domain.edit("/d/new") { $0.id = FileID(generation: 2, inode: 100) }
    try await self.kept.synchronized { _ in }
  }

  private func recover(_ generation: UInt64 = 1) {
    self.kept.recoveryTimes.withLock { $0[generation, default: 0] += 1 }
  }

  private func remove(_ path: String) async throws { try await self.kept.domain.remove(TreePath(parsing: path), .file) }

  /// The texts of the files that are set aside by their paths, for each recovery.
  private func rescued() throws -> [[String: String]] {
    try self.kept.copy.store.setAsideCopies.map { copy in
      let folder = "\(self.kept.scratch.path)/\(UUID())"
      return try copy.decrypt(to: folder).reduce(into: [:]) { texts, file in
        texts[String(file.path.dropFirst(folder.count))] = try String(contentsOfFile: file.path, encoding: .utf8)
      }
    }
  }

  @Test("Missing files and lost contents are set aside, and other files are not copied again", arguments: [1, 2])
  func setAside(generation: Int) async throws {
    self.recover(UInt64(generation))
    try await self.remove("/d/new")
    try await self.kept.write("BBB", to: "/f")
    let reads = self.kept.domain.count("file.read")
    try await self.kept.synchronized { #expect($0.status.keptFileCount == 2 && $0.status.setAsideFileCount == 2) }
    #expect(self.kept.domain.count("file.read") == reads + 1)
    #expect(try await self.kept.keeps("BBB", at: "/f"))
    #expect(try self.rescued() == [["/d/new": "thesis", "/f": "AAA"]])
    #expect(self.kept.notes.withLock { $0 }.count { $0.hasSuffix("run: rescue") } == 1)

    // A later removal is no loss, and a file that is stored again no longer lacks.
    try await self.remove("/same")
    try await self.kept.write("thesis", to: "/d/new")
    try await self.kept.synchronized { _ in }
    self.recover()
    try await self.remove("/f")
    try await self.kept.synchronized { _ in }
    #expect(try self.rescued() == [["/f": "AAA"], ["/f": "BBB"]])
  }

  @Test("A running mount asks before it removes or replaces a copy", arguments: [WatchEvent.Kind.removed, .changed])
  func running(kind: WatchEvent.Kind) async throws {
    try await self.kept.synchronized { synchronizer in
      self.recover()
      try await self.kept.write("BBB", to: "/f")
      let event = try self.kept.event(kind, "/f")
      if kind == .removed { try await self.remove("/f") }
      self.kept.report(event)
      try await eventually { synchronizer.status.setAsideFileCount == 1 }
    }
    #expect(try self.rescued() == [["/f": "AAA"]])
  }

  @Test("A version number that is used again reveals a restoration without a new incarnation")
  func reusedVersion() async throws {
    let version = try self.kept.domain.info("/f").version
    try await self.kept.write("BBB", to: "/f")
    try self.kept.domain.edit("/f") { ($0.version, $0.changed) = (version, Timestamp(nanoseconds: 999)) }
    try await self.kept.synchronized { _ in }
    #expect(try await self.kept.keeps("BBB", at: "/f"))
    #expect(try self.rescued() == [["/f": "AAA"]])
  }

  @Test("Copies that record no incarnations belong to the first incarnation", arguments: [false, true])
  func withoutIncarnations(isRecovered: Bool) async throws {
    self.kept.copy.store.remove(.incarnations)
    try self.kept.copy.upgrade()
    if isRecovered { self.recover(2) }
    try await self.remove("/d/new")
    try await self.kept.synchronized { #expect($0.status.keptFileCount == 2) }
    #expect(try self.rescued() == (isRecovered ? [["/d/new": "thesis"]] : []))
  }

  @Test("A refusal above the directory deletes the copies, unless it comes with a recovery", arguments: [false, true])
  func refused(isRecovered: Bool) async throws {
    try await self.kept.synchronized { _ in
      if isRecovered { self.recover() }
      for _ in 0..<10 { self.kept.domain.fail("describe", MemoryDomain.error(.permissionDenied, .permissionDenied)) }
      try await eventually { self.kept.copy.store.byteCount == 0 }
    }
    #expect(try self.rescued().map(\.count) == (isRecovered ? [3] : []))
  }

  @Test("Stored incarnations are read as they were written, and a part of them is refused")
  func encoding() throws {
    let store = self.kept.copy.store
    var incarnations = try OfflineIncarnations(of: store)
    incarnations.add(.max, .init(path: try TreePath(parsing: "/é/a b%"), recoveryTime: .max))
    try incarnations.write(to: store)
    #expect(try OfflineIncarnations(of: store) == incarnations)
    let bytes = try #require(try store.read(.incarnations))
    for count in stride(from: 0, to: bytes.count, by: 7) {
      try store.write(Array(bytes.prefix(count)), as: .incarnations)
      #expect(throws: (any Error).self) { try OfflineIncarnations(of: store) }
    }
  }
}
