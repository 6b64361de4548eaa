// SPDX-License-Identifier: Apache-2.0

/// A set of stored inodes to list.
package enum InodeSelection: Sendable {
  case numbered(ClosedRange<UInt64>)
  /// Inodes without a directory in this store. Finding them reads all records.
  case withoutParents

  package func contains(_ record: StoredRecord) -> Bool {
    switch self {
    case .numbered(let numbers): numbers.contains(record.inode)
    case .withoutParents: record.parents.isEmpty
    }
  }
}
