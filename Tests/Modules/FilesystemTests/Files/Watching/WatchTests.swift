// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

/// A running watch, and its reports so far.
private final class RunningWatch: Sendable {
  private struct State {
    var reports: [WatchReport] = []
    /// The result of the watch; nil while it runs.
    var result: Result<Void, any Error>?
  }

  private let state = Mutex(State())

  /// The events as text, such as "created /a/b".
  var events: [String] { self.state.withLock { $0.reports.flatMap(\.events).map(\.text) } }
  var position: [UInt8] { self.state.withLock { $0.reports.last?.position ?? [] } }
  var result: Result<Void, any Error>? { self.state.withLock { $0.result } }

  /// Watches a path while `body` runs, which begins after the first report.
  static func with(
    _ filesystem: Filesystem, _ request: WatchRequest, as caller: CallerIdentity = InProcessDomain.owner,
    _ body: (RunningWatch) async throws -> Void
  ) async throws {
    let watch = RunningWatch()
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        let result: Result<Void, any Error>
        do {
          try await filesystem.watch(request, for: caller) { report in
            watch.state.withLock { $0.reports.append(report) }
          }
          result = .success(())
        } catch {
          result = .failure(error)
        }
        watch.state.withLock { $0.result = result }
      }
      try await eventually("The watch has begun.") {
        watch.state.withLock { !$0.reports.isEmpty || $0.result != nil }
      }
      try await body(watch)
      group.cancelAll()
    }
  }

  /// Waits until exactly these events were reported after the first `count`.
  func expect(_ expected: String..., after count: Int? = nil) async throws {
    let start = count ?? self.expectedCount.withLock { $0 }
    try await eventually("The watch reports \(expected); until now \(self.events)") {
      self.events.count >= start + expected.count
    }
    #expect(self.events[start...].sorted() == expected.sorted())
    self.expectedCount.withLock { $0 = start + expected.count }
  }

  private let expectedCount = Mutex(0)
}

extension WatchEvent {
  var text: String {
    switch self.kind {
    case .created: "created \(self.path)"
    case .changed: "changed \(self.path)"
    case .attributesChanged: "attributes \(self.path)"
    case .removed: "removed \(self.path)"
    case .renamed(let origin): "renamed \(origin) \(self.path)"
    case .namesChanged: "names \(self.path)"
    case .changesLost: "lost \(self.path)"
    case .unwatched: "unwatched \(self.path)"
    }
  }
}

extension Filesystem {
  fileprivate func setMode(_ text: String, _ mode: UInt32) async throws {
    var change = AttributeChange()
    change.mode = Mode(truncating: mode)
    _ = try await self.setAttributes(path(text), follow: true, change, self.asOwner)
  }
}

@Suite("Watches")
struct WatchTests {
  @Test("A watch reports each kind of change in a directory, and nothing from elsewhere")
  func directory() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/a")
      try await filesystem.put("/a/old", [1])
      try await RunningWatch.with(filesystem, .init(path("/a"))) { watch in
        #expect(watch.events.isEmpty)
        try await filesystem.put("/a/new", [1])
        try await watch.expect("created /a/new")
        // This replaces the file behind the name.
        try await filesystem.put("/a/old", [2])
        try await watch.expect("changed /a/old")
        _ = try await filesystem.write([3], to: path("/a/old"), at: 0, filesystem.asOwner)
        try await watch.expect("changed /a/old")
        try await filesystem.setMode("/a/old", 0o600)
        try await watch.expect("attributes /a/old")
        try await filesystem.move("/a/old", to: "/a/other")
        try await watch.expect("renamed /a/old /a/other")
        try await filesystem.move("/a/other", to: "/a/new")
        try await watch.expect("renamed /a/other /a/new")
        try await filesystem.makeDirectory("/a/below")
        try await watch.expect("created /a/below")
        try await filesystem.put("/a/below/file", [1])
        try await filesystem.put("/elsewhere", [1])
        try await filesystem.move("/elsewhere", to: "/a/moved")
        try await watch.expect("created /a/moved")
        try await filesystem.move("/a/moved", to: "/elsewhere")
        try await watch.expect("removed /a/moved")
        try await filesystem.remove("/a/new")
        try await watch.expect("removed /a/new")
      }
    }
  }

  @Test("A recursive watch follows directories that are created, moved and removed")
  func recursive() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/a")
      try await filesystem.makeDirectory("/a/b")
      try await filesystem.put("/a/b/file", [1])
      try await RunningWatch.with(filesystem, .init(path("/a"), isRecursive: true)) { watch in
        _ = try await filesystem.write([2], to: path("/a/b/file"), at: 0, filesystem.asOwner)
        try await watch.expect("changed /a/b/file")
        try await filesystem.move("/a/b", to: "/a/c")
        try await watch.expect("renamed /a/b /a/c")
        _ = try await filesystem.write([3], to: path("/a/c/file"), at: 0, filesystem.asOwner)
        try await watch.expect("changed /a/c/file")
        try await filesystem.move("/a/c", to: "/c")
        try await watch.expect("removed /a/c")
        _ = try await filesystem.write([4], to: path("/c/file"), at: 0, filesystem.asOwner)
        try await filesystem.move("/c", to: "/a/d")
        try await watch.expect("created /a/d", "created /a/d/file")
        _ = try await filesystem.write([5], to: path("/a/d/file"), at: 0, filesystem.asOwner)
        try await watch.expect("changed /a/d/file")
      }
    }
  }

  @Test("A watch of a file continues when another file takes the name, or the name returns")
  func file() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.put("/file", [1])
      var position: [UInt8] = []
      try await RunningWatch.with(filesystem, .init(path("/file"))) { watch in
        _ = try await filesystem.write([2], to: path("/file"), at: 0, filesystem.asOwner)
        try await watch.expect("changed /file")
        try await filesystem.put("/other", [3])
        try await filesystem.move("/other", to: "/file")
        try await watch.expect("changed /file")
        try await filesystem.remove("/file")
        try await watch.expect("removed /file")
        try await filesystem.put("/file", [4])
        try await watch.expect("created /file")
        position = watch.position
      }
      try await filesystem.remove("/file")
      try await RunningWatch.with(filesystem, .init(path("/file"), after: position)) { watch in
        try await watch.expect("removed /file")
        try await filesystem.put("/file", [5])
        try await watch.expect("created /file")
      }
    }
  }

  @Test("A watch ends when its directory is removed or renamed")
  func removedDirectory() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      for isRenamed in [false, true] {
        try await filesystem.makeDirectory("/a")
        try await RunningWatch.with(filesystem, .init(path("/a"))) { watch in
          if isRenamed { try await filesystem.move("/a", to: "/b") } else { try await filesystem.remove("/a") }
          try await watch.expect("removed /a")
          try await eventually("The watch ends.") { watch.result != nil }
          #expect(throws: Never.self) { try watch.result?.get() }
          guard isRenamed else { return }
          try await filesystem.move("/b", to: "/a")
          try await RunningWatch.with(filesystem, .init(path("/a"), after: watch.position)) {
            try await $0.expect("lost /a")
          }
        }
      }
    }
  }

  @Test("A watch follows a swapped link or directory, at its path or above", arguments: [true, false])
  func swap(ofLink: Bool) async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      for release in [ofLink ? "/one" : "/live", "/two"] {
        try await filesystem.makeDirectory(release)
        try await filesystem.makeDirectory("\(release)/sub")
        try await filesystem.put("\(release)/file", [1])
      }
      if ofLink { try await filesystem.point("/live", to: "one") }
      try await RunningWatch.with(filesystem, .init(path("/live"))) { directory in
        try await RunningWatch.with(filesystem, .init(path("/live/sub"))) { below in
          try await RunningWatch.with(filesystem, .init(path("/live/file"))) { file in
            if ofLink {
              try await filesystem.point("/live", to: "two")
            } else {
              _ = try await filesystem.rename(
                path("/live"), to: path("/two"), noReplace: false, exchanges: true, filesystem.asOwner)
            }
            try await directory.expect("lost /live")
            try await below.expect("lost /live/sub")
            try await file.expect("changed /live/file")
            try await filesystem.put(ofLink ? "/one/sub/former" : "/two/sub/former", [1])
            try await filesystem.put("/live/sub/new", [1])
            try await below.expect("created /live/sub/new")
            _ = try await filesystem.write([2], to: path("/live/file"), at: 0, filesystem.asOwner)
            try await directory.expect("changed /live/file")
            try await file.expect("changed /live/file")
          }
        }
      }
    }
  }

  @Test("A watch survives a swap by two renames, and a change between file and directory")
  func replacement() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      for directory in ["/live", "/next"] { try await filesystem.makeDirectory(directory) }
      try await filesystem.put("/file", [1])
      var events: [String] = []
      // The watch waits for each report, so no time passes for it between the steps.
      struct End: Error {}
      await #expect(throws: End.self) {
        try await filesystem.watch(.init(path("/live")), for: InProcessDomain.owner) { report in
          guard events.isEmpty || !report.events.isEmpty else { return }
          events += report.events.map(\.text)
          switch events.count {
          case 0: try await filesystem.move("/live", to: "/old")
          case 1: try await filesystem.move("/next", to: "/live")
          case 2, 3:
            _ = try await filesystem.rename(
              path("/live"), to: path("/file"), noReplace: false, exchanges: true, filesystem.asOwner)
          case 4: try await filesystem.put("/live/new", [1])
          default: throw End()
          }
        }
      }
      #expect(events == ["removed /live", "lost /live", "lost /live", "lost /live", "created /live/new"])
    }
  }

  @Test("A watch that accepts absence waits for a file or directory, also below a missing directory")
  func absence() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      var request = WatchRequest(path("/a/b"), acceptsAbsence: true)
      try await filesystem.makeDirectory("/staged")
      try await filesystem.put("/staged/old", [1])
      try await RunningWatch.with(filesystem, request) { watch in
        try await filesystem.makeDirectory("/a")
        try await filesystem.put("/a/b", [1])
        try await watch.expect("created /a/b")
        try await filesystem.remove("/a/b")
        try await watch.expect("removed /a/b")
        try await filesystem.move("/staged", to: "/a/b")
        try await watch.expect("created /a/b", "created /a/b/old")
        try await filesystem.put("/a/b/new", [1])
        try await watch.expect("created /a/b/new")
        request.position = watch.position
        try await filesystem.move("/a/b", to: "/staged")
        try await watch.expect("removed /a/b")
        #expect(try WatchPosition(bytes: watch.position).target == .absent)
      }
      try await RunningWatch.with(filesystem, request) { watch in
        try await watch.expect("removed /a/b")
        request.position = watch.position
      }
      try await filesystem.move("/staged", to: "/a/b")
      try await RunningWatch.with(filesystem, request) { watch in
        try await watch.expect("created /a/b", "created /a/b/old", "created /a/b/new")
      }
      try await filesystem.setMode("/a", 0o700)
      await #expect(throws: FilesystemError.permissionDenied) {
        let hidden = WatchRequest(path("/a/none"), wait: .zero, acceptsAbsence: true)
        try await filesystem.watch(hidden, for: .principal(path("/ann"))) { _ in }
      }
    }
  }

  @Test("Another process continues a watch, and reports what was added, changed or possibly removed meanwhile")
  func continued() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, two in
      for directory in ["/a", "/a/b", "/a/c"] { try await one.makeDirectory(directory) }
      for file in ["/a/b/first", "/a/b/second", "/a/c/first"] { try await one.put(file, [1]) }
      var position: [UInt8] = []
      try await RunningWatch.with(one, .init(path("/a"), isRecursive: true)) { watch in
        try await one.put("/a/b/third", [1])
        try await watch.expect("created /a/b/third")
        position = watch.position
      }
      try await one.put("/a/b/fourth", [1])
      _ = try await one.write([2], to: path("/a/c/first"), at: 0, one.asOwner)
      try await RunningWatch.with(two, .init(path("/a"), isRecursive: true, after: position)) { watch in
        // Nothing was removed in the whole cluster.
        try await watch.expect("created /a/b/fourth", "changed /a/c/first")
        position = watch.position
      }
      try await one.remove("/a/b/first")
      try await RunningWatch.with(two, .init(path("/a"), isRecursive: true, after: position)) { watch in
        try await watch.expect("names /a/b")
        try await two.put("/a/c/second", [1])
        try await watch.expect("created /a/c/second")
      }
    }
  }

  @Test("A watch that continues asks to read a directory again in which a new file has lost its first name")
  func continuedAfterRenameOfNewFile() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, two in
      try await one.makeDirectory("/a")
      var position: [UInt8] = []
      try await RunningWatch.with(one, .init(path("/a"))) { watch in
        try await one.put("/a/first", [1])
        try await watch.expect("created /a/first")
        position = watch.position
      }
      // The report with this position could already have shown the name.
      try await one.put("/a/draft", [1])
      try await one.move("/a/draft", to: "/a/final")
      try await RunningWatch.with(two, .init(path("/a"), after: position)) { watch in
        try await eventually("the names are reported") { watch.events.contains("names /a") }
      }
    }
  }

  @Test("A watch says so when changes since its position are unknown")
  func lost() async throws {
    try await InProcessDomain.with { domain in
      var position: [UInt8] = []
      try await domain.withFilesystem { filesystem in
        try await RunningWatch.with(filesystem, .init(path("/"))) { position = $0.position }
        try await filesystem.put("/file", [1])
      }
      // The process has restarted.
      try await domain.withFilesystem { filesystem in
        try await RunningWatch.with(filesystem, .init(path("/"), after: position)) { watch in
          try await watch.expect("lost /")
          try await filesystem.put("/other", [1])
          try await watch.expect("created /other")
        }
      }
    }
  }

  @Test("Callers learn only of changes that they may see, and lose the watch with the permission")
  func permissions() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let ann = CallerIdentity.principal(path("/ann"))
      try await filesystem.makeDirectory("/a")
      try await filesystem.makeDirectory("/a/closed", mode: 0o700)
      try await RunningWatch.with(filesystem, .init(path("/a"), isRecursive: true), as: ann) { watch in
        try await filesystem.put("/a/closed/file", [1])
        try await filesystem.put("/a/one", [1])
        try await watch.expect("created /a/one")
        // Now the names in the directory are new to the caller.
        try await filesystem.setMode("/a/closed", 0o755)
        try await watch.expect("names /a/closed", "attributes /a/closed")
        try await filesystem.put("/a/closed/other", [1])
        try await watch.expect("created /a/closed/other")
        try await filesystem.setMode("/a", 0o700)
        try await eventually("The watch ends.") { watch.result != nil }
        #expect(throws: FilesystemError.permissionDenied) { try watch.result?.get() }
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.watch(.init(path("/a")), for: ann) { _ in }
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.watch(.init(path("/")), for: .anonymous) { _ in }
      }
    }
  }

  @Test("A watch of a delegated directory also reports what the parent cluster stores")
  func delegated() async throws {
    try await DelegatedSite.with(before: { root in
      try await root.put("/site/old", [1])
      try await root.put("/site/other", [1])
    }) { scene in
      let filesystem = scene.siteFilesystem
      try await RunningWatch.with(filesystem, .init(DelegatedSite.path)) { watch in
        // The name is in the parent cluster, and the file in the directory's own.
        try await filesystem.put("/site/new", [1])
        try await watch.expect("created /site/new")
        _ = try await filesystem.write([2], to: path("/site/new"), at: 0, filesystem.asOwner)
        try await watch.expect("changed /site/new")
        // This file is older than the directory's own cluster.
        _ = try await filesystem.write([2], to: path("/site/old"), at: 0, filesystem.asOwner)
        try await watch.expect("changed /site/old")
        try await filesystem.remove("/site/other")
        try await watch.expect("removed /site/other")
      }
      // The process of the root directory does not serve it.
      try await RunningWatch.with(scene.rootFilesystem, .init(path("/"), isRecursive: true)) { watch in
        #expect(watch.events == ["unwatched /site"])
      }
      // A client that polls must wait for a change there, too.
      let (root, poll) = (scene.rootFilesystem, Duration.seconds(3_600))
      try await RunningWatch.with(root, .init(path("/"), isRecursive: true, wait: poll)) { watch in
        try await root.put("/file", [1])
        try await eventually("The watch ends.") { watch.result != nil }
        #expect(watch.events == ["unwatched /site", "created /file"])
      }
    }
  }

  @Test("After a drain, a watch continues at the parent cluster", arguments: [true, false])
  func drain(isServedBySite: Bool) async throws {
    try await DelegatedSite.with(services: isServedBySite ? [.sector, .filesystem] : [.sector]) { scene in
      let (root, inbox) = (scene.rootFilesystem, path("/site/inbox"))
      let first = isServedBySite ? scene.siteFilesystem : root
      try await first.makeDirectory("/site/inbox")
      func expectContinuation(_ watch: RunningWatch) async throws {
        try await eventually("The watch reports a loss.") { watch.events.contains("lost /site/inbox") }
        try await root.put("/site/inbox/new", [1])
        try await eventually("The watch reports the file.") { watch.events.contains("created /site/inbox/new") }
      }
      try await RunningWatch.with(first, .init(inbox)) { watch in
        try await scene.drain()
        guard isServedBySite else { return try await expectContinuation(watch) }
        try await eventually("The watch ends.") { watch.result != nil }
        #expect(watch.events.isEmpty)
        // The first error can be that the generation is frozen. Clients then retry.
        #expect(throws: FilesystemError.self) { try watch.result?.get() }
        await #expect(throws: first.parentRedirection(upTo: nil)) {
          try await first.watch(.init(inbox, wait: .zero), for: InProcessDomain.owner) { _ in }
        }
        try await RunningWatch.with(root, .init(inbox, after: watch.position), expectContinuation)
      }
    }
  }

  @Test("A watch with a time limit ends with the first changes, or when the time is over")
  func wait() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await RunningWatch.with(filesystem, .init(path("/"), wait: .milliseconds(1))) { watch in
        try await eventually("The watch ends.") { watch.result != nil }
        #expect(watch.events.isEmpty)
      }
      try await RunningWatch.with(filesystem, .init(path("/"), wait: .seconds(3_600))) { watch in
        try await filesystem.put("/file", [1])
        try await eventually("The watch ends.") { watch.result != nil }
        #expect(watch.events == ["created /file"])
      }
    }
  }

  @Test("A watch leaves nothing behind")
  func count() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      for _ in 0...WatchLimits.watchesPerPrincipalMax {
        var countWhileRunning = 0
        try await filesystem.watch(.init(path("/"), wait: .zero), for: InProcessDomain.owner) { _ in
          countWhileRunning = filesystem.watches.count
        }
        try #require(countWhileRunning == 1 && filesystem.watches.count == 0)
      }
    }
  }

  @Test("Only the last part of a large report has the new position, even if there was no position before")
  func splitReport() async throws {
    let event = WatchEvent(.created, path("/a"), FileID.rootDirectory, .directory)
    let events = [WatchEvent](repeating: event, count: WatchLimits.eventsPerReportMax + 1)
    let report = WatchReport(events: events, position: [2])
    let continued: [[UInt8]] = report.splitAtEventLimit(previousPosition: [1]).map(\.position)
    #expect(continued == [[1], [2]])
    let unknown = WatchPosition.unknown.bytes
    let first: [[UInt8]] = report.splitAtEventLimit(previousPosition: []).map(\.position)
    #expect(first == [unknown, [2]])
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await RunningWatch.with(filesystem, .init(path("/"), after: unknown)) { watch in
        try await watch.expect("lost /")
      }
    }
  }

  @Test("Malformed positions are refused")
  func positions() async throws {
    let position = WatchPosition(generation: 1, target: .absent, incarnation: 2, logIndex: 3, time: 4)
    #expect(try WatchPosition(bytes: position.bytes) == position)
    try await InProcessDomain.withFilesystem { _, filesystem in
      for bytes in [[1], position.bytes + [0], [2] + position.bytes.dropFirst()] as [[UInt8]] {
        await #expect(throws: FilesystemError.invalid(field: "position")) {
          try await filesystem.watch(.init(path("/"), after: bytes), for: InProcessDomain.owner) { _ in }
        }
      }
    }
  }
}
