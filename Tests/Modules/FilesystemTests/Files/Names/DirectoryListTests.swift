// SPDX-License-Identifier: Apache-2.0

import Inodes
import Testing
import Trust

@testable import Filesystem

@Suite("Entries of a directory")
struct DirectoryListTests {
  @Test("A listing returns each entry once, although all keys are replaced meanwhile")
  func keyRotation() throws {
    let names = try (0..<1_000).map { try PathComponent("file-\($0)") }
    var content = DirectoryList(sectorSize: 4096)
    for (index, name) in names.enumerated() {
      let file = FileID(generation: .root, inode: InodeNumber(UInt64(index) + 10))
      content.insertUnchecked(DirectoryEntry(name: name, fileID: file, type: .file, key: .random()))
    }
    let former = content.page(after: nil, count: 500)
    for name in names {
      var entry = try #require(content.entry(name))
      entry.key = .random(epoch: 1_000_000)
      (entry.safeInDirectoryEpoch, entry.isMarkedCompromised) = (1_000_000, true)
      content.update(entry)
    }
    let rest = content.page(after: former.next, count: names.count)
    #expect(rest.next == nil)
    #expect((former.entries + rest.entries).map(\.name).sorted() == names.sorted())
    // All sectors still fit.
    _ = try content.takeChangedSectors()
  }
}
