// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Synchronization

/// Copies file trees into the domain. One task walks the tree, and several others send files.
///
/// In recursive copies, the destination becomes like the source: an existing symbolic link with the name of a file is
/// replaced, not followed, and so is a read-only file of the caller. Only links that the user named are followed.
package struct UploadCopy: Sendable {
  let client: Client
  let results: CopyResults
  let progress: any CopyProgress
  let isRecursive: Bool
  let keepsAttributes: Bool
  /// Whether a process is too old to replace files by name. Then their contents are overwritten.
  private let isReplacementUnsupported = LatchingFlag()
  private let copiedNames = CopiedNames()

  package init(
    client: Client, results: CopyResults, progress: any CopyProgress, isRecursive: Bool, keepsAttributes: Bool
  ) {
    self.client = client
    self.results = results
    self.progress = progress
    self.isRecursive = isRecursive
    self.keepsAttributes = keepsAttributes
  }

  /// A file or directory to copy, and its destination.
  package struct Pair: Sendable {
    let local: String
    let remote: RemotePath
    /// Whether the user named the destination. Otherwise it was derived from the local name.
    let isDestinationExplicit: Bool
    /// The destination's directory, if this copy has created it.
    var directory: FileInfo?

    package init(local: String, remote: RemotePath, isDestinationExplicit: Bool, directory: FileInfo? = nil) {
      (self.local, self.remote, self.directory) = (local, remote, directory)
      self.isDestinationExplicit = isDestinationExplicit
    }
  }

  /// The maximum number of files copied in parallel.
  private static let filesAtOnce = 16
  /// Larger files get a stream of their own.
  private static let singleRequestByteCountMax = 256 << 10
  /// A process stores larger files in several commits.
  private static let singleCommitByteCountMax = 2 << 20

  /// A file or directory that is being copied.
  private struct Item: Sendable {
    let pair: Pair
    let description: LocalFile.Description

    var remote: RemotePath { self.pair.remote }
    var local: String { self.pair.local }

    /// Whether the file is read-only and has further names. Adding a name needs permission to write the file.
    var isLinkedReadOnly: Bool { self.description.linkCount > 1 && self.description.mode.rawValue & 0o200 == 0 }
  }

  /// The steps to perform after all files were copied.
  private struct DeferredSteps {
    /// Directories get their attributes after their contents were written.
    var directories: [(item: Item, info: FileInfo)] = []
    /// The first name of each file that has several.
    var hardLinkTargets: [LocalFile.Identity: Item] = [:]
    var pendingHardLinks: [(item: Item, first: RemotePath)] = []
    /// The paths written so far; nil for a single source, which cannot cause conflicts.
    var written: Set<RemotePath>?
  }

  /// Copies the local path of each pair to its path in the domain.
  package func run(_ pairs: [Pair]) async throws {
    var deferredSteps = DeferredSteps()
    if pairs.count > 1 { deferredSteps.written = [] }
    try await withThrowingTaskGroup(of: Void.self) { group in
      var jobs = TaskLimiter(limit: Self.filesAtOnce)
      for pair in pairs { try await self.copyTree(pair, isTop: true, &deferredSteps, &jobs, &group) }
      try await group.waitForAll()
    }
    for (item, first) in deferredSteps.pendingHardLinks { try await self.link(item, to: first) }
    for item in deferredSteps.hardLinkTargets.values where item.isLinkedReadOnly {
      try await self.setAttributes(item)
    }
    for directory in deferredSteps.directories.reversed() {
      try await self.setAttributes(directory.item, of: directory.info)
    }
  }

  /// - Parameter info: the current details of the file or directory, if known.
  private func setAttributes(_ item: Item, of info: FileInfo? = nil) async throws {
    let (path, mode, follows) = (item.remote.text, item.description.mode, item.pair.isDestinationExplicit)
    do {
      _ = try await withErrorPath(path) {
        var changes = CopiedAttributes(item.description).changes
        if mode != mode.withoutGroupOnlyPermissions {
          let present = if let info { info } else { try await self.client.stat(path, followsLink: follows) }
          changes.group = present.changes(toMode: mode).group
        }
        return try await self.client.setAttributes(path, changes, followsLink: follows)
      }
    } catch {
      try self.results.reportError(error)
    }
  }

  private func copyTree(
    _ pair: Pair, isTop: Bool, _ deferredSteps: inout DeferredSteps, _ jobs: inout TaskLimiter,
    _ group: inout ThrowingTaskGroup<Void, any Error>
  ) async throws {
    let (local, remote) = (pair.local, pair.remote)
    do {
      // Follow a link that the user named, except in recursive copies.
      let follows = isTop && !self.isRecursive
      let keepsAttributes = self.keepsAttributes
      let (description, hasMore) = try await LocalFile.onThread {
        let description = try LocalFile.describe(local, followsLink: follows)
        return (description, keepsAttributes && LocalFile.hasExtendedAttributes(local))
      }
      let item = Item(pair: pair, description: description)
      if description.kind != .directory, deferredSteps.written?.insert(remote).inserted == false {
        throw CommandFailure(
          "\(local): this was not copied, as it would overwrite \(remote), which was just written; copy it elsewhere"
        )
      }
      switch description.kind {
      case .file:
        if self.isRecursive, description.linkCount > 1 {
          if let first = deferredSteps.hardLinkTargets[description.identity] {
            deferredSteps.pendingHardLinks.append((item, first.remote))
            return
          }
          deferredSteps.hardLinkTargets[description.identity] = item
        }
        try await jobs.add(to: &group) { try await self.copyFile(item) }
      case .other where isTop:
        try await jobs.add(to: &group) { try await self.copyFile(item) }
      case .symbolicLink:
        let target = try await LocalFile.onThread { try LocalFile.readSymbolicLink(local) }
        let info = try await withErrorPath(remote.text, isNew: true) {
          try await self.makeSymbolicLink(item, to: target)
        }
        self.results.add(local: local, remote: remote.text, info)
      case .directory:
        guard self.isRecursive else { throw CommandFailure("\(local): this is a directory; use -r to copy it") }
        let (info, isNew) = try await withErrorPath(remote.text, isNew: true) { try await self.makeDirectory(item) }
        deferredSteps.directories.append((item, info))
        for name in try await LocalFile.onThread({ try LocalFile.list(local) }) {
          let inside = Pair(
            local: LocalPath.join(local, name), remote: remote.appending(name), isDestinationExplicit: false,
            directory: isNew ? info : nil)
          try await self.copyTree(inside, isTop: false, &deferredSteps, &jobs, &group)
        }
      case .other:
        return self.results.recordUncopied(.special(description.specialTypeName), of: local)
      }
      if keepsAttributes, description.owner != LocalFile.userID { self.results.recordUncopied(.owner, of: local) }
      if hasMore { self.results.recordUncopied(.extendedAttributes, of: local) }
    } catch {
      try self.results.reportError(error)
    }
  }

  /// Makes a directory into which files can be copied, and which is no more accessible than the local one.
  private func makeDirectory(_ item: Item) async throws -> (info: FileInfo, isNew: Bool) {
    let path = item.remote.text
    let mode = FileMode(rawValue: item.description.mode.rawValue & 0o777 | 0o700)
    do {
      let info = try await self.client.makeDirectory(path, mode: mode.withoutGroupOnlyPermissions)
      // New files in the directory get its group, so set it first.
      guard let group = info.changes(toMode: mode).group else { return (info, true) }
      return (try await self.client.setAttributes(path, AttributeChanges(group: group)), true)
    } catch let error as BlocktreeError where error.reason == .alreadyExists {
      let present = try await self.client.stat(path, followsLink: item.pair.isDestinationExplicit)
      guard present.type == .directory else {
        throw CommandFailure(
          "\(path): a file with this name exists, which is not a directory; remove it, or choose another name")
      }
      // The directory may be read-only after an earlier copy, so let its owner write. Ignore a refusal: other callers
      // may be permitted to write already.
      let open = FileMode(rawValue: present.mode.rawValue & (mode.rawValue | 0o7000) | 0o700)
      guard open != present.mode else { return (present, false) }
      let changed = try? await self.client.setAttributes(
        path, AttributeChanges(mode: open), followsLink: item.pair.isDestinationExplicit)
      return (changed ?? present, false)
    }
  }

  // MARK: Links

  private func makeSymbolicLink(_ item: Item, to target: String) async throws -> FileInfo {
    let info = try await self.makeOrReplaceLink(item.remote) { try await self.client.makeSymbolicLink($0, to: target) }
    guard self.keepsAttributes else { return info }
    let changes = CopiedAttributes(item.description).symbolicLinkChanges
    return try await self.client.setAttributes(item.remote.text, changes, followsLink: false)
  }

  /// Adds another name of a copied file.
  private func link(_ item: Item, to first: RemotePath) async throws {
    do {
      // If the first name was not copied, an older file may still have it.
      guard self.copiedNames.contains(first) else {
        throw CommandFailure("\(first): this was not copied")
      }
      let info = try await self.makeOrReplaceLink(item.remote) { try await self.client.makeLink($0, to: first.text) }
      self.progress.addFile()
      self.results.add(local: item.local, remote: item.remote.text, info)
    } catch is CancellationError {
      throw CancellationError()
    } catch {
      // This fails if the names are in different clusters, the file has too many names, or its copy has failed.
      self.results.recordUncopied(.hardLink, of: item.local)
      try await self.copyFile(item)
      if item.isLinkedReadOnly { try await self.setAttributes(item) }
    }
  }

  /// Makes a file under a name, replacing an existing one.
  private func makeOrReplaceLink(
    _ path: RemotePath, _ make: (String) async throws -> FileInfo
  ) async throws -> FileInfo {
    do {
      return try await make(path.text)
    } catch let error as BlocktreeError where error.reason == .alreadyExists {
      return try await self.client.makeAndRename(path) { try await make($0.text) }
    }
  }

  // MARK: Files

  private func copyFile(_ item: Item) async throws {
    let (local, remote) = (item.local, item.remote)
    do {
      let (info, hasChanged) = try await withErrorPath(remote.text, isNew: true) {
        if let copied = try await self.copySmall(item) { return copied }
        try await self.requireSizeWithinLimits(item)
        let options = CopyOptions(keepsAttributes: self.keepsAttributes, progress: self.progress.makeFileCallback())
        var copied = try await self.client.uploadFile(
          fromFile: local, to: remote.text, options: options, takesName: self.replacesByName(item),
          in: item.pair.directory)
        if item.isLinkedReadOnly, self.isRecursive {
          copied.info = try await self.client.setAttributes(remote.text, AttributeChanges(mode: self.mode(of: item)))
        }
        return copied
      }
      self.progress.addFile()
      self.results.add(local: local, remote: remote.text, info)
      if item.description.linkCount > 1 { self.copiedNames.insert(remote) }
      if hasChanged {
        throw CommandFailure("\(local): the file changed while it was being read; copy it again")
      }
    } catch {
      try self.results.reportError(error)
    }
  }

  /// Refuses a file that is larger than a whole limit on space. This saves the transfer, and a cluster of an
  /// earlier release would delete the trash for the first parts, and then refuse the rest.
  private func requireSizeWithinLimits(_ item: Item) async throws {
    let size = item.description.size
    guard item.description.kind == .file, !item.description.isSparse, size > Self.singleCommitByteCountMax,
      let directory = item.remote.parent?.text,
      let limits = try? await self.client.statFilesystem(directory).limits.filter({ $0.byteCountMax < size }),
      !limits.isEmpty,
      // Limits above a directory with its own cluster do not count the files in it.
      try await self.client.stat(directory).servedByGeneration == nil
    else { return }
    let present = try? await self.client.stat(item.remote.text, followsLink: false)
    guard present?.type != .symbolicLink else { return }
    for limit in limits where !limit.isCounting {
      let scope: String
      switch limit.scope {
      case .directory(let path): scope = path
      // A replaced file keeps its owner, who may have another limit.
      case .owner where present != nil: continue
      case .owner(let path): scope = "files of \(path)"
      }
      throw CommandFailure(
        "\(item.remote): the file has \(Format.size(size))B, more than the whole limit of "
          + "\(Format.size(limit.byteCountMax))B for \(scope); store it elsewhere, or ask for a higher limit")
    }
  }

  private func replacesByName(_ item: Item) -> Bool {
    self.isRecursive && !item.pair.isDestinationExplicit && !self.isReplacementUnsupported.isSet
  }

  /// The mode with which the file is written.
  private func mode(of item: Item) -> FileMode {
    let mode = item.description.mode.rawValue
    if !self.keepsAttributes { return FileMode(rawValue: mode & 0o777) }
    return FileMode(rawValue: item.isLinkedReadOnly && self.isRecursive ? mode | 0o200 : mode)
  }

  /// Copies a small file in one request. Nil if the file is larger or sparse.
  private func copySmall(_ item: Item) async throws -> (info: FileInfo, hasChanged: Bool)? {
    let (local, description) = (item.local, item.description)
    guard description.kind == .file, !description.isSparse, description.size <= Self.singleRequestByteCountMax else {
      return nil
    }
    let follows = !self.isRecursive
    let read = try await LocalFile.onThread {
      try LocalFile.readWholeIfSmall(local, limit: Self.singleRequestByteCountMax, followsLink: follows).map { bytes in
        (bytes, description.hasChanged(until: try LocalFile.describe(local, followsLink: follows)))
      }
    }
    guard let (bytes, hasChanged) = read else { return nil }
    defer { self.progress.add(UInt64(bytes.count)) }
    let path = item.remote.text
    let modified = self.keepsAttributes ? CopiedAttributes(description).modified : nil
    let mode = try await UploadedMode(
      self.mode(of: item), isKept: self.keepsAttributes, at: path, followsLink: !self.replacesByName(item),
      in: item.pair.directory, self.client)
    let info: FileInfo
    do { info = try await self.write(bytes, item, mode: mode.initialMode, modified: modified) } catch {
      await mode.restoreFormerPermissions(at: path, self.client)
      throw error
    }
    return (try await mode.complete(info, at: path, modified: modified, self.client), hasChanged)
  }

  private func write(
    _ bytes: [UInt8], _ item: Item, mode: FileMode, modified: Timestamp?
  ) async throws -> FileInfo {
    if self.replacesByName(item) {
      do {
        return try await self.client.writeReplacingEntry(bytes, to: item.remote.text, mode: mode, modified: modified)
      } catch let error as BlocktreeError where CopyWriteMode.isUnsupported(error) {
        self.isReplacementUnsupported.set()
      }
    }
    return try await self.client.writeBytes(bytes, to: item.remote.text, mode: mode, modified: modified)
  }
}

/// The paths to which files were copied that have further names.
private final class CopiedNames: Sendable {
  private let paths = Mutex<Set<RemotePath>>([])

  func insert(_ path: RemotePath) { self.paths.withLock { _ = $0.insert(path) } }
  func contains(_ path: RemotePath) -> Bool { self.paths.withLock { $0.contains(path) } }
}

/// Limits the tasks of a group: a new one begins only after another has ended.
struct TaskLimiter {
  let limit: Int
  private var runningCount = 0

  init(limit: Int) {
    self.limit = limit
  }

  mutating func add(
    to group: inout ThrowingTaskGroup<Void, any Error>, _ body: @escaping @Sendable () async throws -> Void
  ) async throws {
    if self.runningCount >= self.limit {
      try await group.next()
      self.runningCount -= 1
    }
    self.runningCount += 1
    group.addTask { try await body() }
  }
}
