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
    case .containing(let bytes, let numbers): numbers.contains(record.inode) && record.bytes.contains(bytes)
    case .directories: RecordUsage(record: record.bytes).isDirectory
    }
  }
}
