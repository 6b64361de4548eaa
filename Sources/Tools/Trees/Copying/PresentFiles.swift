// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Finds the files that are already at the destination of an upload, with one listing for each directory.
///
/// The local tree tells which directories come next, so they are listed together, however deep they are. A file that
/// cannot be described fails its directory, because it may be newer. So do errors such as a timeout.
package struct PresentFiles: Sendable {
  private typealias Directory = (local: String, remote: RemotePath, depth: Int)

  private let operations: any FileOperations
  private let outages: OutageWatch
  private let exclusions: Exclusions
  /// The directories to list; the last one comes next.
  private var pending: [Directory] = []
  private var firstPages: [RemotePath: Result<DirectoryPage?, any Error>] = [:]
  private var linkTargets: [RemotePath: Result<String?, any Error>] = [:]

  package init(
    _ operations: any FileOperations, outages: OutageWatch = OutageWatch(), exclusions: Exclusions = Exclusions()
  ) {
    (self.operations, self.outages, self.exclusions) = (operations, outages, exclusions)
  }

  /// Describes a single file.
  func file(at path: RemotePath, followsLink: Bool) async throws -> PresentFile? {
    let info: FileInfo? = try await self.read(path) { try await $0.stat($1, followsLink: followsLink) }
    if info?.isStale == true { throw Self.unknownTime(path) }
    return PresentFile(info, target: info?.type == .symbolicLink ? try await self.target(of: path) : nil)
  }

  /// Begins with these trees, and forgets the earlier ones.
  package mutating func begin(with tops: [(local: String, remote: RemotePath)]) async throws {
    self.pending = tops.reversed().map { top -> Directory in (top.local, top.remote, 0) }
    try await self.listNext()
  }

  /// The files in a directory. The caller should walk the local tree depth first, in the order of the names.
  ///
  /// - Parameter depth: the number of names below the path that the user named.
  package mutating func files(in remote: RemotePath, local: String, depth: Int = 0) async throws -> [RemotePath:
    PresentFile]
  {
    if self.firstPages[remote] == nil {
      // The walk has passed the directories before this one, for example because they are new.
      if let index = self.pending.lastIndex(where: { $0.remote == remote }) { self.pending.removeSubrange(index...) }
      self.pending.append((local, remote, depth))
      try await self.listNext()
    }
    var files: [RemotePath: PresentFile] = [:]
    var next: DirectoryPage? = try self.firstPages.removeValue(forKey: remote)?.get()
    while let page = next, !page.isStale {
      for entry in page.entries {
        let path: RemotePath = remote.appending(entry.name)
        files[path] = PresentFile(entry.info, target: try self.linkTargets.removeValue(forKey: path)?.get())
        if files[path] == nil, entry.type != .directory { throw Self.unknownTime(remote) }
      }
      guard let cursor = page.nextCursor else { break }
      next = try await self.read(remote) { try await $0.listPage($1, from: cursor, includesInfo: true) }
      if let next { await self.readLinks(in: [remote: next]) }
    }
    if next?.isStale == true { throw Self.unknownTime(remote) }
    return files
  }

  private static func unknownTime(_ path: RemotePath) -> CommandFailure {
    CommandFailure(about: path, "nothing was copied here, because --update cannot find out which files are newer")
  }

  /// Nil if the file does not exist.
  private func read<Value>(_ path: RemotePath, _ body: (any FileOperations, String) async throws -> Value) async throws
    -> Value?
  {
    do { return try await body(self.operations, path.text) } catch let error as BlocktreeError {
      if [.notFound, .notDirectory].contains(error.reason) { return nil }
      if error.affectsOneFile { throw Self.unknownTime(path) }
      self.outages.notice(error)
      throw PathFailure(path: path.text, error: error)
    }
  }

  private func target(of link: RemotePath) async throws -> String? {
    try await self.read(link) { try await $0.readSymbolicLink($1) }
  }

  private mutating func listNext() async throws {
    let paths: [RemotePath]
    (paths, self.pending) = try await LocalFile.onThread { [pending, exclusions] in
      var (paths, pending): ([RemotePath], [Directory]) = ([], pending)
      while paths.count < CopyLimits.batchFileCountMax, let (local, remote, depth) = pending.popLast() {
        paths.append(remote)
        let names: [String]? = try? LocalFile.listDirectories(local) { name in
          exclusions.contains(LocalPath.join(local, name), depth: depth + 1, isDirectory: true)
        }
        for name in (names ?? []).reversed() {
          pending.append((LocalPath.join(local, name), remote.appending(name), depth + 1))
        }
      }
      return (paths, pending)
    }
    let pages: [Result<DirectoryPage?, any Error>] = await paths.concurrentResults { [self] path in
      try await self.read(path) { try await $0.listPage($1, includesInfo: true) }
    }
    try Task.checkCancellation()
    (self.firstPages, self.linkTargets) = ([:], [:])
    for (path, page) in zip(paths, pages) { self.firstPages[path] = page }
    await self.readLinks(in: self.firstPages.compactMapValues { try? $0.get() })
  }

  private mutating func readLinks(in pages: [RemotePath: DirectoryPage]) async {
    let links: [RemotePath] = pages.flatMap { directory, page in
      page.entries.filter { $0.type == .symbolicLink }.map { directory.appending($0.name) }
    }
    for paths in links.pages {
      let targets: [Result<String?, any Error>] = await paths.concurrentResults { [self] in
        try await self.target(of: $0)
      }
      for (path, target) in zip(paths, targets) { self.linkTargets[path] = target }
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
        && (self.info.mode == local.mode || self.info.linkCount == 1)
    case .symbolicLink:
      guard let target = self.target, let original = try? LocalFile.readSymbolicLink(path) else { return false }
      return MachineLinkTarget.areEquivalent(original, target)
    case .directory, .other: return false
    }
  }
}
