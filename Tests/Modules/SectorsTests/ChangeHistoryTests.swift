// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import Testing

@Suite("The history of changes")
struct ChangeHistoryTests {
  private static func change(_ inode: UInt64, _ version: UInt64 = 1) -> InodeChange {
    InodeChange(InodeNumber(inode), Version(version))
  }

  @Test("returns the changes after a position, in their order")
  func changes() {
    var history = ChangeHistory(after: 10, countMax: 100)
    #expect(history.changes(after: 10) == [])
    history.append([Self.change(3), Self.change(4)], at: 11)
    history.append([], at: 12)
    history.append([Self.change(3, 2)], at: 13)
    #expect(history.lastIndex == 13)
    #expect(history.changes(after: 10) == [Self.change(3), Self.change(4), Self.change(3, 2)])
    #expect(history.changes(after: 11) == [Self.change(3, 2)])
    #expect(history.changes(after: 12) == [Self.change(3, 2)])
    #expect(history.changes(after: 13) == [])
  }

  @Test("says when changes are no longer known, and never returns a part of them")
  func eviction() {
    var history = ChangeHistory(after: 0, countMax: 4)
    for index in UInt64(1)...100 {
      history.append([Self.change(index), Self.change(index, 2)], at: index)
      // Two entries have the last four changes.
      let complete = max(index, 2) - 2
      #expect(history.completeAfterIndex == complete)
      #expect(history.changes(after: complete)?.count == (index == 1 ? 2 : 4))
      if complete > 0 { #expect(history.changes(after: complete - 1) == nil) }
    }
  }

  @Test("forgets a log entry as a whole if only a part of it fits")
  func largeEntry() {
    var history = ChangeHistory(after: 0, countMax: 2)
    history.append([Self.change(1), Self.change(2), Self.change(3)], at: 1)
    #expect(history.changes(after: 0) == nil)
    #expect(history.changes(after: 1) == [])
    history.append([Self.change(4)], at: 2)
    #expect(history.changes(after: 1) == [Self.change(4)])
  }

  @Test("begins anew if log entries are missing")
  func gap() {
    var history = ChangeHistory(after: 0, countMax: 100)
    history.append([Self.change(1)], at: 1)
    history.append([Self.change(2)], at: 5)
    #expect(history.changes(after: 0) == nil)
    #expect(history.changes(after: 1) == nil)
    #expect(history.changes(after: 4) == [Self.change(2)])
  }
}
