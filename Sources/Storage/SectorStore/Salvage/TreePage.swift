// SPDX-License-Identifier: Apache-2.0

/// A page of one of SQLite's B-trees.
///
/// Removed rows stay in the free space of a page, with valid checksums. So a page is accepted only if its cells and its
/// free space add up exactly: then no damaged count or pointer leads to such a row.
struct TreePage {
  struct Cell {
    /// Nil in a table without row ids.
    var rowID: Int64?
    var byteCount: Int
    /// The beginning of the row. The rest is in a chain of overflow pages.
    var localBytes: ArraySlice<UInt8>
    var overflowPage: Int?
  }

  private(set) var cells: [Cell] = []
  private(set) var children: [Int] = []
  private var extents: [Range<Int>] = []

  private enum Kind: UInt8 {
    case innerIndex = 2
    case innerTable = 5
    case leafIndex = 10
    case leafTable = 13
  }

  private static let size: Int = IndexPages.pageBytes
  /// More than any row of the index.
  private static let rowBytesMax: Int = 256 << 10

  init?(_ bytes: [UInt8], number: Int) {
    // The first page begins with the header of the file.
    let start: Int = number == 1 ? 100 : 0
    guard bytes.count == Self.size, let kind = Kind(rawValue: bytes[start]) else { return nil }
    let isInner: Bool = kind == .innerIndex || kind == .innerTable
    let pointers: Int = start + (isInner ? 12 : 8)
    let (count, content): (Int, Int) = (
      bytes.bigEndianNumber(2, at: start + 3), bytes.bigEndianNumber(2, at: start + 5)
    )
    guard pointers + 2 * count <= content, content <= Self.size else { return nil }
    for position in 0..<count {
      let offset: Int = bytes.bigEndianNumber(2, at: pointers + 2 * position)
      if isInner { self.children.append(bytes.bigEndianNumber(4, at: offset)) }
      guard let end = self.addCell(kind, in: bytes.dropFirst(offset + (isInner ? 4 : 0))) else { return nil }
      self.extents.append(offset..<max(end, offset + 4))
    }
    if isInner { self.children.append(bytes.bigEndianNumber(4, at: start + 8)) }
    var free: Int = bytes.bigEndianNumber(2, at: start + 1)
    while free != 0 {
      self.extents.append(free..<free + bytes.bigEndianNumber(2, at: free + 2))
      let next: Int = bytes.bigEndianNumber(2, at: free)
      guard next == 0 || next > free else { return nil }
      free = next
    }
    guard self.fillsPage(from: content, fragmentBytes: Int(bytes[start + 7])) else { return nil }
  }

  private func fillsPage(from start: Int, fragmentBytes: Int) -> Bool {
    var (end, unused): (Int, Int) = (start, 0)
    for extent in self.extents.sorted(by: { $0.lowerBound < $1.lowerBound }) + [Self.size..<Self.size] {
      guard extent.lowerBound >= end else { return false }
      unused += extent.lowerBound - end
      end = extent.upperBound
    }
    return unused == fragmentBytes
  }

  /// Returns the offset at which the cell ends.
  private mutating func addCell(_ kind: Kind, in bytes: ArraySlice<UInt8>) -> Int? {
    var rest: ArraySlice<UInt8> = bytes
    guard let first = rest.popVarint() else { return nil }
    if kind == .innerTable { return rest.startIndex }
    guard first >= 0, first <= Self.rowBytesMax else { return nil }
    let (count, rowID): (Int, Int64?) = (Int(first), kind == .leafTable ? rest.popVarint() : nil)
    let localMax: Int = kind == .leafTable ? Self.size - 35 : (Self.size - 12) * 64 / 255 - 23
    let localMin: Int = (Self.size - 12) * 32 / 255 - 23
    let fitting: Int = localMin + (count - localMin) % (Self.size - 4)
    let local: Int = count <= localMax ? count : fitting <= localMax ? fitting : localMin
    let overflow: Int? = local < count ? rest.bigEndianNumber(4, at: local) : nil
    self.cells.append(Cell(rowID: rowID, byteCount: count, localBytes: rest.prefix(local), overflowPage: overflow))
    return rest.startIndex + local + (overflow == nil ? 0 : 4)
  }
}

extension ArraySlice<UInt8> {
  /// Takes one of SQLite's integers of one to nine bytes.
  mutating func popVarint() -> Int64? {
    var value: Int64 = 0
    for _ in 0..<8 {
      guard let byte = self.popFirst() else { return nil }
      value = value << 7 | Int64(byte & 0x7f)
      if byte < 0x80 { return value }
    }
    return self.popFirst().map { value << 8 | Int64($0) }
  }
}
