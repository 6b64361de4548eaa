// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore

extension StoredRecord {
  /// Differs between files that had the same inode number. The whole record, if it cannot be parsed.
  var contentID: [UInt8] { RecordSummary(serialized: self.bytes)?.contentID ?? self.bytes }
}
