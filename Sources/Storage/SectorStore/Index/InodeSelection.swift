// SPDX-License-Identifier: Apache-2.0

/// A set of stored inodes to list.
package enum InodeSelection: Sendable {
  case numbered(ClosedRange<UInt64>)
  /// Inodes without a directory in this store. Finding them reads all records.
  case withoutParents
  /// Inodes whose records contain these bytes. Finding them reads all records in the range.
  case containing([UInt8], in: ClosedRange<UInt64>)
  /// Directories. Empty ones may be missing.
  case directories

  package func contains(_ record: StoredRecord) -> Bool {
    switch self {
    case .numbered(let numbers): numbers.contains(record.inode)
    case .withoutParents: record.parents.isEmpty
    case .containing(let bytes, let numbers): numbers.contains(record.inode) && Self.has(bytes, in: record.bytes)
    case .directories: RecordUsage(record: record.bytes).isDirectory
    }
  }

  /// The standard library's search is not specialized, and would hold the store's lock for seconds.
  private static func has(_ part: [UInt8], in bytes: [UInt8]) -> Bool {
    guard let first = part.first else { return true }
    guard part.count <= bytes.count else { return false }
    for start in 0...(bytes.count - part.count) where bytes[start] == first {
      if bytes[start..<start + part.count].elementsEqual(part) { return true }
    }
    return false
  }
}
