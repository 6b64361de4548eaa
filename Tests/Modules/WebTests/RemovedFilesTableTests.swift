// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing
import Trees
import Trust
import Web

@Suite("The table of the trash")
struct RemovedFilesTableTests {
  private func file(_ name: String, in folder: String = "d", versionOf: String? = nil) throws -> TrashedFile {
    let time: Timestamp = Timestamp(seconds: 1, fraction: 0)
    var item: TrashItem = TrashItem(name: ".trash-1", originalName: name, removed: time, keptUntil: time)
    (item.kind, item.versionOf) = (versionOf == nil ? .removed : .version, versionOf)
    let entry: DirectoryEntry = DirectoryEntry(
      name: item.name, id: FileID(generation: 1, inode: 7), type: .file, info: info(owner: "/" + name), trash: item)
    return try #require(try TrashedFile(entry, in: TreePath.root.appending(folder)))
  }

  private func html(_ trash: RecentTrash, isReadOnly: Bool = false) -> String {
    source(RemovedFilesTable(directory: .root, trash: trash, isReadOnly: isReadOnly).html())
  }

  @Test("Names, folders and owners stay text, and forms name items by their paths", arguments: RenderingTests.names)
  func names(name: String) throws {
    let html: String = self.html(RecentTrash(files: [try self.file(name, in: name)]))
    let text: String = source(.text(Terminal.escaped(name)))
    #expect(html.contains("<bdi>\(text)</bdi>") && html.contains("<bdi>/\(text)</bdi></a>"))
    #expect(!html.contains("<script") && !html.contains("<img"))
    let place: String = WebPath(names: [name, ".trash-1"]).encoded
    #expect(html.matches(of: /name="place" value="([^"]+)"/).map { String($0.1) } == [place, place])
  }

  @Test("Only a version of a present file is restored in place, and a read-only server has no forms")
  func forms() throws {
    let trash: RecentTrash = RecentTrash(files: [
      try self.file("a", versionOf: "a"), try self.file("b", versionOf: ".trash-2"), try self.file("c"),
    ])
    let actions: [String] = self.html(trash).matches(of: /\saction="([^"]+)"/).map { String($0.1) }
    #expect(actions == ["/do/bring-back", "/do/restore", "/do/bring-back", "/do/delete-from-trash"])
    #expect(!self.html(trash, isReadOnly: true).contains("<form"))
  }

  @Test("An incomplete list says so, also if it has no items")
  func incomplete() throws {
    let files: [TrashedFile] = [try self.file("a")]
    #expect(self.html(RecentTrash()).contains("has nothing"))
    for files in [[], files] {
      let html: String = self.html(RecentTrash(files: files, unsearched: .root))
      #expect(html.contains("incomplete") && !html.contains("has nothing"))
    }
    #expect(self.html(RecentTrash(files: files, olderTime: Timestamp(nanoseconds: 5))).contains("until=5"))
    let whole: String = self.html(RecentTrash(files: files))
    #expect(!whole.contains("until=") && !whole.contains("incomplete"))
  }
}
