// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Synchronization
package import Trust

/// Items in the trash that a user has chosen for deletion, and the files that they hold.
///
/// An item is chosen by its current path. Its name there contains its id and removal time, so the path never leads to
/// a restored file, or to one that was deleted later.
package struct TrashSelection: Sendable {
  /// The files in items, including previous versions and the contents of deleted directories.
  package struct Contents: Hashable, Sendable {
    package var fileCount: Int = 0
    /// The number of files that do not belong to the caller.
    package var foreignFileCount: Int = 0
    /// False if the items may hold more files than were counted.
    package var isComplete: Bool = true

    package init() {}

    fileprivate mutating func add(_ entry: DirectoryEntry, for caller: String) {
      if entry.type == .directory { return }
      self.fileCount += 1
      guard let owner = entry.info?.owner else {
        self.isComplete = false
        return
      }
      if !owner.utf8.elementsEqual(caller.utf8) { self.foreignFileCount += 1 }
    }

    fileprivate mutating func add(_ other: Contents) {
      self.fileCount += other.fileCount
      self.foreignFileCount += other.foreignFileCount
      self.isComplete = self.isComplete && other.isComplete
    }
  }

  private static let parallelCount: Int = 16

  package private(set) var files: [TrashedFile] = []
  /// The number of chosen paths that lead to no item in the caller's trash.
  package private(set) var missingCount: Int = 0
  package private(set) var contents: Contents = Contents()

  /// - Parameter directoryCountMax: the most deleted directories whose files are counted.
  /// - Throws: if it is unknown whether a path leads to an item.
  package static func find(
    _ paths: Set<TreePath>, within limit: Duration = .seconds(20), directoryCountMax: Int = 10_000, _ client: Client
  ) async throws -> TrashSelection {
    let listing: PagedListing = PagedListing(client, within: limit)
    let result: Mutex<TrashSelection> = Mutex(TrashSelection())
    let groups: [[TreePath]] = Array(Dictionary(grouping: paths, by: \.parent).values)
    try await Parallel.forEach(groups, limit: Self.parallelCount) { group in
      let part: TrashSelection = try await Self.find(siblings: Set(group), listing)
      result.withLock { selection in
        selection.files += part.files
        selection.contents.add(part.contents)
      }
    }
    var selection: TrashSelection = result.withLock { $0 }
    selection.files.sort { $0.originalPath < $1.originalPath }
    selection.missingCount = paths.count - selection.files.count
    let directories: [RemotePath] = selection.files.filter { $0.entry.type == .directory }.map {
      RemotePath($0.currentPath)
    }
    selection.contents.add(try await Self.contents(of: directories, directoryCountMax, listing))
    return selection
  }

  private static func find(siblings paths: Set<TreePath>, _ listing: PagedListing) async throws -> TrashSelection {
    var selection: TrashSelection = TrashSelection()
    guard let directory = paths.first?.parent else { return selection }
    let caller: String = listing.client.profile.person ?? ""
    do {
      try await listing.forEachPage(of: directory.description, inTrash: true) { entries in
        for file in try entries.compactMap({ try TrashedFile($0, in: directory) }) {
          let isChosen: Bool = paths.contains(file.currentPath)
          if isChosen { selection.files.append(file) }
          // A deleted file takes its versions along.
          if isChosen || file.pathOfFile.map(paths.contains) == true { selection.contents.add(file.entry, for: caller) }
        }
      }
    } catch let error as BlocktreeError {
      if LookupFailure(error) == .absent { return TrashSelection() }
      guard selection.files.count == paths.count else { throw PathFailure(path: directory.description, error: error) }
      selection.contents.isComplete = false
    }
    return selection
  }

  private static func contents(of tops: [RemotePath], _ directoryCountMax: Int, _ listing: PagedListing) async throws
    -> Contents
  {
    let caller: String = listing.client.profile.person ?? ""
    // The walk has one start, so nil stands for the parent of all tops.
    let (findings, isComplete): ([Contents], Bool) = try await TreeWalk.run(
      from: RemotePath?.none, directoryCountMax: directoryCountMax + 1, taskCountMax: Self.parallelCount
    ) { (directory: RemotePath?) -> (Contents, [RemotePath?]) in
      guard let directory else { return (Contents(), tops) }
      var (contents, below): (Contents, [RemotePath?]) = (Contents(), [])
      do {
        for inTrash in [false, true] {
          try await listing.forEachPage(of: directory.text, inTrash: inTrash) { entries in
            for entry in entries {
              contents.add(entry, for: caller)
              if entry.type == .directory, below.count < directoryCountMax {
                below.append(directory.appending(entry.name))
              }
            }
          }
        }
      } catch is BlocktreeError {
        contents.isComplete = false
      }
      return (contents, below)
    }
    var total: Contents = Contents()
    total.isComplete = isComplete
    for contents in findings { total.add(contents) }
    return total
  }
}
