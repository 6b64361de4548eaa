// SPDX-License-Identifier: Apache-2.0

import Foundation
import GRDB
import SectorStore
import StoreSimulation
import TestSupport
import Testing

/// Requirements for every index. The simulated index is only useful if it behaves like SQLite's.
@Suite("Indexes")
struct IndexTests {
  enum Kind: Sendable, CaseIterable { case sqlite, simulated }

  /// Runs `body` with a function that opens the index, again if necessary.
  private func with(_ kind: Kind, _ body: (() throws -> any StoreIndex) throws -> Void) throws {
    switch kind {
    case .sqlite:
      let directory = try Scratch()
      try body { try SQLiteIndex(path: directory.path + "/index.sqlite") }
    case .simulated:
      let index = SimulatedIndex(disk: SimulatedDisk(seed: 1))
      try body { index }
    }
  }

  private func record(_ inode: UInt64, _ version: UInt64, parents: [UInt64] = [], flags: RecordFlags = [])
    -> StoredRecord
  {
    StoredRecord(inode: inode, version: version, bytes: pattern(inode &* version, 50), parents: parents, flags: flags)
  }

  @Test("A new index is empty", arguments: Kind.allCases)
  func empty(_ kind: Kind) throws {
    try self.with(kind) { open in
      let index = try open()
      defer { index.close() }
      #expect(try index.lastApplied().index == .zero)
      #expect(try index.record(1) == nil)
      #expect(try index.blockGroup(.init(inode: 1, level: 0, group: 0)) == nil)
      #expect(try index.inodeMax() == 0)
      #expect(try index.sessions().isEmpty)
      #expect(try index.facts().isEmpty)
    }
  }

  @Test("Several records are read in the order of the request", arguments: Kind.allCases)
  func severalRecords(_ kind: Kind) throws {
    try self.with(kind) { open in
      let index = try open()
      defer { index.close() }
      let (first, second) = (self.record(1, 4, parents: [8, 9]), self.record(2, 1, flags: .pendingMark))
      var layer = ChangeLayer()
      layer.put(.put(first), inode: 1)
      layer.put(.put(second), inode: 2)
      try index.write(layer)
      #expect(try index.intactRecords([2, 7, 1, 2]) == [second, nil, first, second])
    }
  }

  @Test("SQLite's index syncs every transaction, also after reopening")
  func syncsTransactions() throws {
    let directory = try Scratch()
    for _ in 0..<2 {
      let index = try SQLiteIndex(path: directory.path + "/index.sqlite")
      #expect(try index.synchronousLevel == 2)
      index.close()
    }
  }

  /// SQLite's readers take the write lock, too, but too briefly for a test to meet them.
  @Test("A write to SQLite's index waits while another connection has the write lock", arguments: [false, true])
  func waitsForWriteLock(afterTrimming: Bool) throws {
    let directory = try Scratch()
    let index = try SQLiteIndex(path: directory.path + "/index.sqlite")
    defer { index.close() }
    if afterTrimming { _ = index.trimFilesReturningReusableBytes() }
    let other = try DatabaseQueue(path: directory.path + "/index.sqlite")
    let locked = DispatchSemaphore(value: 0)
    other.asyncWrite { _ in
      locked.signal()
      Thread.sleep(forTimeInterval: 0.5)
    } completion: { _, _ in
      locked.signal()
    }
    locked.wait()
    var layer = ChangeLayer()
    layer.facts = ["a": [1]]
    try index.write(layer)
    #expect(try index.facts() == ["a": [1]])
    try other.close()
  }

  @Test("An index applies layers as a whole and keeps them", arguments: Kind.allCases)
  func takesLayers(_ kind: Kind) throws {
    let digest = try #require(Digest([UInt8](repeating: 3, count: 32)))
    let (session, other) = (SessionID(high: .max, low: 1), SessionID(high: 2, low: 2))
    let key = BlockGroupKey(inode: 3, level: 2, group: 1 << 40)
    var group = BlockGroup(version: 5, pointers: [])
    group[0] = BlockPointer(slot: 1 << 40, checksum: .max)
    group[63] = BlockPointer(slot: 0, checksum: 7)

    var first = ChangeLayer()
    first.put(.put(self.record(1, 1, parents: [8, 9])), inode: 1)
    first.put(.put(self.record(2, 1, parents: [8], flags: .pendingMark)), inode: 2)
    first.put(.put(self.record(3, 1, parents: [8], flags: [.pendingMark, .credential])), inode: 3)
    first.put(group, key: key)
    first.put(group, key: BlockGroupKey(inode: 3, level: 0, group: 1))
    first.sessions[session] = SessionHeader(owner: [1], openedAt: -4, highest: 2_000, lastUsed: LogIndex(6))
    first.sessions[other] = SessionHeader(owner: [], openedAt: 4, highest: 1, lastUsed: LogIndex(7))
    first.results = [session: [2_000: [1], 977: [2], 976: [3]], other: [1: []]]
    first.certificates[digest] = [1, 2, 3]
    first.facts = ["a": [1], "b": [1], "ä\0": [0]]
    first.truncations = [7: [.init(version: 3, keptCounts: [.max, 2]), .init(version: .max, keptCounts: [])]]
    (first.lastIndex, first.lastTerm) = (LogIndex(7), .max)

    var second = ChangeLayer()
    second.put(.put(self.record(1, 2, parents: [9, 10])), inode: 1)
    second.put(.removed, inode: 2)
    second.put(BlockGroup(version: 9, pointers: []), key: key)
    second.truncations = [7: [], 8: []]
    second.evicted = [other]
    second.facts = ["a": [2], "b": []]
    (second.lastIndex, second.lastTerm) = (LogIndex(9), .max)

    try self.with(kind) { open in
      var index = try open()
      try index.write(first)
      for round in 0..<2 {
        #expect(try index.lastApplied().index == LogIndex(7))
        #expect(try index.lastApplied().term == .max)
        #expect(try index.record(3) == first.records[3]?.record)
        #expect(try index.blockGroup(key) == group)
        let low = BlockGroupKey(inode: 3, level: 0, group: 1)
        func affected(_ keptCounts: [UInt64], _ countMax: Int = 9) throws -> Set<BlockGroupKey> {
          let truncation = BlockTruncation(version: 6, keptCounts: keptCounts)
          return Set(try index.blockGroupKeys(inode: 3, affectedBy: truncation, countMax: countMax))
        }
        #expect(try affected([]) == [key, low])
        #expect(try affected([], 1).count == 1)
        #expect(try affected([127]) == [key, low])
        #expect(try affected([128]) == [key])
        let groups = try index.blockGroups(inode: 3, after: nil, countMax: 9)
        #expect(groups.map(\.key) == [low, key])
        #expect(groups.map(\.group) == [group, group])
        #expect(try index.blockGroups(inode: 3, after: nil, countMax: 1).map(\.key) == [low])
        #expect(try index.blockGroups(inode: 3, after: low, countMax: 9).map(\.key) == [key])
        #expect(try index.inodes(parent: 8).sorted() == [1, 2, 3])
        #expect(try index.inodes(flag: .pendingMark).sorted() == [2, 3])
        #expect(try index.inodes(flag: .credential) == [3])
        #expect(try index.inodeMax() == 3)
        #expect(try index.sessions() == first.sessions)
        #expect(try index.result(session, sequence: 977) == [2])
        #expect(try index.result(session, sequence: 976) == nil)
        #expect(try index.result(other, sequence: 1) == [])
        #expect(try index.certificate(digest) == [1, 2, 3])
        #expect(try index.facts() == first.facts)
        #expect(try index.truncations() == first.truncations)
        if round == 0 {
          index.close()
          index = try open()
        }
      }
      try index.write(second)
      #expect(try index.lastApplied().index == LogIndex(9))
      #expect(try index.record(1)?.version == 2)
      #expect(try index.record(2) == nil)
      #expect(try index.inodes(parent: 8) == [3])
      #expect(try index.inodes(parent: 10) == [1])
      #expect(try index.inodes(flag: .pendingMark) == [3])
      #expect(try index.blockGroup(key) == nil)
      #expect(try index.sessions().keys.sorted { $0.high < $1.high } == [session])
      #expect(try index.result(other, sequence: 1) == nil)
      #expect(try index.facts() == ["a": [2], "ä\0": [0]])
      #expect(try index.truncations().isEmpty)
      index.close()
    }
  }
}
