// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

@Suite("Eviction from the cache under leases")
struct LeaseCacheEvictionTests {
  /// The cache has room for 40 directories with 100 names and descriptions, and the tree has 50.
  private static let countMax = 40 * 200
  private static let directories = (1...50).map { FileID(generation: 1, inode: UInt64($0)) }

  private static func entries(of directory: FileID) -> [DirectoryEntry] {
    (0..<100).map { number in
      let info = FileInfo.leased(directory.inode * 1_000 + UInt64(number))
      return DirectoryEntry(name: "\(number)", id: info.id, type: .file, info: info)
    }
  }

  /// Looks up each file, and lists a directory after a miss. Returns the number of files that needed no listing.
  @discardableResult
  private func walk(_ test: inout TestLeaseCache) throws -> Int {
    var cachedCount = 0
    for directory in Self.directories {
      let entries = Self.entries(of: directory)
      let answers = try entries.map { test.cache.answer(try PathComponent($0.name), in: .id(directory), at: test.now) }
      let infos = entries.map { test.cache.description(of: $0.id, at: test.now)?.info }
      if answers == entries.map({ $0.info?.leasedAnswer }), infos == entries.map(\.info) {
        cachedCount += entries.count
        continue
      }
      // An evicted directory is unknown as a whole: it is not empty, and none of its names is absent.
      try #require(answers.allSatisfy { $0 == nil } && infos.allSatisfy { $0 == nil })
      let listing = test.cache.entries(of: .id(directory), at: test.now)
      try #require(listing == nil)
      let ticket = test.cache.takeTicket(at: test.now)
      let granted = LeaseCache.Granted(
        grant: LeaseGrant(of: directory), directory: .id(directory), ticket: try #require(ticket))
      test.cache.record(DirectoryPage(entries: entries, nextCursor: nil), after: nil, granted, at: test.now)
      try #require(test.cache.count <= Self.countMax)
      try #require(test.cache.availableCount >= Self.countMax / 8)
    }
    return cachedCount
  }

  @Test(
    "A repeated walk of a tree that is a quarter larger than the cache gets at least a third from the cache",
    arguments: Seeds.first(2))
  func repeatedWalk(seed: UInt64) throws {
    var test = TestLeaseCache(countMax: Self.countMax, seed: seed)
    #expect(try self.walk(&test) == 0)
    let cachedCounts = try (0..<4).map { _ in try self.walk(&test) }
    #expect(3 * cachedCounts.reduce(0, +) >= 4 * 100 * Self.directories.count)
    // The leases continue, so that they are returned later.
    #expect(test.cache.directories.count == Self.directories.count)
  }

  @Test("A recall of everything and a loss of the leases empty a full cache", arguments: [false, true])
  func dropsEverything(losesLeases: Bool) throws {
    var test = TestLeaseCache(countMax: Self.countMax)
    try self.walk(&test)
    #expect(test.cache.count >= Self.countMax / 8 * 7)
    if losesLeases { test.cache.loseLeases() } else { test.forget(.everything) }
    test.renew()
    #expect(test.cache.count == 0)
    #expect(try self.walk(&test) == 0)
  }
}
