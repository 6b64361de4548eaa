// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import SectorStore

@Suite("The files of an index")
struct IndexFilesTests {
  @Test("Each file is synced by itself after a number of written bytes")
  func due() {
    var files = IndexFiles(unsyncedBytesMax: 100)
    files.opened(3, "/store/index.sqlite")
    files.opened(4, "/store/index.sqlite-wal")
    files.opened(5, "/elsewhere/other.sqlite")
    let due = [3, 4, 3, 3, 5, 5, 4].map { files.needsSyncAfterWriting(60, to: $0) }
    #expect(due == [false, false, true, false, false, false, true])
  }

  @Test("After a failed sync, writes fail until the files are reopened")
  func failed() {
    var files = IndexFiles(unsyncedBytesMax: 100)
    files.opened(3, "/store/index.sqlite")
    files.opened(4, "/store/index.sqlite-wal")
    files.opened(6, "/other/index.sqlite")
    files.markSyncFailed(4)
    #expect([3, 4, 6].map { files.hasSyncFailed($0) } == [false, true, false])
    #expect(files.hasSyncFailed("/store/index.sqlite"))
    #expect(!files.hasSyncFailed("/other/index.sqlite"))
    files.closed(4)
    #expect(!files.hasSyncFailed("/store/index.sqlite"))
    files.markSyncFailed(3)
    files.opened(3, "/store/index.sqlite")
    #expect(!files.hasSyncFailed("/store/index.sqlite"))
  }
}
