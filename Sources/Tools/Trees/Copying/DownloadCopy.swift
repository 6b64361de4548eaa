// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Synchronization

/// Copies file trees from the domain, or from a backup of it, to this machine. One task walks the tree, and several
/// others fetch files.
package struct DownloadCopy: Sendable {
  let source: any DownloadSource
  let results: CopyResults
  let progress: any CopyProgress
  let isRecursive: Bool
  /// Whether to copy the target if the user names a symbolic link. Otherwise, the link itself is copied.
  let followsNamedLinks: Bool
  let keepsAttributes: Bool
  /// Whether to replace existing files of this machine. Otherwise, each is reported as an error.
  let replacesFiles: Bool
  let selection: CopySelection
  /// Whether a local file is a file of the domain, in a mounted folder.
  package var isSameFile: @Sendable (LocalFile.Identity, FileID) -> Bool = { _, _ in false }
  /// The files written by this copy. Another file with the same local name must not overwrite them.
  let written = OverwriteProtectedFiles()
  /// Nil unless files of the same size and time are skipped.
  private let unchanged: UnchangedLocalFiles?

  package init(
    source: any DownloadSource, results: CopyResults, progress: any CopyProgress, isRecursive: Bool,
    followsNamedLinks: Bool, keepsAttributes: Bool, replacesFiles: Bool = true,
    selection: CopySelection = CopySelection()
  ) {
    (self.source, self.results, self.progress, self.isRecursive) = (source, results, progress, isRecursive)
    (self.followsNamedLinks, self.keepsAttributes) = (followsNamedLinks, keepsAttributes)
    (self.replacesFiles, self.selection) = (replacesFiles, selection)
    self.unchanged = selection.isUpdate ? UnchangedLocalFiles(written: self.written) : nil
  }

  /// A file or symbolic link.
  private struct File: Sendable {
    let remote: RemotePath
    let local: String
    let info: FileInfo
    var arrival: LocalWriteOptions
    /// Whether to copy the file even if its size and time match.
    var needsCopy: Bool = false
  }

  /// A file or directory to copy, and its destination.
  private struct Item {
    let remote: RemotePath
    let local: String
    /// Nil if the details were not requested yet.
    var info: Result<FileInfo, any Error>?
    /// Whether the user named the file itself, not a directory above it.
    var isNamed: Bool
    /// Whether another item is a name of the same file, both in the source and on this machine.
    var isLinked: Bool = false
    /// The result of listing a named directory beside describing it; nil if that was not tried.
    var listing: Result<[DirectoryEntry], any Error>?
    /// The destinations of the directories above.
    var enclosingCopies: [LocalFile.Identity] = []
    /// Whether the user named a directory's contents, as in `DIR/.`.
    var isContents: Bool = false
    /// The number of names below the path that the user named.
    var depth: Int = 0
    /// The destination, if the copy compares times.
    var compared: ComparedLocalFile?
  }

  private struct Directory {
    let path: String
    let info: FileInfo
    /// Whether this command has created it.
    let isNew: Bool
    /// Whether it was read-only like its original, and is writable during the copy.
    let isOpened: Bool
  }

  /// The directories that get their times at the end, even after an outage. New ones also get their permissions then.
  private final class Directories: Sendable {
    let all: Mutex<[Directory]> = Mutex([])
  }

  /// The steps to perform after all files have arrived, and the data for them.
  private struct DeferredSteps {
    let directories: Directories
    /// The names of each file that has several.
    var linkedNames: [FileID: [File]] = [:]
    var listings: ListingsAhead = ListingsAhead()
    /// The names to which the others are linked.
    var hardLinkTargets: [FileID: File] = [:]
    /// Hashes of the local names of running copies.
    var runningNameHashes: Set<Int> = []
    /// Items that begin after the running copies, for example because one of those has the same name.
    var postponedItems: [Item] = []

    /// Reserves a local name; false if a running copy may have the same name. Names that differ only in case or in the
    /// encoding of accents count as equal, because some disks treat them so. A false match only causes a delay.
    mutating func reserveName(_ local: String) -> Bool {
      self.runningNameHashes.insert(local.lowercased().hashValue).inserted
    }
  }

  /// Chooses a local path for each source, like `cp`: in the destination if that is a directory, and otherwise the
  /// destination itself. The contents of `DIR/.` go to the destination itself.
  ///
  /// - Parameter isDirectory: whether the source is a directory that will be copied.
  package static func pairs(
    _ sources: [RemotePath], to destination: String, isDirectory: (RemotePath) async throws -> Bool
  ) async throws -> [(remote: RemotePath, local: String)] {
    let kind = try? await LocalFile.onThread { try LocalFile.describe(destination, followsLink: true).kind }
    let intoDirectory = kind == .directory
    if !intoDirectory {
      // A slash at the end of the name says that a directory is wanted.
      var mayBeMade = sources.count == 1 && destination.utf8.last != UInt8(ascii: "/")
      if !mayBeMade, sources.count == 1, kind == nil {
        mayBeMade = try await isDirectory(sources[0].directoryOfContents ?? sources[0])
      }
      guard mayBeMade else {
        throw CommandFailure(
          kind == nil
            ? "\(destination): this directory does not exist; create it first"
            : "\(destination): this is not a directory")
      }
    }
    let isLink: Bool = (try? await LocalFile.onThread { try LocalFile.describe(destination).kind }) == .symbolicLink
    return sources.map { source in
      // A final dot leads through a symbolic link, which the copy would otherwise replace.
      guard intoDirectory, let name = source.name, name != "." || isLink else { return (source, destination) }
      return (source, LocalPath.join(destination, name))
    }
  }

  /// Copies the path in the domain of each pair to the local path of the pair.
  package func run(_ pairs: [(remote: RemotePath, local: String)]) async throws {
    let directories: Directories = Directories()
    let tops: [RemotePath] = pairs.map { $0.remote.directoryOfContents ?? $0.remote }
    try await self.results.runUntilOutage(of: tops, self.source.batchClient) {
      var deferredSteps = DeferredSteps(directories: directories)
      var items = try await self.namedItems(pairs)
      while !items.isEmpty {
        try await self.copy(items, &deferredSteps)
        items = deferredSteps.postponedItems
        (deferredSteps.postponedItems, deferredSteps.runningNameHashes) = ([], [])
      }
    }
    let made: [Directory] = directories.all.withLock { $0 }
    let failures = try await LocalFile.onThread {
      made.reversed().compactMap { directory in
        do {
          if directory.isOpened { _ = LocalFile.setWritable(false, directory: directory.path) }
          try LocalFile.setPermissionsAndTimes(
            directory.path, CopiedAttributes(directory.info), keepsPermissions: !directory.isNew)
          return nil as (any Error)?
        } catch {
          return error
        }
      }
    }
    for error in failures { try self.results.reportError(error) }
  }

  /// A named file is overwritten in place, which can happen only once for all its names. So destinations that are hard
  /// links to each other share one copy, or are replaced as in a tree if their originals differ.
  private func namedItems(_ pairs: [(remote: RemotePath, local: String)]) async throws -> [Item] {
    var items: [Item] = pairs.map { remote, local in
      let directory: RemotePath? = remote.directoryOfContents
      return Item(remote: directory ?? remote, local: local, isNamed: true, isContents: directory != nil)
    }
    let linked: [[Int]] = try await LocalFile.onThread {
      var indices: [LocalFile.Identity: [Int]] = [:]
      var paths: Set<String> = []
      for (index, pair) in pairs.enumerated() where paths.insert(pair.local).inserted {
        guard let file = try? LocalFile.describe(pair.local), file.kind == .file, file.linkCount > 1 else { continue }
        indices[file.identity, default: []].append(index)
      }
      return indices.values.filter { $0.count > 1 }
    }
    var infos: [Int: Result<FileInfo, any Error>] = [:]
    for page in Array(linked.joined()).pages {
      let named: [Item] = page.map { items[$0] }
      for (index, info) in zip(page, await named.concurrentResults({ try await self.info(of: $0) })) {
        infos[index] = info
      }
    }
    for indices in linked {
      var originals: Set<FileID> = []
      for index in indices {
        items[index].info = infos[index]
        if let info = try? infos[index]?.get() { originals.insert(info.id) }
      }
      for index in indices {
        (items[index].isNamed, items[index].isLinked) = (originals.count == 1, originals.count == 1)
      }
    }
    return items
  }

  /// Copies all items except those that must wait. Returns when they have arrived.
  private func copy(_ items: [Item], _ deferredSteps: inout DeferredSteps) async throws {
    var links: [(file: File, first: File)] = []
    try await withThrowingTaskGroup(of: EndedBatch?.self) { group in
      var jobs = CopyJobs<File> { try await self.copyBatch($0, sharesStream: $1) }
      for page in items.pages {
        for item in try await self.describeDestinations(self.describe(page)) {
          try await self.copyTree(item, &deferredSteps, &jobs, &group)
        }
      }
      for (id, names) in deferredSteps.linkedNames.sorted(by: { $0.key < $1.key }) {
        if let first = deferredSteps.hardLinkTargets[id] {
          links += names.map { ($0, first) }
          continue
        }
        let plan: HardLinkPlan = try await self.plan(names)
        var first: File = names[plan.target]
        first.needsCopy = plan.copiesTarget
        deferredSteps.hardLinkTargets[id] = first
        links += names.indices.filter { $0 != plan.target }.map { (names[$0], first) }
        try await self.start(first, &jobs, &group)
      }
      try await jobs.waitForAll(in: &group)
    }
    for (file, first) in links { try await self.link(file, to: first) }
    deferredSteps.linkedNames = [:]
  }

  private func plan(_ names: [File]) async throws -> HardLinkPlan {
    try await LocalFile.onThread {
      let states: [HardLinkPlan.Name<LocalFile.Identity>] = names.map { name in
        guard let unchanged = self.unchanged, Self.exists(name) else { return .missing }
        return unchanged.match(name.local, with: name.info, isNamed: name.arrival.isDestinationExplicit)
          .map { .matching($0.file.identity) } ?? .different
      }
      return HardLinkPlan(states) { LocalFile.canLink(beside: names[$1].local, to: names[$0].local) }
    }
  }

  private static func exists(_ file: File) -> Bool { (try? LocalFile.describe(file.local)) != nil }

  /// Requests the details of items together. A single tree is listed meanwhile.
  private func describe(_ items: [Item]) async -> [Item] {
    guard let client = self.source.batchClient else { return items }
    let trees: [Item] = self.isRecursive && items.count == 1 && items[0].info == nil ? items : []
    async let listings: [Result<[DirectoryEntry], any Error>] = trees.concurrentResults {
      try await client.entries(of: $0.remote.text)
    }
    var items: [Item] = items
    for (index, info) in await items.concurrentResults({ try await self.info(of: $0) }).enumerated() {
      items[index].info = info
    }
    if !trees.isEmpty, (try? items[0].info?.get())?.type == .directory { items[0].listing = await listings.first }
    return items
  }

  /// Examines the destinations together, because each switch to a thread that may block is slow.
  private func describeDestinations(_ items: [Item]) async throws -> [Item] {
    guard self.selection.isUpdate else { return items }
    return try await LocalFile.onThread {
      items.map { item in
        var described: Item = item
        let follows: Bool = item.isNamed && (try? item.info?.get())?.type != .symbolicLink
        described.compared = ComparedLocalFile(item.local, followsLink: follows)
        return described
      }
    }
  }

  /// Whether the user's options leave an item in the copy.
  private func isSelected(_ item: Item, _ info: FileInfo) throws -> Bool {
    let isDirectory: Bool = info.type == .directory
    if item.isContents, !isDirectory { throw CommandFailure("\(item.remote): this is not a directory") }
    if !item.isContents, self.isExcluded(item.remote, depth: item.depth, isDirectory: isDirectory) {
      if item.depth == 0 { self.results.note("\(item.remote): skipped, because --exclude matches it") }
      return false
    }
    if !isDirectory { self.selection.exclusions.noteIncludedFile() }
    let present: LocalFile.Description? = item.compared?.description
    let replaces: Bool = !isDirectory && [.file, .symbolicLink].contains(present?.kind)
    let isPermitted: Bool = self.selection.permitsCopy(
      modified: info.modified, to: item.local, over: replaces ? present?.modified : nil, self.results)
    if !isPermitted { self.recordSkipped(info) }
    return isPermitted
  }

  private func recordSkipped(_ info: FileInfo) {
    self.progress.skip(fileCount: 1, byteCount: info.type == .symbolicLink ? 0 : info.size)
  }

  private func skipOrReport(_ file: File, _ error: any Error) throws {
    guard self.selection.skips(file.local, after: error, self.results) else {
      return try self.results.reportError(error)
    }
    // The transfer has counted the bytes.
    self.progress.skip(fileCount: 1, byteCount: 0)
  }

  private func isExcluded(_ path: RemotePath, depth: Int, isDirectory: Bool) -> Bool {
    !self.selection.exclusions.isEmpty
      && self.selection.exclusions.contains(path.pathInDomain, depth: depth, isDirectory: isDirectory)
  }

  private func info(of item: Item) async throws -> FileInfo {
    if let known = item.info { return try known.get() }
    return try await withErrorPath(item.remote.text) {
      try await self.source.stat(
        item.remote.text, followsLink: item.isContents || item.isNamed && self.followsNamedLinks)
    }
  }

  private func copyTree(
    _ item: Item, _ deferredSteps: inout DeferredSteps, _ jobs: inout CopyJobs<File>,
    _ group: inout CopyJobs<File>.Group
  ) async throws {
    guard deferredSteps.reserveName(item.local) else { return deferredSteps.postponedItems.append(item) }
    do {
      try await self.copy(item, self.info(of: item), &deferredSteps, &jobs, &group)
    } catch {
      try self.results.reportError(error)
    }
  }

  /// Throws if the copy would replace a file or a symbolic link. Devices and pipes have no content to lose. Blocks.
  private static func requireNoFile(at local: String, isNamed: Bool) throws {
    let kind = try? LocalFile.describe(local, followsLink: isNamed).kind
    guard kind == .file || kind == .symbolicLink else { return }
    throw CommandFailure("\(local): the file exists, and was not replaced; choose another name, or use --replace")
  }

  private func copy(
    _ item: Item, _ info: FileInfo, _ deferredSteps: inout DeferredSteps, _ jobs: inout CopyJobs<File>,
    _ group: inout CopyJobs<File>.Group
  ) async throws {
    let (remote, local) = (item.remote, item.local)
    guard try self.isSelected(item, info) else { return }
    // A batch checks its files itself, without a switch of threads for each.
    let isBatched: Bool =
      info.type == .file && info.size <= CopyLimits.smallFileByteCountMax && info.linkCount == 1 && !item.isLinked
    if !self.replacesFiles, info.type != .directory, !isBatched || self.selection.isDryRun {
      try await LocalFile.onThread { [isNamed = item.isNamed] in try Self.requireNoFile(at: local, isNamed: isNamed) }
    }
    var arrival = LocalWriteOptions(isNamed: item.isNamed, keepsAttributes: self.keepsAttributes, written: self.written)
    if self.selection.isUpdate { arrival.compared = item.compared }
    let file: File = File(remote: remote, local: local, info: info, arrival: arrival)
    switch info.type {
    case .directory:
      guard self.isRecursive else { throw Self.isDirectory(remote) }
      let listing: Result<[DirectoryEntry], any Error>? = item.listing ?? deferredSteps.listings.take(remote)
      if item.enclosingCopies.contains(where: { self.isSameFile($0, info.id) }) {
        throw CommandFailure("\(remote): this is the destination in a mounted folder; it was not copied into itself")
      }
      var enclosingCopies: [LocalFile.Identity] = item.enclosingCopies
      if !self.selection.isDryRun {
        enclosingCopies.append(try await self.openDirectory(local, like: info, deferredSteps.directories))
      }
      let entries: [DirectoryEntry] = try await withErrorPath(remote.text) {
        if let listing { try listing.get() } else { try await self.source.entries(of: remote.text) }
      }
      let wanted: [DirectoryEntry] = entries.filter {
        !self.isExcluded(remote.appending($0.name), depth: item.depth + 1, isDirectory: $0.type == .directory)
      }
      for page in wanted.pages {
        let items: [Item] = page.map {
          Item(
            remote: remote.appending($0.name), local: LocalPath.join(local, $0.name),
            info: $0.info.map { .success($0) }, isNamed: false, enclosingCopies: enclosingCopies, depth: item.depth + 1)
        }
        if let client = self.source.batchClient {
          await deferredSteps.listings.list(below: page, of: remote, client, self.results.outages)
        }
        for inside in try await self.describeDestinations(items) {
          try await self.copyTree(inside, &deferredSteps, &jobs, &group)
        }
      }
      if info.isStale { throw PathFailure(path: remote.text, error: BlocktreeError.staleListing) }
    case .symbolicLink:
      try await jobs.add(to: &group) {
        do { try await self.copySymbolicLink(file) } catch { try self.skipOrReport(file, error) }
      }
    default:
      if self.selection.isDryRun { return try await self.plan(file) }
      guard item.isLinked || self.isRecursive && info.linkCount > 1 else {
        return try await self.start(file, &jobs, &group)
      }
      deferredSteps.linkedNames[info.id, default: []].append(file)
    }
  }

  /// Makes a local directory, or makes an existing one writable.
  private func openDirectory(
    _ local: String, like info: FileInfo, _ directories: Directories
  ) async throws -> LocalFile.Identity {
    // The user may have closed an existing directory, so it keeps its permissions.
    let (isNew, identity): (Bool, LocalFile.Identity) = try await LocalFile.onThread {
      (try self.written.makeDirectory(local, mode: info.mode), try LocalFile.describe(local).identity)
    }
    let isOpened: Bool =
      if isNew || info.mode.rawValue & 0o200 != 0 { false } else {
        try await LocalFile.onThread { LocalFile.setWritable(true, directory: local) }
      }
    directories.all.withLock { $0.append(Directory(path: local, info: info, isNew: isNew, isOpened: isOpened)) }
    return identity
  }

  /// Records a file if a copy would write it.
  private func plan(_ file: File) async throws {
    let isUnchanged: Bool = try await LocalFile.onThread {
      self.unchanged?.match(file.local, with: file.info, isNamed: file.arrival.isDestinationExplicit) != nil
    }
    if !isUnchanged { self.results.addPlanned(local: file.local, remote: file.remote.text) }
  }

  private func start(_ file: File, _ jobs: inout CopyJobs<File>, _ group: inout CopyJobs<File>.Group) async throws {
    if file.info.size <= CopyLimits.smallFileByteCountMax {
      return try await jobs.add(file, byteCount: file.info.size, to: &group)
    }
    try await jobs.add(to: &group) {
      do { try await self.copyIfChanged(file) } catch { try self.skipOrReport(file, error) }
    }
  }

  private func copyIfChanged(_ file: File) async throws {
    if try await !self.changed(among: [file]).isEmpty { try await self.copyFile(file.remote, file.local, file.arrival) }
  }

  private static func isDirectory(_ path: RemotePath) -> CommandFailure {
    CommandFailure(about: path, "this is a directory; use -r to copy it")
  }

  /// The files that need a copy.
  private func changed(among files: [File]) async throws -> [File] {
    guard let unchanged = self.unchanged else { return files }
    return try await LocalFile.onThread {
      files.filter { file in
        let isKept: Bool =
          !file.needsCopy && unchanged.keepFile(file.local, as: file.info, isNamed: file.arrival.isDestinationExplicit)
        if isKept { self.recordSkipped(file.info) }
        return !isKept
      }
    }
  }

  private func copySymbolicLink(_ link: File) async throws {
    let path: String = link.remote.text
    let target: String = try await withErrorPath(path) {
      MachineLinkTarget.downloaded(try await self.source.readSymbolicLink(path))
    }
    try await LocalFile.onThread {
      if self.unchanged?.keepSymbolicLink(link.local, to: target, as: link.info) == true {
        return self.recordSkipped(link.info)
      }
      if self.selection.isDryRun { return self.results.addPlanned(local: link.local, remote: path) }
      try LocalFile.makeSymbolicLink(
        link.local, to: target, CopiedAttributes(link.info), written: self.written, compared: link.arrival.compared)
      self.progress.addFile()
      self.results.add(local: link.local, remote: path, link.info)
    }
  }

  /// Copies one named file without requesting its details first.
  package func run(file remote: RemotePath, to local: String) async throws {
    do {
      try await self.copyFile(remote, local, LocalWriteOptions(keepsAttributes: self.keepsAttributes))
    } catch let failure as PathFailure where (failure.error as? BlocktreeError)?.reason == .isDirectory {
      try self.results.reportError(Self.isDirectory(remote))
    } catch let failure as PathFailure where (failure.error as? BlocktreeError)?.affectsOneFile == false {
      throw failure
    } catch let error as BlocktreeError where error.reason == .localFile {
      // A local directory of that name is refused before the source is read.
      let isDirectory: Bool = (try? await self.source.stat(remote.text, followsLink: true))?.type == .directory
      try self.results.reportError(isDirectory ? Self.isDirectory(remote) : error)
    } catch {
      try self.results.reportError(error)
    }
  }

  private func copyFile(_ remote: RemotePath, _ local: String, _ arrival: LocalWriteOptions) async throws {
    let copied = try await withErrorPath(remote.text) {
      try await self.source.downloadFile(
        remote.text, toFile: local, arrival, progress: self.progress.makeFileCallback())
    }
    self.progress.addFile()
    self.results.add(local: local, remote: remote.text, copied)
  }

  /// Copies small files with one request each.
  private func copyBatch(_ files: [File], sharesStream: Bool) async throws {
    let files: [File] = try await self.changed(among: files)
    let contents: [Result<FileBytes, any Error>] = await self.source.readSmallFiles(
      files.map { ($0.remote.text, Int($0.info.size)) }, sharesStream: sharesStream)
    let grown: [File] = try await LocalFile.onThread {
      var grown: [File] = []
      for (file, content) in zip(files, contents) {
        do {
          if !self.replacesFiles { try Self.requireNoFile(at: file.local, isNamed: file.arrival.isDestinationExplicit) }
          if try !self.writeIfComplete(content.get(), to: file) { grown.append(file) }
        } catch {
          try self.skipOrReport(file, error)
        }
      }
      return grown
    }
    for file in grown {
      do { try await self.copyFile(file.remote, file.local, file.arrival) } catch {
        try self.skipOrReport(file, error)
      }
    }
  }

  /// Returns false, and writes nothing, if the file has grown since it was listed. Blocks.
  private func writeIfComplete(_ content: FileBytes, to file: File) throws -> Bool {
    guard content.info.size == UInt64(content.bytes.count) else { return false }
    try LocalFile.writeWhole(content.bytes, to: file.local, CopiedAttributes(content.info), file.arrival)
    self.progress.add(content.info.size)
    self.progress.addFile()
    self.results.add(local: file.local, remote: file.remote.text, content.info)
    return true
  }

  /// Makes a hard link. If that fails, for example because the disk does not support links, copies the file again.
  private func link(_ file: File, to first: File) async throws {
    do {
      let isLinked: Bool = try await LocalFile.onThread {
        // The first copy may have failed, and the path may have another file.
        guard self.written.contains(first.local) else { return false }
        if self.unchanged?.keepLink(file.local, to: first.local) == true {
          self.progress.skip(fileCount: 1, byteCount: 0)
          return true
        }
        // A named file is overwritten in place, and keeps its other names.
        if !UnchangedLocalFiles(written: self.written).keepLink(file.local, to: first.local) {
          guard first.needsCopy || !Self.exists(file),
            try LocalFile.makeLinkIfSupported(
              file.local, to: first.local, written: self.written, compared: file.arrival.compared)
          else { return false }
        }
        self.progress.addFile()
        self.results.add(local: file.local, remote: file.remote.text, file.info)
        return true
      }
      if isLinked { return }
      var separate: File = file
      separate.arrival.isDestinationExplicit = false
      try await self.copyIfChanged(separate)
    } catch {
      try self.skipOrReport(file, error)
    }
  }
}
