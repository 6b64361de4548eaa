// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// A snapshot of a tree with shared folders, and the rights that the manual promises in them.
struct SharedTree {
  struct Entry {
    let path: String
    let info: FileInfo
    /// The innermost share above.
    let share: FolderShare?

    /// Nil outside shared folders.
    func permits(writing: Bool, to person: String) -> Bool? {
      guard let share else { return nil }
      if share.manager == person { return true }
      if share.members.contains(where: { $0.person == person && ($0.mayWrite || !writing) }) { return true }
      return person != self.info.owner
        && self.info.access.contains { $0.path == person && $0.permission & (writing ? 2 : 4) != 0 }
    }
  }

  private(set) var files: [Entry] = []
  private(set) var directories: [Entry] = []

  init(_ root: String, by client: Client) async throws {
    var queue = [Entry(path: root, info: try await client.stat(root), share: nil)]
    while let directory = queue.popLast() {
      self.directories.append(directory)
      for try await listed in client.list(directory.path) {
        let path = "\(directory.path)/\(listed.name)"
        let entry = Entry(path: path, info: try await client.stat(path), share: directory.info.share ?? directory.share)
        if listed.type == .directory { queue.append(entry) } else { self.files.append(entry) }
      }
    }
    self.files.sort { $0.path < $1.path }
    self.directories.sort { $0.path < $1.path }
  }

  func names(of file: Entry) -> [Entry] { self.files.filter { $0.info.id == file.info.id } }

  /// The files that existed before, and have come under another manager.
  func filesWithNewManager(since before: SharedTree) -> [Entry] {
    self.files.filter { file in
      guard let manager = file.share?.manager, case let former = before.names(of: file) else { return false }
      return !former.isEmpty && !former.contains { $0.share?.manager == manager }
    }
  }
}
