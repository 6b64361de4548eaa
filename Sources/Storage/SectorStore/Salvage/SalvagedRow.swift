// SPDX-License-Identifier: Apache-2.0

internal import SnapshotItems

/// A row from a page of the index. Its checksum tells its table, so the page's place in the file does not matter.
enum SalvagedRow {
  case content(IndexRow)
  case applied(LogIndex, term: UInt64)
  case truncations(inode: UInt64, [BlockTruncation])
  /// A row of SQLite's list of tables.
  case table(rootPage: Int)
  /// A row that can be derived from others, or is not needed.
  case dispensable

  /// Nil if the row is damaged.
  init?(rowID: Int64?, _ bytes: [UInt8]) {
    guard var row = Columns(bytes), !row.values.isEmpty else { return nil }
    if let rowID, case .null = row.values[0] { row.values[0] = .number(rowID) }
    let kinds: [SnapshotItemKind]
    switch (rowID != nil, row.values.count) {
    case (true, 3):
      let (inode, items, checksum): (UInt64, [UInt8], UInt64) = (row.unsigned(0), row.bytes(1), row.unsigned(2))
      if RowChecksum.truncations(inode, items) == checksum, let decoded = BlockTruncation.decoded(items) {
        self = .truncations(inode: inode, decoded)
        return
      }
      guard RowChecksum.importProgress(items) == checksum else { return nil }
      self = .dispensable
      return
    case (true, 4):
      guard RowChecksum.applied(LogIndex(row.unsigned(1)), row.unsigned(2)) == row.unsigned(3) else { return nil }
      self = .applied(LogIndex(row.unsigned(1)), term: row.unsigned(2))
      return
    case (true, 5) where ["table", "index"].contains(String(decoding: row.bytes(0), as: UTF8.self)):
      self = .table(rootPage: Int(clamping: row.unsigned(3)))
      return
    case (false, 2) where row.unsigned(0) != .max && row.unsigned(1) != .max:
      self = .dispensable
      return
    case (true, 6): kinds = [.record]
    case (false, 3): kinds = [.fact, .certificate]
    case (false, 4): kinds = [.result]
    case (false, 6): kinds = [.blocks, .session]
    default: return nil
    }
    guard let found = kinds.lazy.compactMap({ try? SQLiteIndexSnapshot.row($0, row) }).first else { return nil }
    self = .content(found)
  }
}

/// The values of a row in SQLite's record format.
private struct Columns: IndexColumns {
  enum Value {
    case null
    case number(Int64)
    case bytes(ArraySlice<UInt8>)
  }

  var values: [Value] = []

  init?(_ bytes: [UInt8]) {
    var types: ArraySlice<UInt8> = bytes[...]
    guard let headerEnd = types.popVarint(), headerEnd >= types.startIndex, headerEnd <= bytes.count else { return nil }
    types = types[..<Int(headerEnd)]
    var rest: ArraySlice<UInt8> = bytes[Int(headerEnd)...]
    while !types.isEmpty {
      guard let type = types.popVarint(), type >= 0, ![7, 10, 11].contains(type) else { return nil }
      let count: Int = type >= 12 ? Int(type - 12) / 2 : [0, 1, 2, 3, 4, 6, 8, 0, 0, 0][Int(type)]
      guard count <= rest.count else { return nil }
      let field: ArraySlice<UInt8> = rest.prefix(count)
      rest = rest.dropFirst(count)
      switch type {
      case 0: self.values.append(.null)
      case 8, 9: self.values.append(.number(type - 8))
      case 1...6:
        self.values.append(.number(field.reduce(field[field.startIndex] < 0x80 ? 0 : -1) { $0 << 8 | Int64($1) }))
      default: self.values.append(.bytes(field))
      }
    }
    guard rest.isEmpty else { return nil }
  }

  func unsigned(_ column: Int) -> UInt64 {
    if case .number(let number) = self.values[column] { UInt64(bitPattern: number) } else { .max }
  }

  func bytes(_ column: Int) -> [UInt8] {
    if case .bytes(let bytes) = self.values[column] { Array(bytes) } else { [] }
  }
}
