// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

/// A cache with a renewed stream and its own time. All answers are about the mounted directory.
struct TestLeaseCache {
  static let directory = FileID(generation: 1, inode: 10)

  var cache: LeaseCache
  var now = ContinuousClock.now

  init(countMax: Int = 100, seed: UInt64 = 1) {
    self.cache = LeaseCache(countMax: countMax, random: SeededRandom(seed: seed))
    self.renew()
  }

  mutating func renew(returned: [FileID] = []) {
    self.cache.renew(until: self.now + .seconds(5), returned: returned, at: self.now)
  }

  /// Sends a request. Returns the lease that its answer will have.
  mutating func ask(_ adjust: (inout LeaseGrant) -> Void = { _ in }) throws -> LeaseCache.Granted {
    var grant = LeaseGrant(of: Self.directory)
    adjust(&grant)
    let ticket = self.cache.takeTicket(at: self.now)
    return LeaseCache.Granted(grant: grant, directory: .root, ticket: try #require(ticket))
  }

  /// Records the answer of a lookup; by default, of a request that was just sent.
  mutating func look(up name: String, _ info: FileInfo?, _ granted: LeaseCache.Granted? = nil) throws {
    let granted = try granted ?? self.ask()
    self.cache.record(info, named: try PathComponent(name), granted, at: self.now)
  }

  /// Records a page; by default, of a request that was just sent.
  mutating func list(
    _ files: [String: FileInfo], after cursor: [UInt8]? = nil, next: [UInt8]? = nil,
    _ granted: LeaseCache.Granted? = nil
  ) throws {
    let granted = try granted ?? self.ask()
    let entries = files.sorted { $0.key < $1.key }.map { DirectoryEntry(name: $0, id: $1.id, type: $1.type, info: $1) }
    self.cache.record(DirectoryPage(entries: entries, nextCursor: next), after: cursor, granted, at: self.now)
  }

  mutating func forget(_ recall: LeaseRecall) { self.cache.forget(recall, at: self.now) }

  mutating func beginChange(of name: String) throws -> LeaseCache.OwnChange {
    self.cache.beginChange(of: try PathComponent(name), in: .root, at: self.now)
  }

  // The queries use a copy, so that they do not count as a use of the lease.

  func answers(_ names: String...) throws -> [LeasedDirectory.Answer?] {
    var cache = self.cache
    return try names.map { cache.answer(try PathComponent($0), in: .root, at: self.now) }
  }

  func description(of file: FileInfo) -> FileInfo? {
    var cache = self.cache
    return cache.description(of: file.id, at: self.now)?.info
  }

  /// Nil unless the cache knows all names.
  var listing: [String: FileID]? {
    var cache = self.cache
    return cache.entries(of: .root, at: self.now).map { Dictionary(uniqueKeysWithValues: $0.map { ($0.name, $0.id) }) }
  }
}

extension FileInfo {
  static func leased(_ inode: UInt64, type: FileType = .file, linkCount: UInt32 = 1) -> FileInfo {
    let time = Timestamp(nanoseconds: 0)
    return FileInfo(
      id: FileID(generation: 1, inode: inode), type: type, size: 0, version: 1, linkCount: linkCount, mode: 0o644,
      owner: "/", group: "/", access: [], modified: time, changed: time, accessed: time, created: time,
      storedByteCount: 0)
  }

  var leasedAnswer: LeasedDirectory.Answer { .file(.init(id: self.id, type: self.type)) }
}
