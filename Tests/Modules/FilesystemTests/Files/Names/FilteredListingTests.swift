// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("A directory that a user only passes")
struct FilteredListingTests: TeamSuite {
  private static let guest = CallerIdentity.principal(path("/people/guest"))

  /// A private domain in which the owner shares `/a/b/album` with the guest.
  private func withAlbum(
    format1NameCountMax: Int = Filesystem.defaultFormat1NameCountMax,
    _ body: (_ owner: Person, InProcessDomain) async throws -> Void
  ) async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let filesystem = try await domain.filesystem(group, format1NameCountMax: format1NameCountMax)
        let owner = Person("/owner", filesystem)
        var change = AttributeChange()
        change.mode = Mode(truncating: 0o750)
        _ = try await filesystem.setAttributes(path("/"), follow: true, change, owner.request)
        try await owner.mkdir("/people", "/a", "/a/b", "/a/b/album", "/a/other", "/secret", mode: 0o755)
        try await filesystem.add(domain.principal(.user, "/people/guest"))
        try await owner.share("/a/b/album", "/people/guest")
        for file in ["/a/diary", "/a/b/album/photo", "/secret/tax"] { try await owner.save(file, 1, mode: 0o777) }
        try await body(owner, domain)
      }
    }
  }

  private func names(_ directory: String, _ filesystem: Filesystem, count: Int = 1_000) async throws -> [String] {
    var (names, cursor): ([String], [UInt8]) = ([], [])
    repeat {
      let page = try await filesystem.list(
        path(directory), after: cursor, count: count, withInfo: false, for: Self.guest)
      #expect(page.entries.count <= count && !page.isStale)
      names += page.entries.map(\.name.description)
      cursor = page.next
    } while !cursor.isEmpty
    return names.sorted()
  }

  /// The events of a recursive watch of `/` since a position, which is then advanced.
  private func events(after position: inout [UInt8], _ filesystem: Filesystem) async throws -> [String] {
    var reports: [WatchReport] = []
    let request = WatchRequest(path("/"), isRecursive: true, after: position, wait: .zero)
    try await filesystem.watch(request, for: Self.guest) { reports.append($0) }
    position = try #require(reports.last).position
    return reports.flatMap(\.events).map(\.text)
  }

  @Test("shows only credentials, entries that name her, and the ways to them and her shares", arguments: [false, true])
  func listing(throughGateway: Bool) async throws {
    try await self.withAlbum { owner, domain in
      var filesystem = owner.filesystem
      if throughGateway { filesystem = try await self.gateway(to: filesystem, Gate(), domain) }
      try await owner.save("/a/granted", 1)
      for file in ["/a/granted", "/secret/tax"] { try await owner.grant(file, to: "/people/guest") }
      try await owner.mkdir("/a/closed", "/a/closed/album", "/a/locked", mode: 0o700)
      try await owner.share("/a/closed/album", "/people/guest")

      let top = try await self.names("/", filesystem)
      #expect(top.contains("a") && top.contains("people") && top.contains("owner") && !top.contains("secret"))
      #expect(try await self.names("/people", filesystem) == ["guest"])
      #expect(try await self.names("/a", filesystem) == ["b", "closed", "granted"])
      #expect(try await self.names("/a/b", filesystem) == ["album"])
      #expect(try await self.names("/a/b/album", filesystem) == ["photo"])
      #expect(try await self.names("/secret", filesystem) == ["tax"])

      let page = try await filesystem.list(path("/a"), after: [], count: 10, withInfo: true, for: Self.guest)
      #expect(page.isFiltered && page.entries.allSatisfy { $0.info != nil })
      #expect(try await filesystem.stat(path("/a/closed"), follow: false, for: Self.guest).type == .directory)
      await expectDenial { _ = try await owner.filesystem.stat(path("/a/locked"), follow: false, for: Self.guest) }
      #expect(try await filesystem.stat(path("/a"), follow: false, for: Self.guest).directoryCount == nil)
      await expectDenial { _ = try await self.names("/a/closed", owner.filesystem) }
      await expectDenial {
        _ = try await owner.filesystem.list(
          path("/a"), after: [], count: 10, withInfo: false, inTrash: true, for: Self.guest)
      }
    }
  }

  @Test("is paged in both formats, and a cursor tells nothing about hidden names", arguments: [8, 1_000])
  func paging(format1NameCountMax: Int) async throws {
    try await self.withAlbum(format1NameCountMax: format1NameCountMax) { owner, _ in
      for number in 10..<40 { try await owner.save("/a/f\(number)", 1, mode: 0o644) }
      for file in ["/a/f15", "/a/f25"] { try await owner.grant(file, to: "/people/guest") }
      for count in [1, 2, 3] {
        #expect(try await self.names("/a", owner.filesystem, count: count) == ["b", "f15", "f25"])
      }
      // Many hidden names follow the last visible one.
      let page = try await owner.filesystem.list(path("/a"), after: [], count: 3, withInfo: false, for: Self.guest)
      #expect(page.entries.count == 3 && page.next.isEmpty)
    }
  }

  @Test("has no events about hidden entries in a resumed watch")
  func resumedWatch() async throws {
    try await self.withAlbum { owner, _ in
      var position: [UInt8] = []
      #expect(try await self.events(after: &position, owner.filesystem).isEmpty)
      try await owner.save("/a/new", 1, mode: 0o644)
      try await owner.save("/secret/tax", 2)
      try await owner.move("/a/other", "/a/moved")
      try await owner.remove("/a/diary")
      #expect(try await self.events(after: &position, owner.filesystem).isEmpty)
      try await owner.save("/a/b/album/second", 1)
      #expect(try await self.events(after: &position, owner.filesystem).contains("created /a/b/album/second"))
      try await owner.grant("/a/new", to: "/people/guest")
      #expect(try await self.events(after: &position, owner.filesystem) == ["lost /"])
    }
  }

  @Test("gets an event in a running watch only when a name becomes visible")
  func runningWatch() async throws {
    try await self.withAlbum { owner, _ in
      var reports: [WatchReport] = []
      try await owner.filesystem.watch(WatchRequest(path("/a"), wait: .seconds(60)), for: Self.guest) { report in
        reports.append(report)
        guard reports.count == 1 else { return }
        try await owner.save("/a/new", 1, mode: 0o644)
        try await owner.remove("/a/diary")
        try await owner.mkdir("/a/other/album")
        try await owner.share("/a/other/album", "/people/guest")
      }
      #expect(reports.flatMap(\.events).map(\.text) == ["created /a/other"])
    }
  }
}
