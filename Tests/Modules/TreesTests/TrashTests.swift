// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Synchronization
import Testing
import Trees
import Trust

@Suite("Listing and emptying the trash of a tree", .timeLimit(.minutes(5)))
struct TrashTests {
  /// Calls `body` with the owner and Bob. Both may write in `/t`, which has a trash.
  private func withUsers(_ body: (_ owner: Client, _ bob: Client) async throws -> Void) async throws {
    try await EmbeddedCluster.with { cluster in
      try await withClient(cluster.profile) { owner in
        try await owner.makeDirectory("/t", mode: 0o777)
        try await owner.setAttributes("/t", AttributeChanges(trash: .kept(seconds: 86_400)))
        try await withClient(cluster.addUser("/bob")) { bob in try await body(owner, bob) }
      }
    }
  }

  @Test("A client uses the trash, and its permanent copy does not", arguments: [false, true])
  func defaultAndPermanent(isPermanent: Bool) async throws {
    try await self.withUsers { owner, _ in
      let names = ["emptied", "large", "opened", "removed", "renamed", "written"]
      for name in names + ["new"] { try await owner.write(Array(name.utf8), to: "/t/\(name)") }
      let client = isPermanent ? owner.permanent : owner
      try await client.truncate("/t/emptied", to: 0)
      try await client.write([UInt8](repeating: 1, count: (1 << 20) + 1), to: "/t/large")
      try await client.withOpenFile("/t/opened", writes: true) { _ = try await $0.truncate(to: 0) }
      try await client.remove("/t/removed")
      try await client.rename("/t/new", to: "/t/renamed")
      try await client.write([1], to: "/t/written")
      let kept = try await owner.trash(of: "/t").compactMap(\.trash?.originalName).sorted()
      #expect(kept == (isPermanent ? [] : names))
    }
  }

  /// Deletes a file, which is created if necessary, or a directory. Returns its path in the trash.
  @discardableResult
  private func discard(_ text: String, _ client: Client) async throws -> TreePath {
    let path: TreePath = try TreePath(parsing: text)
    if try await client.statIfPresent(path) == nil { try await client.write([1], to: text) }
    let item: TrashItem? = try await client.discard(text, .any, withContents: true)
    return try #require(path.parent).appending(#require(item).name)
  }

  private func trash(
    _ client: Client, until newest: Timestamp? = nil, limits: RecentTrash.Limits = .init(), folders: [String] = []
  ) async throws -> RecentTrash {
    let found: [TreePath] = try folders.map { try TreePath(parsing: $0) }
    return try await RecentTrash.find(atOrBelow: TreePath(parsing: "/t"), until: newest, limits: limits, client) {
      (found, [])
    }
  }

  private func paths(_ trash: RecentTrash) -> [String] { trash.files.map(\.originalPath.description) }

  @Test("The list has the items of all subfolders, but only those that the caller may restore")
  func rights() async throws {
    try await self.withUsers { owner, bob in
      try await owner.makeDirectory("/t/open", mode: 0o777)
      try await owner.makeDirectory("/t/readable", mode: 0o755)
      try await owner.makeDirectory("/t/closed", mode: 0o711)
      try await owner.makeDirectory("/t/closed/shared")
      try await owner.share("/t/closed/shared", with: ["/bob"])
      for name in ["open", "readable", "closed/shared"] { try await self.discard("/t/\(name)/f", owner) }
      for byte: UInt8 in [1, 2] {
        try await owner.write([byte], to: "/t/private", mode: 0o600)
        try await owner.write([byte], to: "/t/public", mode: 0o644)
      }
      let all: RecentTrash = try await self.trash(owner)
      #expect(Set(self.paths(all)) == ["/t/open/f", "/t/readable/f", "/t/closed/shared/f", "/t/private", "/t/public"])
      let visible: RecentTrash = try await self.trash(bob, folders: ["/t/closed/shared"])
      #expect(Set(self.paths(visible)) == ["/t/open/f", "/t/closed/shared/f", "/t/public"])
      #expect(visible.unsearched == nil && visible.olderTime == nil)
    }
  }

  @Test("A list that reaches a limit says so, and older items can be listed next")
  func limits() async throws {
    try await self.withUsers { owner, _ in
      for number in 0..<7 { try await self.discard("/t/\(number)", owner) }
      let all: [TrashedFile] = try await self.trash(owner).files
      var limits: RecentTrash.Limits = .init()
      limits.itemCount = 3
      let newest: RecentTrash = try await self.trash(owner, limits: limits)
      #expect(all.map(\.item.removed) == all.map(\.item.removed).sorted(by: >))
      #expect(newest.files.map(\.id) == all.prefix(3).map(\.id) && newest.olderTime == all[3].item.removed)
      let older: RecentTrash = try await self.trash(owner, until: newest.olderTime)
      #expect(Set(self.paths(newest) + self.paths(older)).count == 7)
      #expect(older.files.first?.item.removed == newest.olderTime)
      limits.duration = .zero
      #expect(try await self.trash(owner, limits: limits).unsearched?.description == "/t")
    }
  }

  @Test("A selection counts other users' files in deleted folders, in their trash, and among versions")
  func contents() async throws {
    try await self.withUsers { owner, bob in
      for path in ["/t/trip", "/t/trip/day"] { try await owner.makeDirectory(path, mode: 0o777) }
      try await owner.write([1], to: "/t/trip/own")
      try await bob.write([1], to: "/t/trip/day/photo")
      try await self.discard("/t/trip/day/deleted", bob)
      for byte: UInt8 in [1, 2] { try await bob.write([byte], to: "/t/letter") }
      let paths: Set<TreePath> = [try await self.discard("/t/trip", owner), try await self.discard("/t/letter", owner)]
      let contents: TrashSelection.Contents = try await TrashSelection.find(paths, owner).contents
      #expect(contents.fileCount == 5 && contents.foreignFileCount == 4 && contents.isComplete)
      #expect(try await TrashSelection.find(paths, bob).contents.foreignFileCount == 1)
      #expect(try await !TrashSelection.find(paths, directoryCountMax: 1, owner).contents.isComplete)
      await #expect(throws: PathFailure.self) { try await TrashSelection.find(paths, within: .zero, owner) }
    }
  }

  @Test("A chosen path never deletes a present file, a restored one, or one that was deleted again")
  func identity() async throws {
    try await self.withUsers { owner, _ in
      try await owner.makeDirectory("/t/d/below", makesParents: true)
      let (file, folder): (TreePath, TreePath) = (
        try await self.discard("/t/f", owner), try await self.discard("/t/d", owner)
      )
      let chosen: [TrashedFile] = try await TrashSelection.find([file, folder], owner).files
      #expect(chosen.count == 2)
      try await owner.rename(file.description, to: "/t/f")
      try await owner.rename(folder.description, to: "/t/d")
      try await self.discard("/t/f", owner)
      let outdated: TrashSelection = try await TrashSelection.find([file, folder, TreePath(parsing: "/t/d")], owner)
      #expect(outdated.files.isEmpty && outdated.missingCount == 3)
      for item in chosen { #expect(try await TrashDeletion(owner, report: { throw $0 }).delete(item) == .gone) }
      #expect(try await self.paths(self.trash(owner)) == ["/t/f"])
      #expect(try await owner.stat("/t/d/below").type == .directory)
    }
  }

  @Test("A folder that is deleted only in part is reported as incomplete")
  func partialDeletion() async throws {
    try await self.withUsers { owner, bob in
      try await owner.makeDirectory("/t/d", mode: 0o777)
      try await owner.makeDirectory("/t/d/protected", mode: 0o755)
      for path in ["/t/d/f", "/t/d/protected/f"] { try await owner.write([1], to: path) }
      let selection: TrashSelection = try await TrashSelection.find([self.discard("/t/d", owner)], bob)
      let folder: TrashedFile = try #require(selection.files.first)
      let failures: Mutex<[String]> = Mutex([])
      let deletion: TrashDeletion = TrashDeletion(bob) { failure in failures.withLock { $0.append(failure.label) } }
      #expect(try await deletion.delete(folder) == .incomplete)
      #expect(failures.withLock { $0 } == ["\(folder.currentPath)/protected/f"])
      #expect(try await TrashDeletion(owner, report: { throw $0 }).delete(folder) == .deleted)
      #expect(try await self.trash(owner).files.isEmpty)
    }
  }
}
