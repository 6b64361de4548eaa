// SPDX-License-Identifier: Apache-2.0

import SectorStore

extension SegmentedLog {
  /// The entries in this range, which must lie between `firstIndex` and `lastIndex`.
  func entries(_ range: Range<UInt64>) throws(StoreError) -> [LogEntry] {
    var entries: [LogEntry] = []
    for index in range { entries.append(try self.entry(LogIndex(index))) }
    return entries
  }
}
