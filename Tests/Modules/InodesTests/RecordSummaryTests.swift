// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import SwiftProtobuf
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Inodes

@Suite("Summaries of records")
struct RecordSummaryTests {
  /// Compares a summary with the parser's result. Returns whether the parser accepts the record.
  @discardableResult
  private func compare(_ bytes: [UInt8]) throws -> Bool {
    let record = try? InodeRecord(serialized: bytes)
    let summary = RecordSummary(serialized: bytes)
    try #require(summary == record.map(RecordSummary.init), "\(bytes)")
    try #require(summary?.contentID == record?.content.part.stableContentID)
    return record != nil
  }

  @Test("Ordinary records are read without the parser, with the same result", arguments: Seeds.first(2))
  func ordinary(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    for _ in 0..<200 {
      let bytes = try RandomRecord(&random).serialized()
      #expect(try self.compare(bytes))
      #expect(RecordScanner(bytes: bytes).summary != nil)
    }
  }

  @Test("Mutated records have a summary exactly if the parser accepts them", arguments: Seeds.first(2))
  func mutated(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    var (validCount, invalidCount) = (0, 0)
    for _ in 0..<8 {
      let original = try RandomRecord(&random).serialized()
      for index in original.indices {
        var bytes = original
        switch random.number(0...7) {
        case 0: bytes.remove(at: index)
        case 1: bytes.insert(random.bytes(1)[0], at: index)
        case 2: bytes.removeSubrange(index...)
        case 3: bytes[index] = 0
        case 4: bytes[index] &+= 1
        default: bytes[index] ^= 1 << UInt8(random.number(0...7))
        }
        if try self.compare(bytes) { validCount += 1 } else { invalidCount += 1 }
      }
    }
    #expect(validCount > 500 && invalidCount > 500)
  }

  @Test("Repeated, unknown and extreme fields have the parser's meaning", arguments: Seeds.first(2))
  func unusualFields(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    let numbers: [UInt64] = [0, 1, 4, 5, 8, 4_096, 1 << 32, 1 << 32 + 1, 1 << 50 + 1, 1 << 63, .max]
    let values: [[UInt8]] = [
      [], [8, 1, 16, 1], [0x2f, 0xff], Array("/a/..".utf8), Array("/ü".utf8), random.bytes(32),
    ]
    let unusual = numbers.map { WireField.Value.number($0) } + values.map { WireField.Value.bytes($0) }
    let original = try RandomRecord(&random)
    for part in [\RandomRecord.content, \.attributes, \.links] {
      for number in UInt64(1)...31 {
        for value in unusual {
          // The field goes to its usual place, with or without the former value.
          var record = original
          var fields = WireField.all(in: record[keyPath: part])
          if random.chance(80) { fields.removeAll { $0.number == number } }
          fields.insert(WireField(number: number, value: value), at: fields.count { $0.number <= number })
          record[keyPath: part] = fields.flatMap(\.encoded)
          try self.compare(record.serialized())
        }
      }
    }
  }

  @Test("The limits of a record are those of the parser", arguments: [0, 1])
  func limits(excess: Int) throws {
    var random = SeededRandom(seed: 1)
    let original = try RandomRecord(&random)
    func check<Message: SwiftProtobuf.Message>(
      _ part: WritableKeyPath<RandomRecord, [UInt8]>, _: Message.Type, _ change: (inout Message) -> Void
    ) throws {
      var record = original
      var message = try Message(serializedBytes: record[keyPath: part])
      change(&message)
      record[keyPath: part] = try message.serializedBytes()
      #expect(try self.compare(record.serialized()) == (excess == 0))
    }
    let (content, attributes) = (Blocktree_V1_ContentPart.self, Blocktree_V1_AttributesPart.self)
    let readcap = Readcap(principal: .root, keyID: .zero, epoch: 1, sealedKey: [1]).message
    let key = Blocktree_V1_SealedEpochKey.with { ($0.epoch, $0.sealedKey) = (1, Data([1])) }
    try check(\.content, content) {
      $0.earlierKeys = Array(repeating: key, count: RecordLimits.earlierKeysMax + excess)
    }
    try check(\.content, content) {
      ($0.leaves, $0.integrityRoot, $0.treeLevels) = (Data(), Data(), 0)
      $0.inlineContent = Data(count: RecordLimits.inlineContentByteCountMax + excess)
    }
    try check(\.content, content) { $0.plainToken = Data(count: excess * RecordLimits.partByteCountMax) }
    try check(\.attributes, attributes) {
      $0.access = Array(
        repeating: AccessEntry(.group(.root), .read).message, count: RecordLimits.accessEntriesMax + excess)
    }
    try check(\.attributes, attributes) {
      $0.readcaps = Array(repeating: readcap, count: RecordLimits.readcapsMax + excess)
    }
    try check(\.attributes, attributes) {
      $0.readcaps = [readcap]
      $0.readcaps[0].sealedKey = Data(count: RecordLimits.readcapSealedKeyByteCountMax + excess)
    }
    try check(\.attributes, attributes) {
      $0.readcaps = [readcap]
      $0.readcaps[0].agreementKey = Data(count: RecordLimits.readcapPublicKeyByteCountMax + excess)
    }
    try check(\.attributes, attributes) {
      $0.extendedAttributes = Data(count: RecordLimits.extendedAttributesByteCountMax + excess)
    }
    try check(\.links, Blocktree_V1_LinksPart.self) {
      $0.parents = Array(repeating: FileID.rootDirectory.message, count: RecordLimits.nameCountMax + excess)
    }
  }
}

/// An ordinary record, with the encoded bodies of its parts. Its signatures are well formed, but false.
private struct RandomRecord {
  var content: [UInt8]
  var attributes: [UInt8]
  var links: [UInt8]
  private let file: FileID
  private let signature: [UInt8]

  init(_ random: inout SeededRandom) throws {
    self.file = FileID(generation: 3, inode: InodeNumber(UInt64(random.number(1...100_000))))
    // The first of two leaves, with one digest in its audit path.
    self.signature = [1, 0, 0, 0, 2] + random.bytes(32 + 64)
    let actor = random.bool() ? path("/people/änn") : nil
    let sectorCount = [0, 1, 3, 4, 5, 70, 9_000][random.number(0...6)]
    var content = ContentPart(
      fileID: self.file, version: 4, size: UInt64(sectorCount * 4_096), sectorSize: 4_096, contentID: random.bytes(16),
      modified: Int64(truncatingIfNeeded: random.next()))
    if sectorCount <= 1, random.bool() { content.inlineContent = random.bytes(40) }
    content.treeLevels = TreeShape.levels(sectorCount: content.sectorCount)
    if content.treeLevels == 0 {
      content.recordLeaves = try (0..<content.sectorCount).map { _ in try random.bool() ? random.leaf() : .hole }
    } else if random.chance(80) {
      content.integrityRoot = Digest32(sha256: random.bytes(4))
    }
    (content.actingFor, content.knownHoleSectorCount) = (actor, UInt64(random.number(0...8)))
    if random.bool() {
      content.earlierKeys = [SealedEpochKey(epoch: 1, sealedKey: random.bytes(8))]
      (content.directoryFormat, content.directoryCount, content.keysOnlyRotations) = (1, 0, 1)
      content.unusedFencingToken = 9
      content.markAsResealed(from: content)
      content.plainVersion = 2
    }
    var attributes = AttributesPart(
      fileID: self.file, version: 3, type: [.file, .directory, .symbolicLink][random.number(0...2)],
      rules: AccessRules(owner: path("/ann"), group: .root, mode: Mode(truncating: UInt32(random.number(0...0o7777)))),
      changed: 5, created: -6)
    attributes.actingFor = actor
    if random.bool() {
      attributes.rules.entries = [
        AccessEntry(.principal(path("/bob")), []), AccessEntry(.group(path("/staff")), .read),
      ]
      attributes.readcaps = [Readcap(principal: path("/n"), keyID: .zero, epoch: 2, sealedKey: [1], agreementKey: [2])]
      (attributes.explicitAccessTime, attributes.explicitModificationTime) = (7, 8)
      (attributes.explicitTimeContentVersion, attributes.servedByGeneration) = (2, 12)
      (attributes.isCutOff, attributes.extendedAttributes) = (true, [4, 5])
    }
    let count = random.number(0...2)
    var links = LinksPart(
      fileID: self.file, version: 1, count: UInt32(count), parents: Array(repeating: .rootDirectory, count: count))
    links.actingFor = actor
    if random.bool() { (links.isFrozen, links.lastShared, links.lineage) = (true, 3, -4) }
    (self.content, self.attributes, self.links) = try (content.encoded(), attributes.encoded(), links.encoded())
  }

  func serialized() throws -> [UInt8] {
    let signature = Blocktree_V1_BatchSignature.with { $0.encoded = Data(self.signature) }
    func signed(_ body: [UInt8]) -> Blocktree_V1_SignedPart {
      .with { ($0.body, $0.signature, $0.signer) = (Data(body), signature, Data(count: 32)) }
    }
    return try Blocktree_V1_InodeRecord.with {
      ($0.fileID, $0.version) = (self.file.message, 4)
      ($0.content, $0.attributes, $0.links) = (signed(self.content), signed(self.attributes), signed(self.links))
      $0.acceptance = .with { ($0.signature, $0.signer, $0.acceptedNs) = (signature, Data(count: 32), 55) }
    }.serializedBytes()
  }
}

/// One field of an encoded protobuf message.
private struct WireField {
  enum Value {
    case number(UInt64)
    case fixed64([UInt8])
    case bytes([UInt8])
  }

  let number: UInt64
  let value: Value

  /// The fields of a valid message.
  static func all(in message: [UInt8]) -> [WireField] {
    var rest = message[...]
    func take(_ count: Int) -> [UInt8] { (0..<count).map { _ in rest.removeFirst() } }
    func varint() -> UInt64 {
      take(rest.prefix { $0 >= 0x80 }.count + 1).reversed().reduce(0) { $0 << 7 | UInt64($1 & 0x7f) }
    }
    var fields: [WireField] = []
    while !rest.isEmpty {
      let tag = varint()
      let value: Value =
        switch tag & 7 {
        case 0: .number(varint())
        case 1: .fixed64(take(8))
        default: .bytes(take(Int(varint())))
        }
      fields.append(WireField(number: tag >> 3, value: value))
    }
    return fields
  }

  var encoded: [UInt8] {
    switch self.value {
    case .number(let value): Self.varint(self.number << 3) + Self.varint(value)
    case .fixed64(let bytes): Self.varint(self.number << 3 | 1) + bytes
    case .bytes(let bytes): Self.varint(self.number << 3 | 2) + Self.varint(UInt64(bytes.count)) + bytes
    }
  }

  private static func varint(_ value: UInt64) -> [UInt8] {
    value < 0x80 ? [UInt8(value)] : [UInt8(value & 0x7f) | 0x80] + self.varint(value >> 7)
  }
}
