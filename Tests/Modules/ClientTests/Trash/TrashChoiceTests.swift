// SPDX-License-Identifier: Apache-2.0

import Testing
import Trust

@testable import BlocktreeClient

@Suite("Choosing items in the trash")
struct TrashChoiceTests {
  /// An item of the root directory, whose name in the trash is its time in seconds.
  private func item(_ name: String, _ time: Int64, _ kind: TrashItem.Kind = .removed, of file: String? = nil) throws
    -> TrashedFile
  {
    let removed = Timestamp(seconds: time, fraction: 0)
    var item = TrashItem(name: "\(time)", originalName: name, removed: removed, keptUntil: removed)
    (item.kind, item.versionOf) = (kind, file)
    return try TrashedFile(
      originalPath: .root.child(name), currentPath: .root.child(item.name),
      entry: DirectoryEntry(name: item.name, id: FileID(generation: 1, inode: 2), type: .file), item: item)
  }

  private func tree(_ items: [TrashedFile], removed: Int64?, present: [String] = []) throws -> RemovedTree {
    let listing = TrashSearch.Listing(
      originalPath: .root, trash: items, hasEntries: !present.isEmpty,
      takenPaths: Set(try present.map(TreePath.root.child)))
    return RemovedTree(
      top: .root, removed: removed.map { Timestamp(seconds: $0, fraction: 0) }, listings: [.root: listing])
  }

  @Test("A removal can take any time, but has no long pause and no versions")
  func pauses() throws {
    let items = try [self.item("a", 9), self.item("b", 20), self.item("c", 30), self.item("d", 35, .version)]
    let tree = try self.tree(items, removed: 40)
    #expect(try tree.lastRemoval().map(\.id) == ["20", "30"])
    #expect(try tree.remaining(after: tree.lastRemoval()).map(\.id) == ["9"])
    #expect(try self.tree(items, removed: 41).lastRemoval().isEmpty)
    #expect(try self.tree(items, removed: nil).lastRemoval().map(\.id) == ["20", "30"])
  }

  @Test("Closing a document in Office is not the last removal")
  func officeLocks() throws {
    let items = try [self.item("photo", 1), self.item("~$a.doc", 20), self.item(".~lock.a.odt#", 40)]
    #expect(try self.tree(items, removed: nil).lastRemoval().map(\.id) == ["1"])
  }

  @Test("The trash of a directory that was removed as a whole belongs to earlier removals")
  func whole() throws {
    #expect(try self.tree([self.item("a", 1)], removed: 2, present: ["b"]).lastRemoval().isEmpty)
  }

  @Test("Of the items without a kind, only the last one of each free name comes back")
  func withoutKind() throws {
    let items = try [self.item("a", 1, .unknown), self.item("a", 2, .unknown), self.item("b", 3, .unknown)]
    let tree = try self.tree(items, removed: nil, present: ["b"])
    #expect(try tree.lastRemoval().map(\.id) == ["2"])
    #expect(try tree.remaining(after: tree.lastRemoval()).isEmpty)
  }

  @Test("A free name has the versions of its last removed file, or else those that stayed behind")
  func versions() throws {
    let path = try TreePath(parsing: "/a")
    let items = try [
      self.item("a", 1, .version), self.item("a", 2, .unknown), self.item("a", 3, .version, of: "4"), self.item("a", 4),
      self.item("a", 5, .version, of: "6"), self.item("a", 6), self.item("b", 7),
    ]
    let found = FileVersions(of: path, present: nil, among: items)
    #expect(found.versions.map(\.id) == ["2", "5", "6"])
    #expect(found.others.map(\.id) == ["1", "3", "4"])
    #expect(FileVersions(of: path, present: nil, among: [items[0]]).versions.count == 1)
  }
}
