// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Synchronization

/// Adds up the sizes of the files and of the trash in a tree. The totals so far remain if the count is cancelled.
package final class TreeUsage: Sendable {
  package struct Amount: Equatable, Sendable {
    package var fileCount: UInt64 = 0
    package var byteCount: UInt64 = 0

    fileprivate mutating func add(_ other: Amount) {
      self.fileCount += other.fileCount
      // Sparse files can have any size.
      self.byteCount += min(other.byteCount, .max - self.byteCount)
    }
  }

  package struct Total: Sendable {
    package var files: Amount = Amount()
    package var trash: Amount = Amount()
    package var isComplete: Bool = true
    /// Whether there may be further items in the trash, which the caller may not see.
    package var hasHiddenTrash: Bool = false

    fileprivate mutating func add(_ other: Total) {
      self.files.add(other.files)
      self.trash.add(other.trash)
      self.isComplete = self.isComplete && other.isComplete
      self.hasHiddenTrash = self.hasHiddenTrash || other.hasHiddenTrash
    }
  }

  private struct File: Sendable {
    let folder: RemotePath
    let size: UInt64
    let isInTrash: Bool

    var total: Total {
      let amount: Amount = Amount(fileCount: 1, byteCount: self.size)
      return self.isInTrash ? Total(trash: amount) : Total(files: amount)
    }

    /// Chooses the hard link that counts, whatever the order of the listings is.
    func precedes(_ other: File) -> Bool {
      self.isInTrash == other.isInTrash
        ? self.folder.text.utf8.lexicographicallyPrecedes(other.folder.text.utf8) : other.isInTrash
    }
  }

  private struct State: Sendable {
    /// Without the totals of their subfolders, and without the files that have hard links.
    var folders: [RemotePath: Total] = [:]
    var linked: [FileID: File] = [:]
    var gaps: Set<RemotePath> = []
  }

  private let top: RemotePath
  private let depthMax: Int
  private let state: Mutex<State>

  /// - Parameter depthMax: the number of levels of directories below the top that get totals of their own.
  package init(of top: RemotePath, depthMax: Int = 0) {
    (self.top, self.depthMax) = (RemotePath(text: top.text), depthMax)
    self.state = Mutex(State(folders: [RemotePath(text: top.text): Total()]))
  }

  /// Each directory follows its subdirectories, so the top is the last.
  package var totals: [(path: RemotePath, total: Total)] {
    var state: State = self.state.withLock { $0 }
    for file in state.linked.values { state.folders[file.folder, default: Total()].add(file.total) }
    // The byte 255 does not occur in UTF-8, so it sorts a directory after all names in it.
    let order: [(path: RemotePath, key: [UInt8])] = state.folders.keys.map { path in
      (path, path.names.flatMap { Array($0.utf8) + [0] } + [255])
    }
    return order.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { path, _ in
      let total: Total = state.folders[path] ?? Total()
      if path != self.top, let parent = path.parent { state.folders[parent]?.add(total) }
      return (path, total)
    }
  }

  /// - Throws: if the top does not exist, or the domain cannot be reached.
  package func count(_ client: Client, reportGap: @escaping @Sendable (RemotePath, BlocktreeError) -> Void) async throws
  {
    let info: FileInfo = try await withErrorPath(self.top.text) { try await client.stat(self.top.text) }
    let walk: DirectoryWalk = DirectoryWalk(from: self.top, client) { path, error in
      let isNew: Bool = self.state.withLock { $0.gaps.insert(path).inserted }
      self.change(self.folder(of: path)) { $0.isComplete = false }
      if isNew { reportGap(path, error) }
    }
    guard info.type == .directory else {
      self.add(info, to: self.top, isInTrash: false)
      return try await self.countVersions(walk)
    }
    let topDepth: Int = self.top.names.count
    try await walk.forEachPage(includesInfo: true) { directory, entries in
      for entry in entries where entry.type == .directory && directory.names.count - topDepth < self.depthMax {
        self.change(directory.appending(entry.name)) { _ in }
      }
      self.add(entries, in: directory, isInTrash: false, walk)
    }
    try await self.countTrash(walk)
  }

  private func countVersions(_ walk: DirectoryWalk) async throws {
    try await walk.reportingGap(at: self.top) {
      do {
        let versions: [TrashedFile] = try await TrashSearch(walk.client).versions(of: self.top.text).versions
        self.add(versions.map(\.entry), in: self.top, isInTrash: true, walk)
      } catch TrashError.hidden {
        self.change(self.top) { $0.hasHiddenTrash = true }
      }
    }
  }

  /// The nodes know which directories have a trash, which saves a second call for each of the others.
  private func countTrash(_ walk: DirectoryWalk) async throws {
    let found: TreeSearch.Findings = try await TreeSearch(walk.client, for: .trash)
      .run(from: [try self.top.treePathCheckingDomain(in: walk.client.profile)])
    for (path, error) in found.failures { self.noteTrashFailure(error, at: self.top.inSameForm(path), walk) }
    let listing: PagedListing = PagedListing(walk.client)
    try await walk.run(from: found.trashDirectories.map { (self.top.inSameForm($0), false) }) {
      directory, isDeleted, below in
      for inTrash in isDeleted ? [false, true] : [true] {
        do {
          try await listing.forEachPage(of: directory.text, inTrash: inTrash) { entries in
            below += entries.filter { $0.type == .directory }.map { (directory.appending($0.name), true) }
            self.add(entries, in: directory, isInTrash: true, walk)
          }
        } catch let error as BlocktreeError where LookupFailure(error) != .unknown {
          self.noteTrashFailure(error, at: directory, walk)
        }
      }
    }
  }

  private func noteTrashFailure(_ error: BlocktreeError, at directory: RemotePath, _ walk: DirectoryWalk) {
    // A trash disappears with its last item.
    if LookupFailure(error) == .absent { return }
    guard LookupFailure(error) == .closed else { return walk.reportGap(directory, error) }
    self.change(self.folder(of: directory)) { $0.hasHiddenTrash = true }
  }

  private func add(_ entries: [DirectoryEntry], in directory: RemotePath, isInTrash: Bool, _ walk: DirectoryWalk) {
    let folder: RemotePath = self.folder(of: directory)
    for entry in entries where entry.type == .file {
      do { self.add(try entry.requireInfo(), to: folder, isInTrash: isInTrash) } catch {
        if isInTrash { self.noteTrashFailure(error, at: directory, walk) } else { walk.reportGap(directory, error) }
      }
    }
  }

  private func add(_ info: FileInfo, to folder: RemotePath, isInTrash: Bool) {
    let file: File = File(folder: folder, size: info.size, isInTrash: isInTrash)
    guard info.linkCount > 1 else { return self.change(folder) { $0.add(file.total) } }
    self.state.withLock { state in
      if state.linked[info.id].map(file.precedes) ?? true { state.linked[info.id] = file }
    }
  }

  private func change(_ folder: RemotePath, _ body: (inout Total) -> Void) {
    self.state.withLock { body(&$0.folders[folder, default: Total()]) }
  }

  /// The nearest directory at or above a path that gets a total. A deleted directory gets none.
  private func folder(of directory: RemotePath) -> RemotePath {
    self.state.withLock { state in sequence(first: directory, next: \.parent).first { state.folders[$0] != nil } }
      ?? self.top
  }
}
