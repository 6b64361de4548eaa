// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestSupport
import Testing
import Trust

@Suite("Backup pieces")
struct BackupPieceTests {
  private static func bytes(_ number: UInt64) -> [UInt8] { withUnsafeBytes(of: number.littleEndian, Array.init) }

  /// Items with the keys of records and blocks.
  private static func items(_ inodes: Range<UInt64>, version: (UInt64) -> UInt8 = { _ in 0 }) -> [[UInt8]] {
    let records = inodes.map { inode in
      [1, 1] + Self.bytes(inode) + [UInt8](repeating: version(inode), count: 500 + Int(inode % 300))
    }
    let blocks = inodes.map { inode in
      [1, 2] + Self.bytes(inode) + [0] + Self.bytes(0) + [UInt8](repeating: version(inode), count: 4_200)
    }
    return records + blocks
  }

  private static func pieces(_ items: [[UInt8]]) -> [[UInt8]] {
    var cutter = BackupCutter()
    var pieces = items.flatMap { cutter.add($0) }
    if let last = cutter.finish() { pieces.append(last) }
    return pieces
  }

  @Test("The pieces contain all items in their order")
  func whole() throws {
    let items = Self.items(1..<3_000)
    let pieces = Self.pieces(items)
    #expect(try pieces.flatMap { try #require(BackupPiece.items($0)) } == items)
    #expect(pieces.count > 20 && pieces.count < 200)
    #expect(pieces.allSatisfy { BackupPiece(of: $0)?.matches($0) == true })
    #expect(BackupPiece.items([]) == nil && BackupPiece.items([1, 0, 0, 0]) == nil)
    #expect(BackupPiece.items([2, 0, 0, 0, 7]) == nil && BackupPiece.items([0, 0, 0, 0, 7]) == nil)
    #expect(BackupPiece.items([1, 0, 0, 0, 7]) == [[7]])
  }

  @Test("Pieces equal those of the previous backup except where items changed")
  func shared() {
    let before = Set(Self.pieces(Self.items(1..<5_000)))
    // One file has a new version: its record and its blocks change.
    let changed = Self.pieces(Self.items(1..<5_000) { $0 == 2_500 ? 1 : 0 })
    #expect(changed.count { !before.contains($0) } <= 2)
    // New files come last, and one in the middle was removed.
    let grown = Self.pieces(Self.items(1..<5_010).filter { $0[2..<10] != Self.bytes(777)[...] })
    #expect(grown.count { !before.contains($0) } <= 6)
  }

  @Test("No piece exceeds the size limit, however long its items are")
  func limits() {
    let items = (UInt64(0)..<20).map { [1, 2] + Self.bytes($0) + [UInt8](repeating: 1, count: 1_052_662) }
    #expect(Self.pieces(items).allSatisfy { $0.count <= BackupPiece.byteCountMax })
    #expect(BackupPiece(digest: .zero, byteCount: 0) == nil)
    #expect(BackupPiece(digest: .zero, byteCount: BackupPiece.byteCountMax + 1) == nil)
  }
}
