// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Sectors

@Suite("The cache of parsed records")
struct RecordCacheTests {
  /// Records of different files, with their encoded bytes.
  private static func records(_ count: UInt64) throws -> [(inode: InodeNumber, record: InodeRecord, bytes: [UInt8])] {
    let domain = try TestDomain()
    let owner = try domain.principal(.user, "/owner")
    return try (0..<count).map { number in
      let rules = AccessRules(owner: owner.path, group: .root, mode: Mode(truncating: 0o644))
      var inode = TestInode(file(100 + number), type: .file, rules: rules)
      let record = try inode.next(by: owner)
      return (record.fileID.inode, record, try record.serialized())
    }
  }

  /// Cache space for one record.
  private static func room(_ bytes: [UInt8]) -> Int { 2 * bytes.count + 1_024 }

  @Test("Cached records are found as long as all fit, and only for their exact bytes")
  func hits() throws {
    let records = try Self.records(8)
    var cache = RecordCache(byteCountMax: records.map { Self.room($0.bytes) }.reduce(0, +))
    for item in records { cache.insert(item.record, bytes: item.bytes) }
    for item in records + records { #expect(cache.cachedRecord(item.inode, bytes: item.bytes) == item.record) }
    #expect(cache.cachedRecord(records[0].inode, bytes: records[1].bytes) == nil)
    cache.remove(records[0].inode)
    #expect(cache.cachedRecord(records[0].inode, bytes: records[0].bytes) == nil)
    #expect(cache.cachedRecord(records[7].inode, bytes: records[7].bytes) == records[7].record)
  }

  @Test("Unused records make room for new ones, and the cache never exceeds its limit")
  func room() throws {
    let records = try Self.records(12)
    let one = records.map { Self.room($0.bytes) }.max() ?? 0
    var cache = RecordCache(byteCountMax: 4 * one)
    cache.insert(records[0].record, bytes: records[0].bytes)
    for item in records.dropFirst() {
      // This record is used all the time, the others never.
      #expect(cache.cachedRecord(records[0].inode, bytes: records[0].bytes) == records[0].record)
      cache.insert(item.record, bytes: item.bytes)
    }
    let kept = records.indices.filter { cache.cachedRecord(records[$0].inode, bytes: records[$0].bytes) != nil }
    #expect((2...4).contains(kept.count) && kept.contains(0) && kept.contains(11), "\(kept)")
  }

  @Test("A record that is too large alone is not cached")
  func tooLarge() throws {
    let records = try Self.records(1)
    var cache = RecordCache(byteCountMax: Self.room(records[0].bytes) - 1)
    cache.insert(records[0].record, bytes: records[0].bytes)
    #expect(cache.cachedRecord(records[0].inode, bytes: records[0].bytes) == nil)
  }
}
