// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import EmbeddedClusters
import Synchronization
import TestSupport
import Testing
import Trust

extension EverydayWork {
  func removedOpenFile() async throws {
    try await self.put("still here", "open")
    try await self.ann.withOpenFile(self.path("open"), writes: true) { file in
      try await self.ann.permanent.remove(self.path("open"))
      try await file.write(Array("STILL".utf8), at: 0)
      #expect(try await file.read(count: 100) == Array("STILL here".utf8))
    }
  }

  /// A program that has a replaced file open cannot change the version in the trash.
  func replacedOpenFile() async throws {
    try await self.put("old text", "essay")
    try await self.ann.withOpenFile(self.path("essay"), writes: true) { file in
      try await self.put("new text", "essay")
      try await file.write(Array("OLD".utf8), at: 0)
      #expect(try await file.read(count: 100) == Array("OLD text".utf8))
    }
    #expect(try await self.text("essay") == "new text")
    let version = try #require(try await self.trashItems("essay").first)
    #expect(try await self.text(version.name) == "old text")
  }

  func locks() async throws {
    try await self.put("", "lock")
    try await self.ann.withOpenFile(self.path("lock"), writes: true) { first in
      try await self.bob.withOpenFile(self.path("lock")) { second in
        _ = try await first.lock(.exclusive, patience: .seconds(120))
        await expectError("LOCKED") { try await second.lock(.shared) }
        _ = try await first.unlock()
        _ = try await second.lock(.shared, patience: .seconds(120))
      }
    }
  }

  func heldFiles() async throws {
    try await self.ann.withHeldFile(self.path("held"), content: Array("here".utf8)) { _ in
      let (info, text) = (try await self.bob.stat(self.path("held")), try await self.text("held", as: self.bob))
      #expect(info.isHeld && text == "here")
    }
    #expect(try await self.trashItems("held").isEmpty)
    let (directory, entry) = (self.path("holders"), self.path("holders/entry"))
    try await self.ann.makeDirectory(directory)
    try await self.ann.withHeldFile(entry, content: []) { _ in
      // The holder may no longer remove its file, so the cluster must.
      try await self.ann.setAttributes(directory, AttributeChanges(mode: 0o555))
      await expectError("PERMISSION_DENIED") { try await self.ann.remove(entry) }
      // This only saves time: a file that the leader has never seen locked stays for ten seconds.
      try await Task.sleep(for: .milliseconds(1_100))
    }
    try await eventually("the cluster removes the file") { try await !self.ann.exists(entry) }
  }

  /// The kinds of events that a watch has reported for one file.
  private final class ReportedKinds: Sendable {
    /// Nil until the watch has begun.
    private let kinds = Mutex<Set<WatchEvent.Kind>?>(nil)

    func add(_ new: [WatchEvent.Kind]) { self.kinds.withLock { $0 = ($0 ?? []).union(new) } }

    func wait(for wanted: Set<WatchEvent.Kind>) async throws {
      try await eventually("the watch reports \(wanted)") { self.kinds.withLock { $0?.isSuperset(of: wanted) == true } }
    }
  }

  func watches() async throws {
    let (path, reported) = (self.path("news"), ReportedKinds())
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        try await self.bob.watch(self.folder.path) { report in
          reported.add(report.events.filter { $0.path == path }.map(\.kind))
        }
        throw TestError("the watch has ended")
      }
      group.addTask {
        try await reported.wait(for: [])
        try await self.put("a", "news")
        try await reported.wait(for: [.created])
        try await self.put("b", "news", .append)
        try await reported.wait(for: [.changed])
        try await self.ann.discard(path)
        try await reported.wait(for: [.removed])
      }
      try await group.next()
      group.cancelAll()
    }
  }

  func watchedPaths() async throws {
    let (link, reported) = (self.path("watched-link"), ReportedKinds())
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        try await self.bob.watch(link, acceptsAbsence: true) { reported.add($0.events.map(\.kind)) }
        throw TestError("the watch has ended")
      }
      group.addTask {
        try await reported.wait(for: [])
        for (target, kind) in [("watched-1", WatchEvent.Kind.created), ("watched-2", .lost)] {
          try await self.ann.makeDirectory(self.path(target))
          try await self.ann.makeSymbolicLink(link + ".new", to: target)
          _ = try await self.ann.rename(link + ".new", to: link)
          try await reported.wait(for: [kind])
        }
      }
      try await group.next()
      group.cancelAll()
    }
  }

  func resumedWatches() async throws {
    struct FirstReport: Error { let report: WatchEvents }
    func resume(after position: WatchPosition?) async throws -> WatchEvents {
      do {
        try await self.bob.watch(self.path("settings"), after: position) { throw FirstReport(report: $0) }
      } catch let first as FirstReport { return first.report }
      throw TestError("the watch has ended")
    }
    try await self.put("old", "settings")
    try await self.put("new", "staged-settings")
    let first = try await resume(after: nil)
    _ = try await self.ann.rename(self.path("staged-settings"), to: self.path("settings"))
    let second = try await resume(after: first.position)
    #expect(second.events.contains { $0.kind == .changed || $0.kind == .lost })
    try await self.ann.discard(self.path("settings"))
    let third = try await resume(after: second.position)
    #expect(third.events.contains { $0.kind == .removed || $0.kind == .lost })
  }

  /// A mount gets the lease that it needs to cache the folder. A node does not say that it will never grant one.
  func leases(attemptCount: Int) async throws {
    try await self.put("text", "cached")
    let file = PathAndFileID(try TreePath(parsing: self.path("cached")))
    let holder = LeaseHolder(self.ann, at: try TreePath(parsing: self.folder.path))
    async let _ = holder.run(for: EmptyLeaseCache())
    for _ in 0..<attemptCount {
      holder.want()
      if try await holder.stat(file).grant?.isUsable == true { return }
      try await Task.sleep(for: .milliseconds(50))
    }
    throw TestError("the folder got no lease")
  }
}
