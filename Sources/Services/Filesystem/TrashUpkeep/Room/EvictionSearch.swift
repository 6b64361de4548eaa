// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Finds the items in the trash that may reduce a shortage. A removed directory is one item, with all of its contents.
struct EvictionSearch: Sendable {
  private let filesystem: Filesystem
  private let shortage: Shortage
  private let writer: TreePath?
  private let deadline: ContinuousClock.Instant
  /// The directories at which the search begins. One can be below another.
  private var roots: Set<FileID> = []
  private var hasTimedOut: Bool = false
  private(set) var ownItems: OldestTrashItems = OldestTrashItems()
  private(set) var otherItems: OldestTrashItems = OldestTrashItems()

  static let depthMax: Int = TreePath.byteCountMax / 2

  private var caller: CallerIdentity { self.writer.map { .principal($0) } ?? .anonymous }

  var hasAllOwnItems: Bool { self.writer == nil || !self.hasTimedOut && self.ownItems.retainsAllAddedItems }

  init(_ filesystem: Filesystem, for shortage: Shortage, writer: TreePath?, timeout: Duration) {
    (self.filesystem, self.shortage, self.writer, self.deadline) = (filesystem, shortage, writer, .now + timeout)
  }

  mutating func run() async throws(FilesystemError) {
    for space in self.shortage.missing.keys {
      if case .quota(.directory(let inode)) = space {
        self.roots.insert(FileID(generation: self.filesystem.sectors.generation, inode: InodeNumber(inode)))
      } else {
        self.roots.insert(self.filesystem.home.fileID)
      }
    }
    // The writer's access matters only for the quota of an owner, and follows from the directories above.
    var access: PathAccess = .unknown
    if self.shortage.missing.keys.contains(where: \.isOwnerQuota) {
      self.roots = [self.filesystem.home.fileID]
      access = try await self.filesystem.accessAboveHome(for: self.caller)
    }
    for root in self.roots.sorted() {
      guard let state = try await self.filesystem.locateInode(root)?.state else { continue }
      try await self.visit(state, access, depth: 0)
    }
  }

  /// - Parameter access: the writer's access in the parent directory.
  private mutating func visit(_ directory: InodeState, _ access: PathAccess, depth: Int) async throws(FilesystemError) {
    guard depth < Self.depthMax, directory.key != nil, let known = try await self.filesystem.newestVersion(directory),
      known.record.attributes.part.servedByGeneration == nil || directory.fileID == self.filesystem.home.fileID
    else { return }
    await Task.yield()
    var scan = DirectoryScan(directory)
    while let page = try await self.filesystem.nextPage(of: &scan) {
      for entry in page.entries where entry.type != .credential {
        self.hasTimedOut = Task.isCancelled || .now >= self.deadline
        if self.hasTimedOut { return }
        // Skip entries that are damaged or unreachable: they cannot be deleted.
        try? await self.visit(entry, in: directory, known.record.attributes.part, access, depth: depth)
      }
    }
  }

  private mutating func visit(
    _ entry: DirectoryEntry, in directory: InodeState, _ attributes: AttributesPart, _ access: PathAccess, depth: Int
  ) async throws(FilesystemError) {
    let inside: PathAccess = access.entering(attributes, for: self.caller)
    if let name = TrashName(entry.name) {
      guard let owner = try await self.filesystem.newestRecord(entry.fileID)?.attributes.part.rules.owner,
        self.shortage.concerns(owner: owner.bytes)
      else { return }
      var item = OldestTrashItems.Item(entry: entry, directory: directory, removalTime: name.removalTimeMilliseconds)
      if access.permitsEntering(attributes, with: .write, for: self.caller),
        owner == self.writer || !access.isSticky(attributes, for: self.caller)
      {
        item.writerAccess = inside
      } else if self.shortage.missing.keys.allSatisfy(\.isOwnerQuota) {
        return
      }
      if owner == self.writer { self.ownItems.add(item) } else { self.otherItems.add(item) }
    } else if entry.type == .directory, !self.roots.contains(entry.fileID),
      try await !StagingMark.isStagingDirectory(entry, in: self.filesystem)
    {
      try await self.visit(try await self.filesystem.state(of: entry), inside, depth: depth + 1)
    }
  }
}
