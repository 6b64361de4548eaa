// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// One value in a simulated file. A file holds any number of them, because people append.
///
/// The value also determines the record's size, so a torn or mixed write cannot look like another value.
enum FileRecord {
  private static let headerSize = 16

  static func bytes(of value: UInt64) -> [UInt8] {
    let count = self.fillerSize(of: value)
    var bytes = [UInt8](repeating: UInt8(truncatingIfNeeded: value), count: self.headerSize + count)
    for index in 0..<8 {
      bytes[index] = UInt8(truncatingIfNeeded: value >> (8 * UInt64(index)))
      bytes[8 + index] = UInt8(truncatingIfNeeded: UInt64(count) >> (8 * UInt64(index)))
    }
    return bytes
  }

  /// The values in a file; nil if the file does not consist of whole records.
  static func values(in bytes: [UInt8]) -> [UInt64]? {
    var (values, rest) = ([UInt64](), bytes[...])
    while !rest.isEmpty {
      guard rest.count >= self.headerSize else { return nil }
      let value = rest.prefix(8).reversed().reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
      let record = self.bytes(of: value)
      guard rest.starts(with: record) else { return nil }
      values.append(value)
      rest = rest.dropFirst(record.count)
    }
    return values
  }

  /// - Throws: unless the file consists of whole records.
  static func validValues(in bytes: [UInt8], of file: TreeModel.FilePath) throws(BlocktreeError) -> [UInt64] {
    if let values = self.values(in: bytes) { return values }
    throw BlocktreeError(code: .dataLoss, message: "\(file) holds \(bytes.count) bytes that no person wrote")
  }

  /// Most records are small; some are larger than a sector, and few need several sectors.
  private static func fillerSize(of value: UInt64) -> Int {
    switch value % 64 {
    case 0: 50_000
    case 1...6: 5_000
    default: Int(value % 40)
    }
  }
}
