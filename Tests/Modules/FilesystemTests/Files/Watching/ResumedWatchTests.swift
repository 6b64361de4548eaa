// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Resumed watches")
struct ResumedWatchTests {
  private static let files = ["/t/f", "/t/a/f", "/t/a/g", "/t/b/f", "/t/a/d/f", "/t/b/d/f"]
  private static let directories = ["/t/a", "/t/b", "/t/l", "/t/a/d", "/t/b/d"]

  @Test(
    "A watcher that rereads after events has the true content, whatever happens between its calls",
    arguments: Seeds.first(25, quick: 5))
  func model(seed: UInt64) async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, two in
      var random = SeededRandom(seed: seed)
      for directory in ["/t", "/t/a", "/t/b", "/t/a/d", "/t/b/d"] { try await one.makeDirectory(directory) }
      for (number, file) in Self.files.enumerated() { try await one.put(file, [0, UInt8(number)]) }
      try await one.point("/t/l", to: "a")
      var watchers = ["/t/f", "/t/a/f", "/t/a/d/f", "/t/l/f", "/t/a", "/t/l/d"].map { Rereader($0, depth: 1) }
      watchers += ["/t", "/t/b", "/t/l"].map { Rereader($0, depth: .max) }
      var history: [String] = []
      for step in UInt8(1)...20 {
        for index in watchers.indices {
          let filesystem = random.bool() ? one : two
          try await watchers[index].resume(at: filesystem)
          let watcher = watchers[index]
          let truth = try await filesystem.contents(of: watcher.path, depth: watcher.depth)
          try #require(watcher.contents == truth, "\(watcher.path) after \(history). \(Seeds.again(seed))")
        }
        for number in 0..<random.number(1...4) {
          // Many random changes are impossible, such as removing a directory that is not empty.
          if let change = try? await Self.change(one, [step, UInt8(number)], &random) { history.append(change) }
        }
      }
      #expect(history.count >= 5)
    }
  }

  /// Makes a random change, and describes it.
  private static func change(
    _ filesystem: Filesystem, _ unique: [UInt8], _ random: inout SeededRandom
  ) async throws -> String {
    let isOfFile = random.bool()
    let names = random.chance(15) ? self.files + self.directories : isOfFile ? self.files : self.directories
    let (name, other) = (names[random.number(0...(names.count - 1))], names[random.number(0...(names.count - 1))])
    switch random.number(0...8) {
    case 0, 1:
      if isOfFile { try await filesystem.put(name, unique) } else { try await filesystem.makeDirectory(name) }
      return "create \(name)"
    case 2:
      let file = self.files[random.number(0...(self.files.count - 1))]
      _ = try await filesystem.write(unique[...], to: path(file), at: 0, filesystem.asOwner)
      return "write \(file)"
    case 3:
      try await filesystem.remove(name)
      return "remove \(name)"
    case 4:
      try await filesystem.move(name, to: other)
      return "rename \(name) to \(other)"
    case 5, 6:
      _ = try await filesystem.rename(
        path(name), to: path(other), noReplace: false, exchanges: true, filesystem.asOwner)
      return "exchange \(name) and \(other)"
    case 7:
      let link = isOfFile ? name : "/t/l"
      try await filesystem.point(link, to: other)
      return "point \(link) to \(other)"
    default:
      _ = try await filesystem.makeLink(path(name), as: path(other), filesystem.asOwner)
      return "link \(name) as \(other)"
    }
  }

  @Test("The event says how the target of the path has changed")
  func events() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      for directory in ["/a", "/b"] {
        try await filesystem.makeDirectory(directory)
        try await filesystem.put("\(directory)/f", [1])
      }
      try await filesystem.point("/l", to: "a")
      var (file, directory) = (Poller("/l/f"), Poller("/l"))
      #expect(try await file.poll(filesystem) + directory.poll(filesystem) == [])
      try await filesystem.point("/l", to: "b")
      #expect(try await file.poll(filesystem) == ["changed /l/f"])
      #expect(try await directory.poll(filesystem) == ["lost /l"])
      #expect(try await file.poll(filesystem) + directory.poll(filesystem) == [])
      try await filesystem.move("/b", to: "/c")
      #expect(try await file.poll(filesystem) == ["removed /l/f"])
      await #expect(throws: FilesystemError.notFound) { try await directory.poll(filesystem) }
      try await filesystem.put("/b", [1])
      #expect(try await file.poll(filesystem) == [])
      #expect(try await directory.poll(filesystem) == ["lost /l"])
      try await filesystem.point("/l", to: "c")
      #expect(try await file.poll(filesystem) == ["created /l/f"])
    }
  }

  @Test("The watch of an absent file survives a restart, but no watch begins without its file")
  func restart() async throws {
    try await InProcessDomain.with { domain in
      var poller = Poller("/flag")
      try await domain.withFilesystem { filesystem in
        await #expect(throws: FilesystemError.notFound) { try await poller.poll(filesystem) }
        try await filesystem.put("/flag", [1])
        try await poller.poll(filesystem)
        try await filesystem.remove("/flag")
      }
      try await domain.withFilesystem { filesystem in
        #expect(try await poller.poll(filesystem) == ["lost /flag"])
        try await filesystem.put("/flag", [2])
        #expect(try await poller.poll(filesystem) == ["created /flag"])
      }
    }
  }

  @Test("A position of release 1.4, which has no target, works as before")
  func earlierPosition() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.put("/file", [1])
      var poller = Poller("/file")
      try await poller.poll(filesystem)
      try #require(poller.position.count == 33)
      let earlier = Array(poller.position[..<9]) + [0, 0, 0, 0] + poller.position[13...]
      poller.position = earlier
      #expect(try await poller.poll(filesystem) == [])
      _ = try await filesystem.write([2], to: path("/file"), at: 0, filesystem.asOwner)
      poller.position = earlier
      #expect(try await poller.poll(filesystem) == ["changed /file"])
      try await filesystem.remove("/file")
      poller.position = earlier
      await #expect(throws: FilesystemError.notFound) { try await poller.poll(filesystem) }
    }
  }

  @Test("A write is reported although another cluster stores the file", arguments: [true, false])
  func otherCluster(isServedBySite: Bool) async throws {
    let services: [Service] = isServedBySite ? [.sector, .filesystem] : [.sector]
    try await DelegatedSite.with(services: services, before: { try await $0.put("/site/old", [1]) }) { scene in
      let filesystem = isServedBySite ? scene.siteFilesystem : scene.rootFilesystem
      let name = isServedBySite ? "/site/old" : "/site/new"
      if !isServedBySite { try await filesystem.put(name, [1]) }
      var (file, directory) = (Poller(name), Poller("/site"))
      try await file.poll(filesystem)
      try await directory.poll(filesystem)
      _ = try await filesystem.write([2], to: path(name), at: 0, filesystem.asOwner)
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o600)
      _ = try await filesystem.setAttributes(path(name), follow: true, change, filesystem.asOwner)
      if !isServedBySite {
        // A gateway serves no watches, so the root cluster must not redirect to it.
        try await filesystem.add(scene.domain.principal(.process, "/site/gateway", services: [.filesystem]))
      }
      #expect(try await file.poll(filesystem) == ["changed \(name)"])
      let events = try await directory.poll(filesystem)
      #expect(events.contains("changed \(name)") || events.contains("created \(name)"), "\(events)")
    }
  }
}

/// A watcher that is disconnected between its calls.
private struct Poller {
  let request: WatchRequest
  var position: [UInt8] = []

  init(_ text: String, isRecursive: Bool = false) {
    self.request = WatchRequest(path(text), isRecursive: isRecursive, wait: .zero)
  }

  /// Returns the events since the last call.
  @discardableResult
  mutating func poll(_ filesystem: Filesystem) async throws -> [String] {
    var (request, events) = (self.request, [String]())
    request.position = self.position
    try await filesystem.watch(request, for: InProcessDomain.owner) { report in
      events += report.events.map(\.text)
      self.position = report.position
    }
    return events
  }
}

/// A program that keeps a copy of a path's contents. It ignores changes of attributes.
private struct Rereader {
  let path: String
  let depth: Int
  private var poller: Poller
  private(set) var contents: [String: [UInt8]] = [:]

  init(_ path: String, depth: Int) {
    (self.path, self.depth, self.poller) = (path, depth, Poller(path, isRecursive: depth > 1))
  }

  mutating func resume(at filesystem: Filesystem) async throws {
    let isNew = self.poller.position.isEmpty
    do {
      let events = try await self.poller.poll(filesystem)
      guard isNew || events.contains(where: { !$0.hasPrefix("attributes") }) else { return }
      self.contents = try await filesystem.contents(of: self.path, depth: self.depth)
    } catch let error as FilesystemError where error.isAbsence {
      #expect(isNew || self.contents["\(self.path)/"] != nil, "The watch of the file \(self.path) has ended.")
      (self.poller.position, self.contents) = ([], [:])
    }
  }
}

extension FilesystemError {
  fileprivate var isAbsence: Bool { [.notFound, .notDirectory, .loop].contains(self) }
}

extension Filesystem {
  /// Atomically replaces a name with a symbolic link.
  func point(_ link: String, to target: String) async throws {
    // The rename of an earlier call may have failed.
    try? await self.remove("/new-link")
    _ = try await self.makeSymbolicLink(path("/new-link"), target: Array(target.utf8), self.asOwner)
    try await self.move("/new-link", to: link)
  }

  /// The bytes of the files at a path, down to a depth. Directories end with "/", and symbolic links with "@".
  fileprivate func contents(of text: String, depth: Int, follow: Bool = true) async throws -> [String: [UInt8]] {
    let info: FileInfo
    do { info = try await self.stat(path(text), follow: follow, for: InProcessDomain.owner) } catch {
      guard error.isAbsence else { throw error }
      return [:]
    }
    if info.type == .file { return [text: try await self.get(text)] }
    guard info.type == .directory else { return ["\(text)@": Array("\(info.fileID)".utf8)] }
    var contents: [String: [UInt8]] = ["\(text)/": []]
    for name in depth > 0 ? try await self.names(text) : [] {
      contents.merge(try await self.contents(of: "\(text)/\(name)", depth: depth - 1, follow: false)) { $1 }
    }
    return contents
  }
}
