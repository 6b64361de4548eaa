// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

@Suite("The cache under leases in random histories")
struct LeaseCachePropertyTests {
  @Test("Each cached answer is the present state of the directory", arguments: Seeds.first(8))
  func neverStale(seed: UInt64) throws {
    var model = DirectoryModel(random: SeededRandom(seed: seed), test: TestLeaseCache(countMax: seed % 2 == 0 ? 7 : 99))
    var listingCount = 0
    for step in 0..<10_000 {
      try model.step()
      for name in DirectoryModel.names {
        guard let answer = try model.test.answers(name)[0] else { continue }
        try #require(answer == model.entries[name].map { model.files[$0].leasedAnswer } ?? .absent, "step \(step)")
      }
      for file in model.files { try #require(model.test.description(of: file) ?? file == file, "step \(step)") }
      try #require(model.test.cache.count == model.test.cache.directories.values.map(\.count).reduce(0, +))
      guard let listing = model.test.listing else { continue }
      try #require(listing == model.entries.mapValues { model.files[$0].id }, "step \(step)")
      listingCount += 1
    }
    #expect(listingCount > 0)
  }
}

/// One directory at a leader, another client that changes it, and a mount whose requests overtake each other.
private struct DirectoryModel {
  /// The next part of a request: the leader serves it, or the mount gets the answer.
  typealias Event = (inout DirectoryModel) throws -> Void

  static let names = ["a", "b", "c", "d"]
  private static let directories = [TestLeaseCache.directory]

  var random: SeededRandom
  var test: TestLeaseCache
  var files = (1...3).map { FileInfo.leased($0) }
  /// For each name, the index of its file.
  var entries: [String: Int] = [:]
  var isLeased = false
  var requests: [Event] = []
  /// The messages of the stream, in order.
  var inbox: [Event] = []
  /// The other client's change, which waits until the mount has handled the messages.
  var change: (recalls: [LeaseRecall], apply: Event)?

  mutating func step() throws {
    let (name, file) = (Self.names[self.random.number(0...3)], self.random.number(0...2))
    switch self.random.number(0...199) {
    case 0..<12: try self.look(up: name)
    case 12..<26: try self.list(after: nil)
    case 26..<38: try self.changeOwn(name, file)
    case 38..<46: self.announceChange(name, file)
    case 46..<66:
      guard self.inbox.isEmpty, let change = self.change.take() else { return }
      try change.apply(&self)
    case 66..<86: if !self.inbox.isEmpty { try self.inbox.removeFirst()(&self) }
    case 86:
      self.test.now += .seconds(10)
      self.test.renew()
    case 87:
      let returned = self.test.cache.takeUnusedDirectories(at: self.test.now + LeaseCache.idleTime)
      guard !returned.isEmpty else { return }
      self.isLeased = false
      self.inbox.append { $0.test.renew(returned: returned) }
    case 88:
      self.test.cache.loseLeases()
      (self.isLeased, self.inbox) = (false, [])
      self.test.renew()
    case 89:
      guard self.isLeased else { return }
      self.isLeased = false
      self.inbox.append { $0.test.forget(.access(to: Self.directories)) }
    case 90..<96: self.writeOwn(file)
    default:
      guard let index = self.requests.indices.randomElement(using: &self.random) else { return }
      try self.requests.remove(at: index)(&self)
    }
  }

  /// Leases the directory, without the data that is being recalled.
  private mutating func grant(_ request: LeaseCache.Granted) -> LeaseCache.Granted {
    var grant = request.grant
    (self.isLeased, grant.isUsable) = (true, self.random.chance(95))
    for recall in self.change?.recalls ?? [] {
      switch recall {
      case .description(let file, _): grant.uncoveredDescriptions.insert(file)
      case .names(let file, _): grant.uncoveredNames.insert(file)
      default: grant.coversAbsentNames = false
      }
    }
    return LeaseCache.Granted(grant: grant, directory: request.directory, ticket: request.ticket)
  }

  private mutating func look(up name: String) throws {
    let request = try self.test.ask()
    self.requests.append { model in
      let (granted, info) = (model.grant(request), model.entries[name].map { model.files[$0] })
      model.requests.append { try $0.test.look(up: name, info, granted) }
    }
  }

  /// Lists pages of one or two entries. The cursor is the last name.
  private mutating func list(after cursor: String?) throws {
    let request = try self.test.ask()
    self.requests.append { model in
      let rest = model.entries.filter { $0.key > cursor ?? "" }.sorted { $0.key < $1.key }
      let page = rest.prefix(model.random.number(1...2))
      let files = Dictionary(uniqueKeysWithValues: page.map { ($0.key, model.files[$0.value]) })
      let (granted, next) = (model.grant(request), page.count < rest.count ? page.last?.key : nil)
      model.requests.append { model in
        try model.test.list(files, after: cursor.map { Array($0.utf8) }, next: next.map { Array($0.utf8) }, granted)
        if let next { try model.list(after: next) }
      }
    }
  }

  /// Removes, creates, opens or replaces a name through the mount.
  private mutating func changeOwn(_ name: String, _ file: Int) throws {
    let (change, kind) = (try self.test.beginChange(of: name), self.random.number(0...4))
    self.requests.append { model in
      let (former, formerEntries) = (model.entries[name], model.entries)
      var result = LeaseCache.OwnChangeResult.unknown
      switch kind {
      case 0, 1: if former != nil { (model.entries[name], result) = (nil, .removed) }
      case 2: if former == nil { (model.entries[name], result) = (file, .named(model.files[file])) }
      case 3: (model.entries[name], result) = (former ?? file, .opened(model.files[former ?? file]))
      default: model.entries[name] = file
      }
      // The other client's change fails with a conflict.
      if model.entries != formerEntries { model.change = nil }
      model.requests.append { $0.test.cache.end(change, as: result) }
    }
  }

  /// Writes a file through the mount, without a recall.
  private mutating func writeOwn(_ file: Int) {
    let change = self.test.cache.beginChange(of: self.files[file].id)
    self.requests.append { model in
      model.files[file].version += 1
      let result = model.files[file]
      model.requests.append { $0.test.cache.end(change, with: result, at: $0.test.now) }
    }
  }

  private mutating func announceChange(_ name: String, _ file: Int) {
    guard self.change == nil else { return }
    if self.random.chance(30) {
      self.change = ([.description(self.files[file].id, in: Self.directories)], { $0.files[file].version += 1 })
    } else if let former = self.entries[name] {
      let new = self.random.bool() ? file : nil
      self.change = ([.names(self.files[former].id, in: Self.directories)], { $0.entries[name] = new })
    } else {
      self.change = ([.absentNames(in: Self.directories)], { $0.entries[name] = file })
    }
    for recall in self.change?.recalls ?? [] where self.isLeased { self.inbox.append { $0.test.forget(recall) } }
  }
}
