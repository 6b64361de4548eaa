// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Finds the files that are already at the destination of an upload, with one listing for each directory.
///
/// The local tree tells which directories come next, so they are listed together, however deep they are. A file that
/// cannot be described is left out, and is copied.
package struct PresentFiles: Sendable {
  private typealias Directory = (local: String, remote: RemotePath)

  private let operations: any FileOperations
  /// The directories to list; the last one comes next.
  private var pending: [Directory] = []
  private var firstPages: [RemotePath: DirectoryPage] = [:]
  private var linkTargets: [RemotePath: String] = [:]

  package init(_ operations: any FileOperations) { self.operations = operations }

  /// Begins with these trees, and forgets the earlier ones.
  package mutating func begin(with tops: [(local: String, remote: RemotePath)]) async throws {
    self.pending = tops.reversed()
    try await self.listNext()
  }

  /// The files in a directory. The caller should walk the local tree depth first, in the order of the names.
  package mutating func files(in remote: RemotePath, local: String) async throws -> [RemotePath: PresentFile] {
    if self.firstPages[remote] == nil {
      // The walk has passed the directories before this one, for example because they are new.
      if let index = self.pending.lastIndex(where: { $0.remote == remote }) { self.pending.removeSubrange(index...) }
      self.pending.append((local, remote))
      try await self.listNext()
    }
    var files: [RemotePath: PresentFile] = [:]
    var next: DirectoryPage? = self.firstPages.removeValue(forKey: remote)
    while let page = next, !page.isStale {
      for entry in page.entries {
        let path: RemotePath = remote.appending(entry.name)
        files[path] = PresentFile(entry.info, target: self.linkTargets.removeValue(forKey: path))
      }
      guard let cursor = page.nextCursor else { break }
      next = try? await self.operations.listPage(remote.text, from: cursor, includesInfo: true)
      if let next { await self.readLinks(in: [remote: next]) }
    }
    return files
  }

  private mutating func listNext() async throws {
    let paths: [RemotePath]
    (paths, self.pending) = try await LocalFile.onThread { [pending] in
      var (paths, pending): ([RemotePath], [Directory]) = ([], pending)
      while paths.count < CopyLimits.batchFileCountMax, let (local, remote) = pending.popLast() {
        paths.append(remote)
        let names: [String] = (try? LocalFile.listDirectories(local)) ?? []
        pending += names.reversed().map { (LocalPath.join(local, $0), remote.appending($0)) }
      }
      return (paths, pending)
    }
    let pages: [Result<DirectoryPage, any Error>] = await paths.concurrentResults { [operations] in
      try await operations.listPage($0.text, includesInfo: true)
    }
    try Task.checkCancellation()
    (self.firstPages, self.linkTargets) = ([:], [:])
    for (path, page) in zip(paths, pages) { self.firstPages[path] = (try? page.get()) ?? DirectoryPage(entries: []) }
    await self.readLinks(in: self.firstPages)
  }

  private mutating func readLinks(in pages: [RemotePath: DirectoryPage]) async {
    let links: [RemotePath] = pages.flatMap { directory, page in
      page.entries.filter { $0.type == .symbolicLink }.map { directory.appending($0.name) }
    }
    for paths in links.pages {
      let targets: [Result<String, any Error>] = await paths.concurrentResults { [operations] in
        try await operations.readSymbolicLink($0.text)
      }
      for (path, target) in zip(paths, targets) { self.linkTargets[path] = try? target.get() }
    }
  }
}

/// A file, directory or symbolic link at the destination of an upload.
package struct PresentFile: Sendable {
  let info: FileInfo
  /// The target of a symbolic link, if it could be read.
  private let target: String?

  /// Nil without a current description.
  init?(_ info: FileInfo?, target: String?) {
    guard let info, !info.isStale else { return nil }
    (self.info, self.target) = (info, target)
  }

  /// Whether a local file or link needs no copy, though its mode may differ. Blocks.
  func matches(_ local: LocalFile.Description, at path: String) -> Bool {
    guard self.info.modified == local.modified else { return false }
    switch local.kind {
    case .file:
      // Further names of the present file must keep their mode.
      return self.info.type == .file && self.info.size == local.size
        && (self.info.mode == local.mode || self.info.linkCount <= local.linkCount)
    case .symbolicLink:
      guard let target = self.target else { return false }
      return (try? LocalFile.readSymbolicLink(path))?.utf8.elementsEqual(target.utf8) == true
    case .directory, .other: return false
    }
  }
}
