// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Large numbers in records and sums")
struct LargeNumberTests {
  @Test("The number of names follows the list of directories, whatever the record of another cluster says")
  func linkCount() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let file = try await filesystem.put("/file", []).fileID
      var edit = Edit(filesystem, caller: .principal(filesystem.identity.path))
      let draft = try await edit.draft(file)
      var links = try #require(draft.currentLinks)
      links.count = 0
      edit.put(draft.changing(links, actingFor: nil))
      try await edit.addInodeLink(file, in: .rootDirectory)
      #expect(edit.drafts[file]?.currentLinks?.count == 2)
      try await edit.removeInodeLink(file, from: .rootDirectory)
      #expect(edit.drafts[file]?.currentLinks?.count == 1)
    }
  }

  @Test("The progress of a task counts any number of sparse files")
  func progress() {
    let progress = TaskProgress(TaskRecord(kind: .drain, path: path("/site"), file: .rootDirectory, started: 1))
    for _ in 1...2 { progress.addTotal(inodes: 1, bytes: .max) }
    #expect(progress.figures.bytesTotal == .max)
    for _ in 1...2 { progress.addCompleted(inodes: 1, bytes: .max) }
    #expect(progress.figures.bytesDone == .max && progress.figures.inodesDone == 2)
  }

  @Test("A task that began before 1970 is refused, as its age may have no number")
  func taskTime() {
    let record = TaskRecord(kind: .drain, path: path("/site"), file: .rootDirectory, started: .min)
    #expect(throws: FilesystemError.invalid(field: "task")) { try TaskRecord(id: record.id, bytes: record.bytes) }
  }
}
