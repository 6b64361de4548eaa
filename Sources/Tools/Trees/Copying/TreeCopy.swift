// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Synchronization
internal import Trust

/// Copies files and trees within the domain.
///
/// The copies belong to the caller, and are never more open than the originals; see `EntryCopier`, `CopiedShares`
/// and `ShareBoundary`. If a file fails, the copy reports it and continues. ``PlannedCopy`` can refuse it as a whole.
package struct TreeCopy: DomainCopy, Sendable {
  package enum Event: Sendable {
    case transferred(byteCount: UInt64)
    /// A file, symbolic link or new directory is complete.
    case copied(RemotePath, FileInfo)
    case failed(any Error)
  }

  /// Whether directories are copied, and symbolic links as links. Otherwise links are followed at both ends.
  package var isRecursive: Bool = true
  /// Whether to keep the time, and the mode's bits beyond the nine permissions.
  package var preserves: Bool = true
  package var replacesFiles: Bool = false
  /// Whether a directory's entries are added to an existing directory, which keeps its attributes.
  package var mergesDirectories: Bool = false

  var copier: EntryCopier
  private let report: @Sendable (Event) -> Void
  private let outages: OutageWatch = OutageWatch()
  private var client: Client { self.copier.client }

  package init(_ client: Client, report: @escaping @Sendable (Event) -> Void) {
    self.copier = EntryCopier(client: client, isMove: false) { report(.transferred(byteCount: $0)) }
    self.report = report
  }

  struct Item: CopyItem {
    var source: RemotePath
    var destination: RemotePath
    var isDirectory: Bool
    /// Nil if the listing does not tell.
    var size: UInt64?
    var shares: CopiedShares
    var boundary: ShareBoundary = ShareBoundary()
    /// Whether the destination is known not to exist, for example in a new directory.
    var isNew: Bool = false
    /// Whether the original is protected by its directory, and the copy's directory is more open.
    var becomesPrivate: Bool = false
    /// The top directories of the original and the copy. If the walk meets one again, the trees overlap.
    var tops: [BlocktreeClient.FileID] = []
  }

  /// Copies each source to its destination. A value can run only once. Throws only cancellation.
  package func run(_ pairs: [(source: RemotePath, destination: RemotePath)]) async throws {
    let hasEnded: Bool = try await self.outages.run {
      try await self.copy(pairs)
    } isReachable: {
      async let reachesSource: Bool = OutageWatch.canReach(anyOf: pairs.map(\.source), self.client)
      return await OutageWatch.canReach(anyOf: pairs.map(\.destination), self.client) ? reachesSource : false
    }
    if !hasEnded { try self.fail(CommandFailure("the copy is incomplete, as the cluster does not answer")) }
  }

  private func copy(_ pairs: [(source: RemotePath, destination: RemotePath)]) async throws {
    var destinations: Set<RemotePath> = []
    var tops: [Item] = []
    for item in try await self.performTogether(pairs, { try await $0.top($1.source, to: $1.destination) }) {
      if destinations.insert(item.destination).inserted {
        tops.append(item)
      } else {
        try self.fail(
          CommandFailure(
            "\(item.source): this was not copied, as it would overwrite \(item.destination), which was just written"))
      }
    }
    do { try await self.requireSpace(for: tops) } catch { return try self.fail(error) }
    try await self.copyTrees(tops)
  }

  /// The node itself refuses a single file that cannot fit.
  private func requireSpace(for tops: [Item]) async throws {
    guard let first = tops.first?.destination, tops.count > 1 || tops.contains(where: \.isDirectory) else { return }
    let conflicts: PlannedCopy.Conflicts =
      !self.mergesDirectories ? .avoid : self.replacesFiles ? .replace : .replaceOrSkip
    try await PlannedCopy(at: [tops.count == 1 ? first : nil, first.parent], self.client)?.requireSpace(
      for: tops.map { ($0.source, $0.destination) }, conflicts: conflicts)
  }

  func fail(_ error: any Error) throws {
    try Task.checkCancellation()
    self.report(.failed(error))
    self.outages.notice(error)
  }

  // MARK: Single entries

  private func top(_ source: RemotePath, to destination: RemotePath) async throws -> Item {
    let original: RemotePath = self.isRecursive && !source.endsWithSlash ? source : try await self.followed(source)
    let info: FileInfo = try await self.stat(original)
    if info.type == .directory {
      guard self.isRecursive else {
        throw CommandFailure(about: source, "this is a directory", remedy: "use -r to copy it")
      }
      let above: [FileInfo] = await self.client.ancestors(of: destination)
      if original.isSameOrAncestor(of: destination) || above.contains(where: { $0.id == info.id }) {
        throw Self.intoItselfError(source)
      }
    }
    let target: RemotePath = self.isRecursive ? destination : try await self.followed(destination)
    return Item(
      source: original, destination: target, isDirectory: info.type == .directory, size: info.size,
      shares: try await CopiedShares(self.client, isMove: false, to: target))
  }

  /// The file to which a symbolic link leads; any other path itself.
  private func followed(_ path: RemotePath) async throws -> RemotePath {
    guard try await self.copier.existingFile(path)?.type == .symbolicLink else { return path }
    let info: FileInfo = try await withErrorPath(path.text) { try await self.client.stat(path.text) }
    guard let last = await self.client.files(along: path).last, last.info?.id == info.id else {
      throw CommandFailure(about: path, "this symbolic link cannot be followed; name its target")
    }
    return last.path
  }

  private func stat(_ path: RemotePath) async throws -> FileInfo {
    try await withErrorPath(path.text) { try await self.client.stat(path.text, followsLink: false) }
  }

  /// The original as it is now, with the attributes that its copy gets.
  private func describe(_ item: Item) async throws -> FileInfo {
    var info: FileInfo = item.shares.restricted(try await self.stat(item.source))
    guard (info.type == .directory) == item.isDirectory else { throw self.copier.changedError(item.source) }
    if item.becomesPrivate { (info.mode, info.access) = (FileMode(rawValue: info.mode.rawValue & 0o700), []) }
    if !self.preserves { (info.mode, info.modified) = (FileMode(rawValue: info.mode.rawValue & 0o777), .now) }
    return info
  }

  func openDirectory(_ item: Item) async throws -> OpenedDirectory {
    let info: FileInfo = try await self.describe(item)
    if item.tops.contains(info.id) { throw Self.intoItselfError(item.source) }
    let entries: [DirectoryEntry] = try await withErrorPath(item.source.text) {
      if info.isStale { throw BlocktreeError.staleListing }
      return try await self.client.entriesToCopy(in: item.source.text)
    }
    var inside: Item = item
    var isOpened: Bool = false
    let copy: FileInfo
    let mayMerge: Bool = self.mergesDirectories && !item.isNew
    let existing: FileInfo? = mayMerge ? try await self.copier.existingFile(item.destination) : nil
    let present: FileInfo? = existing?.type == .directory ? existing : nil
    inside.boundary = try await item.boundary.entering(
      info, at: item.source, copiedTo: item.destination, present: present, self.client)
    if let present {
      if present.id == info.id || item.tops.contains(present.id) { throw Self.intoItselfError(item.source) }
      copy = present
      inside.shares = item.shares.entering(existing: present)
      inside.becomesPrivate = present.opensEntries(of: info)
      if (present.mode.rawValue | info.mode.rawValue) & 0o200 == 0, present.owner == self.client.profile.person,
        !present.id.isRootDirectory
      {
        try await self.setMode(FileMode(rawValue: present.mode.rawValue | 0o200), of: item.destination)
        isOpened = true
      }
    } else {
      copy = try await withErrorPath(item.destination.text, isNew: true) {
        try await self.client.makeDirectory(item.destination.text, mode: 0o700)
      }
      (inside.isNew, inside.becomesPrivate) = (true, false)
    }
    if item.tops.isEmpty { inside.tops = [info.id, copy.id] }
    let items: [Item] = entries.map { entry in
      var next: Item = inside
      (next.source, next.destination) = (item.source.appending(entry.name), item.destination.appending(entry.name))
      (next.isDirectory, next.size) = (entry.type == .directory, entry.info?.size)
      return next
    }
    guard present == nil || isOpened else { return (nil, items) }
    let unfinished: UnfinishedDirectory = UnfinishedDirectory(
      source: item.source, destination: item.destination, original: info, copy: copy, isNew: present == nil)
    return (unfinished, items)
  }

  func complete(_ directory: UnfinishedDirectory) async throws {
    // An existing directory was read-only like its original, and is writable only during the copy.
    guard directory.isNew else { return try await self.setMode(directory.copy.mode, of: directory.destination) }
    let info: FileInfo = try await self.copier.completeDirectory(
      directory.copy, at: directory.destination, like: directory.source, directory.original)
    self.report(.copied(directory.destination, info))
  }

  private func setMode(_ mode: FileMode, of path: RemotePath) async throws {
    _ = try await withErrorPath(path.text) {
      try await self.client.setAttributes(path.text, AttributeChanges(mode: mode), followsLink: false)
    }
  }

  func attemptFile(_ item: Item, _ retries: SpaceRetries) async throws {
    let counted: Atomic<UInt64> = Atomic(0)
    let attempt: @Sendable (inout Item) async throws -> Void = { item in
      var copy: TreeCopy = self
      let position: Atomic<UInt64> = Atomic(0)
      // A retry counts only the bytes that the first attempt has not reached.
      copy.copier.countBytes = { byteCount in
        let reached: UInt64 = position.wrappingAdd(byteCount, ordering: .relaxed).newValue
        let (before, after): (UInt64, UInt64) = counted.max(reached, ordering: .relaxed)
        self.copier.countBytes(after - before)
      }
      try await copy.copyFile(&item)
    }
    var first: Item = item
    do { try await attempt(&first) } catch {
      try retries.handle(error, byteCount: item.size ?? 0) { [first] in
        var second: Item = first
        try await attempt(&second)
      }
    }
  }

  private func copyFile(_ item: inout Item) async throws {
    let (source, destination): (RemotePath, RemotePath) = (item.source, item.destination)
    let info: FileInfo = try await self.describe(item)
    func make(_ path: RemotePath) async throws -> FileInfo {
      switch info.type {
      case .file: try await self.copier.copyFile(source, info, to: path)
      case .symbolicLink: try await self.copier.copySymbolicLink(source, info, to: path)
      default: throw CommandFailure(about: source, "files of the type \(info.type) cannot be copied")
      }
    }
    guard self.replacesFiles, !item.isNew, let present = try await self.copier.existingFile(destination)
    else {
      // A retry must not inherit the attributes of an unfinished copy.
      item.isNew = true
      return self.report(.copied(destination, try await make(destination)))
    }

    let linked: FileInfo? = info.type == .symbolicLink ? try? await self.client.stat(source.text) : nil
    guard present.id != info.id, present.id != linked?.id else {
      throw CommandFailure("\(source) and \(destination) are the same file")
    }
    if present.type == .credential { throw BlocktreeError.destinationIsCredential(destination.text) }
    guard present.type == .file || present.type == .symbolicLink else {
      let error: BlocktreeError = BlocktreeError(
        code: .failedPrecondition, reason: present.type == .directory ? .isDirectory : .wrongType,
        message: "This is not a file.")
      throw PathFailure(path: destination.text, error: error)
    }
    // Replacing a link would put it into the trash, although nothing is lost.
    if info.type == .symbolicLink, present.type == .symbolicLink, present.modified == info.modified,
      let target = try? await self.client.readSymbolicLink(source.text),
      (try? await self.client.readSymbolicLink(destination.text))?.utf8.elementsEqual(target.utf8) == true
    {
      return self.report(.copied(destination, present))
    }
    // The permissions of the existing file cannot reveal content that every caller may read.
    let overwrites: Bool =
      !self.isRecursive && info.type == .file && info.holeByteCount == 0 && info.initialCopyMode.rawValue & 0o004 != 0
    let copy: FileInfo =
      overwrites
      ? try await self.copier.overwrite(destination, with: source, info)
      : try await self.copier.replace(destination, inheriting: .all, by: make)
    self.report(.copied(destination, copy))
  }

  private static func intoItselfError(_ source: RemotePath) -> CommandFailure {
    CommandFailure(about: source, "a directory cannot be copied into itself")
  }
}

extension FileInfo {
  /// Whether this directory may let callers in whom `other` keeps out. Modes do not count in a shared folder.
  package func opensEntries(of other: FileInfo) -> Bool {
    if self.sharePermission != nil || other.initialCopyMode.rawValue & 0o005 == 0o005 { return false }
    if self.mode.rawValue & 0o055 == 0, self.access.isEmpty { return false }
    return self.mode.rawValue & ~other.mode.rawValue & 0o055 != 0 || self.access != other.access
      || !self.group.utf8.elementsEqual(other.group.utf8)
  }
}
