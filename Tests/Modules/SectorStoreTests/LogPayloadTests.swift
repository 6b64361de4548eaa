// SPDX-License-Identifier: Apache-2.0

import SectorStore
import TestSupport
import Testing

@Suite("Changes sent to another member")
struct LogPayloadTests {
  private static let configuration = StoreConfiguration(generation: 1)

  /// A valid change with its blocks, in their encoding.
  private static func random(_ maker: inout ChangeMaker) -> (change: Change, blocks: [UInt8]) {
    var change = maker.next()
    change.term = maker.generator.next()
    if maker.generator.chance(30) { change.conditions.append(.init(inode: maker.generator.next(), version: nil)) }
    if maker.generator.chance(30) { change.callerData = pattern(maker.generator.next(), 100) }
    return (change, change.blocks.flatMap(\.bytes))
  }

  @Test("Encoding and decoding preserves a change", arguments: Seeds.random(2))
  func roundTrip(seed: UInt64) throws {
    var maker = ChangeMaker(seed: seed)
    var blockCount = 0
    for _ in 0..<100 {
      let (change, blocks) = Self.random(&maker)
      // As part of a larger buffer, whose indices do not start at zero.
      let surrounded = [1, 2, 3] + blocks + [4]
      let copy = try #require(
        Change(
          encoded: change.encodedForMembers()[...], blocks: surrounded[3..<surrounded.count - 1],
          configuration: Self.configuration),
        "seed \(seed)")
      #expect(copy.term == change.term)
      #expect(copy.conditions == change.conditions)
      #expect(copy.records == change.records)
      #expect(copy.truncations == change.truncations)
      #expect(copy.sessionsOpened == change.sessionsOpened)
      #expect(copy.operations == change.operations)
      #expect(copy.certificates == change.certificates)
      #expect(copy.facts == change.facts)
      #expect(copy.callerData == change.callerData)
      #expect(copy.encodedForMembers() == change.encodedForMembers(), "seed \(seed)")
      try #require(copy.blocks.count == change.blocks.count)
      for (left, right) in zip(copy.blocks, change.blocks) {
        blockCount += 1
        #expect(left.inode == right.inode && left.level == right.level && left.firstIndex == right.firstIndex)
        #expect(left.count == right.count && left.blockSize == right.blockSize)
        #expect(Array(left.bytes) == Array(right.bytes))
      }
    }
    #expect(blockCount > 0)
  }

  @Test("A change with missing or additional bytes is refused", arguments: Seeds.random(1))
  func cutShort(seed: UInt64) throws {
    var maker = ChangeMaker(seed: seed)
    for _ in 0..<10 {
      let (change, blocks) = Self.random(&maker)
      let bytes = change.encodedForMembers()
      func isRefused(_ bytes: [UInt8], _ blocks: [UInt8]) -> Bool {
        Change(encoded: bytes[...], blocks: blocks[...], configuration: Self.configuration) == nil
      }
      #expect(!isRefused(bytes, blocks))
      for count in bytes.indices { #expect(isRefused(Array(bytes[..<count]), blocks), "seed \(seed), \(count)") }
      #expect(isRefused(bytes + [0], blocks))
      #expect(isRefused(bytes, blocks + [0]))
      #expect(isRefused(bytes, blocks + [UInt8](repeating: 0, count: 4_096)))
      if !blocks.isEmpty { #expect(isRefused(bytes, Array(blocks.dropLast()))) }
    }
  }

  @Test("A damaged change does no harm", arguments: Seeds.random(1))
  func damaged(seed: UInt64) throws {
    var maker = ChangeMaker(seed: seed)
    var refusedCount = 0
    for _ in 0..<20 {
      let (change, blocks) = Self.random(&maker)
      let bytes = change.encodedForMembers()
      for _ in 0..<200 {
        var damaged = bytes
        damaged[maker.generator.number(0...bytes.count - 1)] ^= UInt8(maker.generator.number(1...255))
        guard let other = Change(encoded: damaged[...], blocks: blocks[...], configuration: Self.configuration) else {
          refusedCount += 1
          continue
        }
        // A damaged change that decodes must contain only what was read. (Invalid text is replaced.)
        if !other.facts.contains(where: { $0.key.contains("\u{FFFD}") }) {
          #expect(other.encodedForMembers() == damaged, "seed \(seed)")
        }
      }
    }
    #expect(refusedCount > 0)
  }

  @Test("A change with an unknown version or condition is refused")
  func unknown() throws {
    var change = Change(term: 7)
    change.conditions = [.init(inode: 1, version: 2)]
    let bytes = change.encodedForMembers()
    func decoded(_ place: Int, _ value: UInt8) -> Change? {
      var bytes = bytes
      bytes[place] = value
      return Change(encoded: bytes[...], blocks: [], configuration: Self.configuration)
    }
    // Version (1 byte), term (8), blocks (4), version of the body (1), count (4), inode (8), flags.
    #expect(decoded(0, 1)?.conditions == change.conditions)
    #expect(decoded(0, 2) == nil)
    #expect(decoded(13, 2)?.conditions == change.conditions)
    // The version of an entry that contains the bytes of its blocks, which are missing here.
    #expect(decoded(13, 3) == nil)
    #expect(decoded(26, 1)?.conditions == change.conditions)
    for bit in 1..<8 { #expect(decoded(26, 1 | 1 << UInt8(bit)) == nil) }
  }

  @Test("A change that breaks a rule of the store is refused")
  func invalid() throws {
    var change = Change()
    change.records = [.put(StoredRecord(inode: 1, version: 1, bytes: []))]
    let blocks = [UInt8](repeating: 1, count: 8_192)
    change.blocks = [
      BlockRangeWrite(inode: 1, level: 0, index: 0, bytes: blocks, blockSize: 4_096)
    ]
    #expect(
      Change(encoded: change.encodedForMembers()[...], blocks: blocks[...], configuration: Self.configuration) != nil)
    // With larger sectors, the blocks are incomplete.
    let larger = StoreConfiguration(generation: 1, sectorSize: 8_192)
    #expect(Change(encoded: change.encodedForMembers()[...], blocks: blocks[...], configuration: larger) == nil)
    // Blocks without a record.
    change.records = []
    #expect(
      Change(encoded: change.encodedForMembers()[...], blocks: blocks[...], configuration: Self.configuration) == nil)
    change.blocks = []
    change.records = [.put(StoredRecord(inode: 0, version: 1, bytes: []))]
    #expect(Change(encoded: change.encodedForMembers()[...], blocks: [], configuration: Self.configuration) == nil)
  }
}
