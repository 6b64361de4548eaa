// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The amount of work in a tree copy. A separate walk counts it while the copy runs, so the copy need not wait.
package struct CopyTotal: Equatable, Sendable {
  /// Files and symbolic links. Each hard link counts.
  package var fileCount: Int = 0
  package var byteCount: UInt64 = 0

  /// Few listings at a time leave the connection to the copy.
  private static let concurrentListingsMax: Int = 4

  package init(fileCount: Int = 0, byteCount: UInt64 = 0) { (self.fileCount, self.byteCount) = (fileCount, byteCount) }

  private mutating func add(fileCount: Int = 1, byteCount: UInt64) {
    self.fileCount += fileCount
    // Sizes come from the other side, and sparse files can have any size.
    self.byteCount += min(byteCount, .max - self.byteCount)
  }

  // MARK: Local trees

  typealias LocalItem = (path: String, depth: Int, description: LocalFile.Description)

  /// Counts the files that an ``UploadCopy`` of these paths visits. Leaves out files that cannot be examined.
  ///
  /// - Parameter isMounted: whether a file is in a mount of the domain, which the copy does not enter.
  package static func ofLocalTrees(
    _ paths: [String], exclusions: Exclusions, isMounted: @escaping @Sendable (LocalFile.Identity) -> Bool
  ) async throws -> CopyTotal {
    var total: CopyTotal = CopyTotal()
    var linked: Set<LocalFile.Identity> = []
    var pending: [LocalItem] = try await self.describe(paths, depth: 0, exclusions)
    while let item = pending.popLast() {
      switch item.description.kind {
      case .file:
        let isFirstName: Bool = item.description.linkCount <= 1 || linked.insert(item.description.identity).inserted
        total.add(byteCount: isFirstName ? item.description.size : 0)
      case .symbolicLink: total.add(byteCount: 0)
      case .other: break
      case .directory:
        try Task.checkCancellation()
        let names: [String] = try await LocalFile.onThread { (try? LocalFile.list(item.path)) ?? [] }
        for page in names.pages {
          try Task.checkCancellation()
          let inside: [String] = page.map { LocalPath.join(item.path, $0) }
          pending += try await self.describe(inside, depth: item.depth + 1, exclusions).filter {
            $0.description.identity.device == item.description.identity.device || !isMounted($0.description.identity)
          }
        }
      }
    }
    return total
  }

  /// Leaves out the files that are excluded, or cannot be examined.
  static func describe(_ paths: [String], depth: Int, _ exclusions: Exclusions) async throws -> [LocalItem] {
    try await LocalFile.onThread {
      paths.compactMap { path -> LocalItem? in
        func isExcluded(asDirectory: Bool) -> Bool {
          LocalPath.name(of: path) != nil && exclusions.contains(path, depth: depth, isDirectory: asDirectory)
        }
        // An excluded name must not be examined: it may be a mount that hangs.
        guard !isExcluded(asDirectory: false), let description = try? LocalFile.describe(path) else { return nil }
        return description.kind == .directory && isExcluded(asDirectory: true) ? nil : (path, depth, description)
      }
    }
  }

  // MARK: Trees in the domain

  private typealias RemoteDirectory = (path: RemotePath, depth: Int)

  /// The files of one directory.
  private struct Part: Sendable {
    var total: CopyTotal = CopyTotal()
    /// The sizes of files with hard links, which `total` does not include.
    var linkedSizes: [FileID: UInt64] = [:]

    mutating func add(_ info: FileInfo, keepsHardLinks: Bool) {
      let size: UInt64 = info.type == .symbolicLink ? 0 : info.size
      let isLinked: Bool = keepsHardLinks && info.linkCount > 1
      if isLinked { self.linkedSizes[info.id] = size }
      self.total.add(byteCount: isLinked ? 0 : size)
    }
  }

  /// Counts the files that a copy of these paths visits. Leaves out files that the caller may not see.
  ///
  /// - Parameter keepsHardLinks: whether the copy transfers a file with hard links only once.
  /// - Throws: if a source or a listing fails for another reason. The total is then unknown.
  package static func ofRemoteTrees(
    _ paths: [RemotePath], exclusions: Exclusions = Exclusions(), keepsHardLinks: Bool, _ client: Client
  ) async throws -> CopyTotal {
    var parts: [Part] = [Part()]
    for path in paths {
      let contents: RemotePath? = path.directoryOfContents
      let info: FileInfo = try await client.stat((contents ?? path).text, followsLink: contents != nil)
      let isDirectory: Bool = info.type == .directory
      if contents == nil, exclusions.contains(path.pathInDomain, depth: 0, isDirectory: isDirectory) { continue }
      guard isDirectory else {
        parts[0].add(info, keepsHardLinks: keepsHardLinks)
        continue
      }
      let top: RemoteDirectory = (contents ?? path, 0)
      parts += try await TreeWalk.run(from: top, directoryCountMax: .max, taskCountMax: self.concurrentListingsMax) {
        try await Self.list($0, exclusions, keepsHardLinks: keepsHardLinks, client)
      }.findings
    }
    var total: CopyTotal = CopyTotal()
    var linked: Set<FileID> = []
    for part in parts {
      total.add(fileCount: part.total.fileCount, byteCount: part.total.byteCount)
      for (id, size) in part.linkedSizes where linked.insert(id).inserted { total.add(fileCount: 0, byteCount: size) }
    }
    return total
  }

  private static func list(
    _ directory: RemoteDirectory, _ exclusions: Exclusions, keepsHardLinks: Bool, _ client: Client
  ) async throws -> (Part, [RemoteDirectory]) {
    try Task.checkCancellation()
    var (part, below): (Part, [RemoteDirectory]) = (Part(), [])
    do {
      for try await entry in client.list(directory.path.text, includesInfo: true) {
        let (path, depth): RemoteDirectory = (directory.path.appending(entry.name), directory.depth + 1)
        if exclusions.contains(path.pathInDomain, depth: depth, isDirectory: entry.type == .directory) { continue }
        if entry.type == .directory {
          below.append((path, depth))
        } else if let info = entry.info {
          part.add(info, keepsHardLinks: keepsHardLinks)
        }
      }
    } catch let error as BlocktreeError where error.reason == .permissionDenied {}
    return (part, below)
  }
}
