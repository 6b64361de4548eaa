// SPDX-License-Identifier: Apache-2.0

import Backups
import BlocktreeClient
import Inodes
import Sectors
import SnapshotItems
import TestSupport
import Testing
import Trust

@testable import Node
@testable import SectorStore

@Suite("The salvage of damaged backups")
struct BackupSalvageTests {
  private static func blocks(_ inode: UInt64, mask: UInt64 = 1, skipped: Int = 0) -> SnapshotItem {
    let bytes = [UInt8](repeating: 9, count: 4_096)
    return .blocks(
      SnapshotBlocks(
        key: BlockGroupKey(inode: inode, level: 0, group: 0), version: 1, mask: mask, skipped: skipped,
        checksums: [bytes.withUnsafeBytes(Checksum.ofBlock)], bytes: bytes))
  }

  private let items: [SnapshotItem]

  init() throws {
    var reader = ByteReader([UInt8](repeating: 3, count: 48))
    let session = try reader.readSession()
    let items: [SnapshotItem] = [
      .record(StoredRecord(inode: 5, version: 1, bytes: [5])), .record(StoredRecord(inode: 6, version: 1, bytes: [6])),
      Self.blocks(5), Self.blocks(6, mask: 3), Self.blocks(6, mask: 3, skipped: 1),
      .session(session, SessionHeader(owner: [1], openedAt: 1, highest: 1, lastUsed: LogIndex(1))),
      .result(session, sequence: 1, bytes: [2]), .certificate(try reader.readDigest(), bytes: [3]),
      .fact(key: "key", value: [4]),
    ]
    self.items = items + [.end(items.reduce(into: SnapshotCounts()) { $0.count($1) })]
  }

  private func salvage(damaging index: Int, _ damage: (inout [UInt8]) -> Void) throws -> (BackupSalvage, [SnapshotItem])
  {
    var encoded = self.items.map { $0.encoded() }
    damage(&encoded[index])
    let piece: [UInt8] = encoded.reduce(into: []) { BackupPiece.append($1, to: &$0) }
    var (scanner, salvage) = (SnapshotItemScanner(sectorSize: 4_096, prefixByteCount: 4), BackupSalvage())
    let items = try salvage.add(scanner.add(.bytes(piece)) + scanner.add(.gap))
    return (salvage, items)
  }

  @Test("one wrong bit in the fields of any item loses nothing")
  func oneBit() throws {
    for (index, item) in self.items.enumerated() {
      for byte in BackupPiece.outline(of: item.encoded()).indices {
        let isWhole = try self.salvage(damaging: index) { $0[byte] ^= 1 << (byte % 8) }.1 == self.items
        #expect(isWhole, "item \(index), byte \(byte)")
      }
    }
  }

  @Test("a damaged block gets a placeholder, and its file is named")
  func block() throws {
    let (salvage, items) = try self.salvage(damaging: 3) { $0[1_000] ^= 1 }
    #expect(salvage.damagedInodes == [6] && items.compactMap(\.groupWithLostBlocks?.inode) == [6])
  }

  @Test("a lost item takes only its dependents with it", arguments: [[0, 2], [2], [3, 4], [4, 3], [5, 6]])
  func lostItem(lost: [Int]) throws {
    let (_, items) = try self.salvage(damaging: lost[0]) { $0.replaceSubrange(..<4, with: [0, 0, 0, 0]) }
    var rest = self.items.indices.dropLast().filter { !lost.contains($0) }.map { self.items[$0] }
    if lost[0] == 0 { rest.append(.fact(key: LostRecordsFact.key, value: [])) }
    #expect(items.compactMap { LostRecordsFact.count(inItem: $0.encoded()) } == (lost[0] == 0 ? [1] : []))
    #expect(items.dropLast().map(\.cursor) == rest.map(\.cursor))
    #expect(items.last == .end(rest.reduce(into: SnapshotCounts()) { $0.count($1) }))
  }

  @Test("a file that has lost its groups gets one placeholder, also in a second salvage")
  func lostGroup() throws {
    let file = Inodes.FileID(generation: 1, inode: 5)
    let signer = RecordSigner(key: SigningKey(), chainDigest: Digest32(sha256: []))
    var content = ContentPart(
      fileID: file, version: 1, size: 8 * 4_096, sectorSize: 4_096, contentID: Array(repeating: 1, count: 16),
      modified: 0)
    (content.treeLevels, content.integrityRoot) = (1, Digest32(sha256: [1]))
    let rules = AccessRules(owner: .root, group: .root, mode: Mode(truncating: 0o644))
    let record = try InodeRecord(
      fileID: file, version: 1, content: signer.sign(content),
      attributes: signer.sign(
        AttributesPart(fileID: file, version: 1, type: .file, rules: rules, changed: 0, created: 0)),
      links: signer.sign(LinksPart(fileID: file, version: 1, count: 1, parents: [.rootDirectory])))
    var items: [SnapshotItem] = [.record(StoredRecord(inode: 5, version: 1, bytes: try record.serialized()))]
    let end = SnapshotItem.end((items + [Self.blocks(5)]).reduce(into: SnapshotCounts()) { $0.count($1) })
    for _ in 0..<2 {
      var salvage = BackupSalvage()
      items = try salvage.add(items + [end])
      #expect(items.removeLast() == end)
      #expect(salvage.damagedInodes == [5] && items.compactMap(\.groupWithLostBlocks?.inode) == [5])
    }
  }

  @Test("a backup that has lost a certificate or fact is refused", arguments: [7, 8])
  func lostState(index: Int) {
    #expect(throws: NodeError.self) { try self.salvage(damaging: index) { $0 = [0] } }
  }
}
